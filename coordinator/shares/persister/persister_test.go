package persister

import (
	"context"
	"errors"
	"reflect"
	"sync/atomic"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/streambus/streambus/controller"
	"github.com/streambus/streambus/coordinator/shares"
	"github.com/streambus/streambus/internal/system/env"
	"github.com/streambus/streambus/kafkaproto"
)

// stateTopic returns metadata with one partition of __share_group_state and the given leader.
func stateTopic(t *testing.T, leader int32) *controller.Image {
	t.Helper()
	id := kafkaproto.TopicID{1}
	image, _, err := controller.NewImage().Replay([]controller.Event{
		&controller.TopicCreated{ID: id, Name: kafkaproto.ShareGroupsTopic},
		&controller.PartitionChanged{Topic: id, Partition: controller.Partition{Replicas: []int32{1, 2}, ISR: []int32{1, 2}, Leader: leader}},
	})
	if err != nil {
		t.Fatal(err)
	}
	return image
}

// coordinators records requests, and responds with preset results.
type coordinators struct {
	requests []any
	result   func(input any) (any, error)
}

func (c *coordinators) Submit(_ int32, input any, done func(any, error)) {
	c.requests = append(c.requests, input)
	done(c.result(input))
}

// wire passes requests to another node's Persister in encoded form.
type wire struct{ to *Persister }

func (w wire) Do(_ context.Context, _ int32, _ int, req kmsg.Request) (kmsg.Response, error) {
	req.SetVersion(req.MaxVersion())
	copied := kmsg.RequestForKey(req.Key())
	copied.SetVersion(req.GetVersion())
	if err := copied.ReadFrom(req.AppendTo(nil)); err != nil {
		return nil, err
	}
	result := make(chan kmsg.Response, 1)
	w.to.Serve(copied, func(resp kmsg.Response) { result <- resp })
	resp := <-result
	resp.SetVersion(req.GetVersion())
	read := copied.ResponseKind()
	read.SetVersion(req.GetVersion())
	return read, read.ReadFrom(resp.AppendTo(nil))
}

func TestRemoteRequestsMatchLocalOnes(t *testing.T) {
	image := stateTopic(t, 2)
	there := &coordinators{}
	clock := env.NewFakeClock(time.Unix(0, 0))
	second := &Persister{Clock: clock, NodeID: 2, Image: func() *controller.Image { return image }, Shares: there}
	first := &Persister{Clock: clock, NodeID: 1, Image: second.Image, Peers: wire{second}}
	k := shares.Key{Group: "g", Topic: kafkaproto.TopicID{7}, Partition: 3}
	batches := []shares.Batch{{First: 10, Last: 12, State: shares.Acknowledged, Count: 2}, {First: 13, Last: 1 << 33, State: shares.Archived, Count: 1}}
	fenced := kafkaproto.ErrFencedStateEpoch.With("no")
	for _, test := range []struct {
		input, value any
		err          error
	}{
		{shares.Initialize{Key: k, StateEpoch: 4, Start: -1}, nil, nil},
		{shares.Read{Key: k, LeaderEpoch: 5}, shares.State{StateEpoch: 4, Start: 9, Batches: batches}, nil},
		{shares.Write{Key: k, StateEpoch: 4, LeaderEpoch: 5, Change: shares.Change{Start: 10, CompleteCount: 6, Batches: batches}}, nil, nil},
		{shares.Write{Key: k, StateEpoch: 3, LeaderEpoch: 5, Change: shares.Change{Start: 10, CompleteCount: -1}}, nil, fenced},
		{shares.Summarize{Key: k}, shares.Summary{StateEpoch: 4, LeaderEpoch: 5, Start: 10, CompleteCount: 6, Position: 8}, nil},
		{shares.Delete{Key: k}, nil, nil},
	} {
		there.requests, there.result = nil, func(any) (any, error) { return test.value, test.err }
		results := make(chan error, 1)
		var value any
		first.Ask(k, test.input, func(v any, err error) {
			value = v
			results <- err
		})
		err := <-results
		want := []any{test.input}
		switch test.input.(type) {
		case shares.Initialize, shares.Delete:
			want = []any{shares.Summarize{Key: k}, test.input}
		}
		if !reflect.DeepEqual(there.requests, want) {
			t.Errorf("sent %+v, arrived as %+v", test.input, there.requests)
		}
		if kafkaproto.Code(err) != kafkaproto.Code(test.err) || test.err == nil && !reflect.DeepEqual(value, test.value) {
			t.Errorf("%T: responded %+v %v, got %+v %v", test.input, test.value, test.err, value, err)
		}
	}
}

func TestRequestIsRetriedUntilCoordinatorIsAvailable(t *testing.T) {
	clock := env.NewFakeClock(time.Unix(0, 0))
	var leader atomic.Pointer[controller.Image]
	leader.Store(controller.NewImage())
	here := &coordinators{result: func(any) (any, error) { return nil, kafkaproto.ErrCoordinatorLoadInProgress }}
	p := &Persister{Clock: clock, NodeID: 1, Image: leader.Load, Shares: here}
	k := shares.Key{Group: "g"}
	results := make(chan error, 1)
	send := func() { p.Ask(k, shares.Delete{Key: k}, func(_ any, err error) { results <- err }) }
	wait := func() error {
		for range 10_000 {
			select {
			case err := <-results:
				return err
			case <-time.After(time.Millisecond):
				if clock.Pending() > 0 { // or a slow attempt would use up the timeout
					clock.Advance(100 * time.Millisecond)
				}
			}
		}
		return errors.New("no response")
	}
	send()
	if err := wait(); !errors.Is(err, kafkaproto.ErrCoordinatorNotAvailable) {
		t.Errorf("without a topic: %v", err)
	}
	leader.Store(stateTopic(t, 1))
	n := 0
	here.result = func(any) (any, error) {
		if n++; n < 4 {
			return nil, kafkaproto.ErrCoordinatorLoadInProgress
		}
		return nil, nil
	}
	send()
	if err := wait(); err != nil || n != 4 {
		t.Errorf("after %d questions: %v", n, err)
	}
}

func TestRequestWithoutPartitionsGetsEmptyResponse(t *testing.T) {
	p := &Persister{Image: func() *controller.Image { return stateTopic(t, 1) }, NodeID: 1}
	for _, req := range []kmsg.Request{
		&kmsg.ReadShareGroupStateRequest{GroupID: "g"},
		&kmsg.ReadShareGroupStateRequest{GroupID: "g", Topics: make([]kmsg.ReadShareGroupStateRequestTopic, 1)},
		&kmsg.DeleteShareGroupStateRequest{Topics: []kmsg.DeleteShareGroupStateRequestTopic{{Partitions: make([]kmsg.DeleteShareGroupStateRequestTopicPartition, 1)}}},
	} {
		p.Serve(req, func(resp kmsg.Response) {
			if !reflect.DeepEqual(resp, req.ResponseKind()) {
				t.Errorf("%+v", resp)
			}
		})
	}
}
