package persister

import (
	"context"
	"errors"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/streambus/streambus/coordinator/shares"
	"github.com/streambus/streambus/internal/machine"
	"github.com/streambus/streambus/internal/system/env"
	"github.com/streambus/streambus/kafkaproto"
)

// recordingCoordinator is another node's share coordinator. It keeps the last request, so that the test can deliver it again.
type recordingCoordinator struct {
	m    *shares.Machine
	end  int64
	last kmsg.Request
}

func (c *recordingCoordinator) Do(_ context.Context, _ int32, _ int, req kmsg.Request) (kmsg.Response, error) {
	c.last = req
	resp := req.ResponseKind()
	parts, _ := partsOf(req, resp)
	result := c.m.Step(time.Time{}, 1, parts[0].input)
	for _, r := range result.Records {
		if err := c.m.Replay(c.end, machine.NoProducer, r); err != nil {
			return nil, err
		}
		c.end++
	}
	parts[0].fill(result.Replies[0].Value, result.Replies[0].Err)
	return resp, nil
}

func TestLateInitializeAndDeleteAreRejected(t *testing.T) {
	c := &recordingCoordinator{m: shares.New(0, shares.Metadata{Partitions: func(kafkaproto.TopicID) int32 { return 1 }})}
	c.m.Loaded(time.Time{})
	p := &Persister{Clock: env.System().Clock, Peers: c}
	k := shares.Key{Group: "g"}
	send := func(input any) kmsg.Request {
		t.Helper()
		if _, err := p.sendRemote(2, k, input); err != nil {
			t.Fatalf("%T: %v", input, err)
		}
		return c.last
	}
	deliverLate := func(req kmsg.Request, wantStart kafkaproto.Offset) {
		t.Helper()
		resp, _ := c.Do(t.Context(), 2, 0, req)
		_, err := resultOf(resp)
		summary, _ := p.sendRemote(2, k, shares.Summarize{Key: k})
		if !errors.Is(err, kafkaproto.ErrCoordinatorNotAvailable) || summary.(shares.Summary).Start != wantStart {
			t.Errorf("a late %T got %v, and left %+v", req, err, summary)
		}
	}
	initialize := send(shares.Initialize{Key: k, StateEpoch: 1, Start: 5})
	send(shares.Write{Key: k, StateEpoch: 1, Change: shares.Change{Start: 9}})
	deliverLate(initialize, 9)
	deletion := send(shares.Delete{Key: k})
	deliverLate(initialize, kafkaproto.NoOffset)
	send(shares.Initialize{Key: k, StateEpoch: 1, Start: 20})
	deliverLate(deletion, 20)
}
