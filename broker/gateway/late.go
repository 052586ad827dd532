package gateway

// Late requests
//
// A proxy between the nodes can deliver a request long after its client has given up. Some requests have no condition that would reject them
// then: an EndTxn of transaction version 1 would end the producer's next transaction. These are timed, without synchronized clocks:
//
//  1. A node rejects a timed request that arrives more than ArrivalWindow after the previous request of its connection.
//  2. The gateway sends one only when it has the response to that previous request, which is a probe if there is no recent one. So the
//     window has already begun, and ends within ArrivalWindow of the sending.
//  3. It sends none that has waited for ArrivalWindow, or whose client has disconnected.
//  4. If the link fails, it reports that only after the window, or once other nodes serve all that the request names.
//  5. A gateway that crashes cannot wait, so its client retries elsewhere at once. A node therefore also rejects a timed request if an
//     equal one, or any EndTxn of its transactional id, has arrived on another connection during its window (arrivals.go).
//
// So a timed request never starts after its client has received an error code or the response to a retry, nor more than ArrivalWindow
// after it has disconnected.

import (
	"errors"
	"slices"
	"time"

	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/streambus/streambus/controller"
)

const (
	// ArrivalWindow is how long after the previous request of its connection a node accepts a timed one.
	ArrivalWindow = 3 * time.Second
	// maxProbeAge is how much of the window may have passed before the request is sent.
	maxProbeAge = time.Second
	// timedBit marks the correlation ID of a timed request.
	timedBit = 1 << 30
	// windowPoll is how often step 4 looks for new leaders.
	windowPoll = 10 * time.Millisecond
)

var errTooLate = errors.New("the request could not be forwarded in time")

func needsWindow(key int16) bool {
	switch kmsg.Key(key) {
	case kmsg.EndTxn, kmsg.InitProducerID, kmsg.WriteTxnMarkers, kmsg.DeleteRecords, kmsg.DeleteGroups, kmsg.OffsetDelete,
		kmsg.AlterShareGroupOffsets, kmsg.DeleteShareGroupOffsets:
		return true
	}
	return false
}

func (c *call) timed() bool { return c.correlation&timedBit != 0 }

// nextCalls removes the calls that may be written now from l.unsent (steps 2 and 3), or returns a probe. l.mu is held.
func (l *link) nextCalls() (calls []*call) {
	for len(l.unsent) > 0 && l.unsent[0].timed() && l.isAbandoned(l.unsent[0]) {
		dropped := l.unsent[0]
		l.unsent = l.unsent[1:]
		l.c.o.Go(func() { dropped.done(outcome{err: errTooLate}) })
	}
	if len(l.unsent) == 0 {
		return nil
	}
	now := l.c.o.Clock.Now()
	if first := l.unsent[0]; first.timed() {
		if len(l.inFlight) > 0 {
			return nil
		}
		if !first.probed && now.Sub(l.lastSent) > maxProbeAge {
			first.probed = true
			return []*call{l.newProbe()}
		}
		first.sent = now
	}
	count := 1 + slices.IndexFunc(l.unsent[1:], (*call).timed)
	if count == 0 {
		count = len(l.unsent)
	}
	calls = l.unsent[:count]
	l.unsent = append([]*call(nil), l.unsent[count:]...)
	l.lastSent = now
	if calls[count-1].resp == nil { // nothing will show that it has arrived
		l.lastSent = time.Time{}
	}
	return calls
}

func (l *link) isAbandoned(c *call) bool {
	o := &l.c.o
	return l.closing || o.Clock.Now().Sub(c.queued) > ArrivalWindow || o.Disconnected != nil && o.Disconnected()
}

func (l *link) newProbe() *call {
	req := kmsg.NewPtrApiVersionsRequest()
	return &call{frame: kmsg.NewRequestFormatter().AppendRequest(l.c.o.GetBuffer(0)[:0], req, 0), resp: req.ResponseKind(), done: func(outcome) {}}
}

// afterArrivalWindows calls done when no failed part can start any more (step 4).
func (c *Client) afterArrivalWindows(by *route, parts []*part, done func()) {
	mayStart := func(p *part) bool {
		return !p.timedSince.IsZero() && c.o.Clock.Now().Sub(p.timedSince) <= ArrivalWindow && !c.hasMoved(by, p)
	}
	if slices.ContainsFunc(parts, mayStart) {
		c.o.Clock.AfterFunc(windowPoll, func() { c.o.Go(func() { c.afterArrivalWindows(by, parts, done) }) })
	} else {
		done()
	}
}

// hasMoved reports whether other nodes now lead the partitions of all the part's items.
func (c *Client) hasMoved(by *route, p *part) bool {
	image := c.o.Image()
	moved := true
	split(p.req, by.requestLists, p.node, func(it item) int32 {
		owner := by.owner(image, it)
		moved = moved && owner != nil && owner.Leader != p.node && owner.Leader != controller.NoLeader
		return p.node
	})
	return moved
}
