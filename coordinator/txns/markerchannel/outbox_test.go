package markerchannel

import (
	"context"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/streambus/streambus/controller"
	"github.com/streambus/streambus/coordinator/txns"
	"github.com/streambus/streambus/internal/machine"
	"github.com/streambus/streambus/internal/system/env"
)

// slow is a node that responds only when the test lets it.
type slow struct {
	nodes
	requests   atomic.Int32 // number received
	sizes      chan int     // markers per request
	respondNow chan struct{}
}

// startSlow returns a Courier on node 1 whose markers all go to a partition that the slow node leads.
func startSlow(t *testing.T) (*Courier, *slow) {
	n := &slow{nodes: nodes{omits: -1}, sizes: make(chan int, 1000), respondNow: make(chan struct{})}
	image := imageOf(t, "t", 2)
	return &Courier{Clock: env.NewFakeClock(time.Unix(0, 0)), NodeID: 1, Image: func() *controller.Image { return image }, Peers: n}, n
}

func (s *slow) Do(_ context.Context, node int32, _ int, req kmsg.Request) (kmsg.Response, error) {
	s.requests.Add(1)
	s.sizes <- len(req.(*kmsg.WriteTxnMarkersRequest).Markers)
	<-s.respondNow
	return s.respond(node, req.(*kmsg.WriteTxnMarkersRequest)), nil
}

// Package interbroker rejects requests when too many are in flight on a connection. The markers of a thousand transactions
// must stay below that limit.
func TestTransactionsThatEndTogetherNeedFewRequests(t *testing.T) {
	const transactions = 1000
	c, n := startSlow(t)
	var all sync.WaitGroup
	all.Add(transactions)
	for i := range transactions {
		c.Deliver([]machine.Send{markerFor(int64(i), "t", 0)}, false, func(_ int, _ any, err error) {
			defer all.Done()
			if err != nil {
				t.Errorf("producer %d: %v", i, err)
			}
		})
	}
	<-n.sizes
	time.Sleep(10 * time.Millisecond)
	if inFlight := n.requests.Load(); inFlight > maxRequests {
		t.Errorf("%d requests lack their answer", inFlight)
	}
	close(n.respondNow)
	all.Wait()
	if sent := n.requests.Load(); sent > 3*maxRequests {
		t.Errorf("%d requests for %d transactions", sent, transactions)
	}
}

// A response identifies markers by producer and partition. After a coordinator change, the markers of the old and the
// new coordinator can both be in flight.
func TestMarkersWithSameKeyUseSeparateRequests(t *testing.T) {
	c, n := startSlow(t)
	close(n.respondNow)
	old, next := markerFor(7, "t", 0), markerFor(7, "t", 0)
	marker := next.Message.(txns.Marker)
	marker.CoordinatorEpoch++
	next.Message = marker
	var all sync.WaitGroup
	all.Add(3)
	c.Deliver([]machine.Send{old, next, markerFor(8, "t", 0)}, false, func(int, any, error) { all.Done() })
	all.Wait()
	if first, second := <-n.sizes, <-n.sizes; first != 2 || second != 1 {
		t.Errorf("requests with %d and %d markers", first, second)
	}
}
