package markerchannel

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/streambus/streambus/controller"
	"github.com/streambus/streambus/coordinator/txns"
	"github.com/streambus/streambus/internal/machine"
	"github.com/streambus/streambus/internal/system/env"
	"github.com/streambus/streambus/internal/testing/testwait"
	"github.com/streambus/streambus/kafkaproto"
)

// imageOf returns metadata with one topic, whose partitions have the given leaders.
func imageOf(t *testing.T, topic string, leaders ...int32) *controller.Image {
	t.Helper()
	id := kafkaproto.TopicID{1}
	events := []controller.Event{&controller.TopicCreated{ID: id, Name: topic}}
	for i, leader := range leaders {
		events = append(events, &controller.PartitionChanged{Topic: id, Partition: controller.Partition{
			ID: kafkaproto.PartitionID(i), Replicas: []int32{max(leader, 1)}, ISR: []int32{max(leader, 1)}, Leader: leader,
		}})
	}
	image, _, err := controller.NewImage().Replay(events)
	if err != nil {
		t.Fatal(err)
	}
	return image
}

// markerFor returns a marker that ends a producer's transaction in one partition.
func markerFor(producer int64, topic string, partition int32) machine.Send {
	return machine.Send{To: machine.Place{Topic: topic, Partition: partition}, Message: txns.Marker{
		TransactionalID: fmt.Sprint("id of ", producer), Producer: machine.Producer{ID: producer, Epoch: 7}, Commit: producer%2 == 0,
		CoordinatorEpoch: 3, Version: 2,
	}}
}

// nodes fakes the nodes that receive markers, and stores their requests.
type nodes struct {
	mu       sync.Mutex
	requests []string
	fails    map[int32]error // by node
	rejects  map[int64]int16 // by producer
	omits    int64           // the responses omit this producer's markers
}

func (n *nodes) Do(_ context.Context, node int32, _ int, req kmsg.Request) (kmsg.Response, error) {
	return n.respond(node, req.(*kmsg.WriteTxnMarkersRequest)), n.fails[node]
}

func (n *nodes) respond(node int32, req *kmsg.WriteTxnMarkersRequest) *kmsg.WriteTxnMarkersResponse {
	n.mu.Lock()
	defer n.mu.Unlock()
	resp := kmsg.NewPtrWriteTxnMarkersResponse()
	text := fmt.Sprintf("node %d:", node)
	for _, m := range req.Markers {
		text += fmt.Sprintf(" %d/%d commit=%v coordinator=%d version=%d", m.ProducerID, m.ProducerEpoch, m.Committed, m.CoordinatorEpoch, m.TransactionVersion)
		out := kmsg.WriteTxnMarkersResponseMarker{ProducerID: m.ProducerID}
		for _, t := range m.Topics {
			text += fmt.Sprint(" ", t.Topic, t.Partitions)
			topic := kmsg.WriteTxnMarkersResponseMarkerTopic{Topic: t.Topic}
			for _, p := range t.Partitions {
				topic.Partitions = append(topic.Partitions, kmsg.WriteTxnMarkersResponseMarkerTopicPartition{Partition: p, ErrorCode: n.rejects[m.ProducerID]})
			}
			out.Topics = append(out.Topics, topic)
		}
		if m.ProducerID != n.omits {
			resp.Markers = append(resp.Markers, out)
		}
	}
	n.requests = append(n.requests, text)
	return resp
}

func TestMarkersForOneNodeShareARequest(t *testing.T) {
	lost := errors.New("lost")
	n := &nodes{fails: map[int32]error{3: lost}, rejects: map[int64]int16{12: kafkaproto.ErrInvalidProducerEpoch.Num}, omits: 13}
	c := &Courier{Clock: env.NewFakeClock(time.Unix(0, 0)), NodeID: 1, Image: func() *controller.Image { return imageOf(t, "t", 4, 2, 2, 3, controller.NoLeader) }, Peers: n}
	sends := []machine.Send{
		markerFor(10, "t", 0), markerFor(10, "t", 1), markerFor(10, "t", 2), markerFor(11, "t", 2), markerFor(12, "t", 1), markerFor(13, "t", 1),
		markerFor(10, "t", 3), markerFor(10, "t", 4), markerFor(10, "t", 5), markerFor(10, "gone", 0),
	}
	want := []error{nil, nil, nil, nil, kafkaproto.ErrInvalidProducerEpoch, nil, lost, kafkaproto.ErrLeaderNotAvailable, txns.ErrNoPartition, txns.ErrNoPartition}
	got := make([]error, len(sends))
	var all sync.WaitGroup
	all.Add(len(sends))
	c.Deliver(sends, false, func(i int, _ any, err error) {
		defer all.Done()
		got[i] = err
	})
	all.Wait()
	if got[5] == nil {
		t.Error("a marker that the answer does not name counts as written")
	}
	got[5] = nil
	if !slices.Equal(got, want) {
		t.Errorf("got  %q\nwant %q", got, want)
	}
	slices.Sort(n.requests)
	requests := []string{
		"node 2: 10/7 commit=true coordinator=3 version=2 t[1 2] 11/7 commit=false coordinator=3 version=2 t[2]" +
			" 12/7 commit=true coordinator=3 version=2 t[1] 13/7 commit=false coordinator=3 version=2 t[1]",
		"node 3: 10/7 commit=true coordinator=3 version=2 t[3]",
		"node 4: 10/7 commit=true coordinator=3 version=2 t[0]",
	}
	if !slices.Equal(n.requests, requests) {
		t.Errorf("asked %q\nwant  %q", n.requests, requests)
	}
}

// silent is a node that accepts requests and never responds.
type silent struct{ requests chan struct{} }

func (s silent) Do(ctx context.Context, _ int32, _ int, _ kmsg.Request) (kmsg.Response, error) {
	close(s.requests)
	<-ctx.Done()
	return nil, ctx.Err()
}

func TestMarkerDoesNotWaitForFormerLeader(t *testing.T) {
	clock := env.NewFakeClock(time.Unix(0, 0))
	var leader atomic.Int32
	leader.Store(2)
	n := silent{make(chan struct{})}
	c := &Courier{Clock: clock, NodeID: 1, Image: func() *controller.Image { return imageOf(t, "t", leader.Load()) }, Peers: n}
	failed := make(chan error, 1)
	c.Deliver([]machine.Send{markerFor(10, "t", 0)}, false, func(_ int, _ any, err error) { failed <- err })
	<-n.requests
	timers := clock.Pending()
	clock.Advance(watchInterval)
	testwait.Until(t, "the timer is re-armed", func() bool { return clock.Pending() >= timers || len(failed) > 0 })
	select {
	case err := <-failed:
		t.Fatalf("given up while it leads: %v", err)
	default:
	}
	leader.Store(3)
	clock.Advance(watchInterval)
	if err := <-failed; !errors.Is(err, context.Canceled) {
		t.Errorf("%v", err)
	}
}

// A waiting marker would block the other markers of its request, and all later ones for that node.
func TestMarkerWithoutALeaderDoesNotWaitForASilentNode(t *testing.T) {
	for name, next := range map[string]*controller.Image{"deleted": controller.NewImage(), "offline": imageOf(t, "t", controller.NoLeader)} {
		clock := env.NewFakeClock(time.Unix(0, 0))
		var image atomic.Pointer[controller.Image]
		image.Store(imageOf(t, "t", 2))
		n := silent{make(chan struct{})}
		c := &Courier{Clock: clock, NodeID: 1, Image: image.Load, Peers: n}
		failed := make(chan error, 1)
		c.Deliver([]machine.Send{markerFor(10, "t", 0)}, false, func(_ int, _ any, err error) { failed <- err })
		<-n.requests
		image.Store(next)
		clock.Advance(watchInterval)
		testwait.Until(t, "the marker of the "+name+" partition fails", func() bool { return len(failed) > 0 })
		if err := <-failed; !errors.Is(err, context.Canceled) {
			t.Errorf("%s: %v", name, err)
		}
	}
}
