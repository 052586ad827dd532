package gateway

import (
	"bytes"
	"errors"
	"fmt"
	"net"
	"sync"
	"time"

	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/streambus/streambus/internal/network/socket"
	"github.com/streambus/streambus/internal/system/env"
	"github.com/streambus/streambus/kafkaproto"
)

// linkKey identifies a link by node and purpose. Fetches have their own links, because they wait and a node responds in
// order. On such a link, the node completes a waiting fetch when the next request arrives.
type linkKey struct {
	node    int32
	fetches bool
	member  member // set for a share session, which the node closes with the connection
}

const (
	// maxCalls limits the pending calls on a link. It exceeds the number of requests that one client connection can
	// have in flight.
	maxCalls = 1024
	// maxResponseBytes limits the size of a response frame.
	maxResponseBytes = 1 << 30
	// watchInterval is how often a link with pending calls checks whether its node has been fenced. The connection to
	// an unresponsive node does not break by itself.
	watchInterval = 200 * time.Millisecond
	// lingerTime is how long a link continues writing after the client has disconnected. A link that fails within this
	// time of an acks=0 request is also assumed to have lost that request.
	lingerTime = 10 * time.Second
)

var (
	errFenced             = errors.New("the node is fenced")
	errQueueFull          = errors.New("too many requests are queued for the node")
	errUnexpectedResponse = errors.New("unexpected response from the node")
)

// link is an upstream connection to one node on behalf of one client. One goroutine dials and writes, and another
// reads.
type link struct {
	c       *Client
	key     linkKey
	shared  bool        // see Options.DialShared
	session linkSession // of a link for fetches

	mu           sync.Mutex
	changed      sync.Cond // on mu; wakes the writer
	nc           net.Conn  // nil while dialing
	unsent       []*call
	inFlight     []*call
	writing      bool
	lastAcksZero time.Time // when the last request with acks=0 was queued
	lastSent     time.Time // when the last request was written; zero if it gets no response
	watch        env.Timer // the timer for watchNode; nil while it is not running
	seenFenced   bool
	closing      bool
	err          error
	correlation  int32 // owned by the caller of send
}

// call is one request on a link.
type call struct {
	frame       []byte
	correlation int32
	resp        kmsg.Response // nil if no response is expected
	done        func(outcome)

	// These are for a timed call (late.go).
	queued, sent time.Time
	probed       bool
}

// outcome is the result of a call.
type outcome struct {
	resp       kmsg.Response
	frame      *frame // resp points into it; must be released after a Fetch
	err        error
	maybeSent  bool      // with err: the node may have received the request
	timedSince time.Time // with err: when the request was sent, if it is timed and has had no response
}

func newLink(c *Client, key linkKey) *link {
	l := &link{c: c, key: key}
	l.changed.L = &l.mu
	return l
}

// send encodes a request and queues it. done is called once, possibly before send returns, and must not block. For a
// request without a response, it is called once the request is written. Only one goroutine at a time may call send.
// references marks the request; see UsesReferences.
func (l *link) send(clientID *string, req kmsg.Request, references bool, done func(outcome)) {
	l.correlation++
	next := &call{correlation: l.correlation &^ (referencesBit | timedBit), resp: req.ResponseKind(), done: done}
	if references {
		next.correlation |= referencesBit
	}
	if needsWindow(req.Key()) && l.key.node != l.c.o.NodeID {
		next.correlation |= timedBit
		next.queued = l.c.o.Clock.Now()
	}
	size := 0
	if p, ok := req.(*kmsg.ProduceRequest); ok {
		if size = produceSize(p); p.Acks == 0 {
			next.resp = nil
		}
	}
	format := kmsg.NewRequestFormatter()
	if clientID != nil {
		format = kmsg.NewRequestFormatter(kmsg.FormatterClientID(*clientID))
	}
	next.frame = format.AppendRequest(l.c.o.GetBuffer(size)[:0], req, next.correlation)
	if err := l.enqueue(next); err != nil {
		done(outcome{err: err})
	}
}

func (l *link) enqueue(next *call) error {
	l.mu.Lock()
	defer l.mu.Unlock()
	switch {
	case l.err != nil:
		return l.err
	case len(l.unsent)+len(l.inFlight) >= maxCalls:
		return errQueueFull
	}
	l.unsent = append(l.unsent, next)
	if next.resp == nil {
		l.lastAcksZero = l.c.o.Clock.Now()
	}
	if l.watch == nil && l.key.node != l.c.o.NodeID {
		l.watch = l.c.o.Clock.AfterFunc(watchInterval, l.watchNode)
	}
	l.changed.Signal()
	return nil
}

// watchNode fails the link if its node is fenced at two consecutive checks. One check is not enough, because a node
// that shuts down cleanly is fenced too, and still responds in between.
func (l *link) watchNode() {
	b, ok := l.c.o.Image().Broker(l.key.node)
	fenced := !ok || b.Fenced
	l.mu.Lock()
	gone := fenced && l.seenFenced
	if l.seenFenced = fenced; l.err == nil && (fenced || l.writing || len(l.unsent)+len(l.inFlight) > 0) {
		l.watch.Reset(watchInterval)
	} else {
		l.watch = nil
	}
	l.mu.Unlock()
	if gone {
		l.fail(errFenced)
	}
}

func (l *link) dial() (net.Conn, error) {
	if l.shared {
		return l.c.o.DialShared(l.key.node)
	}
	return l.c.o.Dial(l.key.node, l.key == linkKey{node: l.key.node, fetches: true})
}

// write is the goroutine that dials and then writes the queued requests.
func (l *link) write() {
	defer l.fail(errClosed)
	nc, err := l.dial()
	if err != nil {
		l.fail(err)
		return
	}
	login, expires := nc.(expiringConn)
	if expires {
		nc = login.NetConn()
	}
	defer func() {
		l.mu.Lock()
		l.resetIfAbandoned()
		l.mu.Unlock()
		_ = nc.Close()
	}()
	l.mu.Lock()
	l.nc = nc
	l.mu.Unlock()
	l.c.o.Go(func() { l.fail(l.read(nc)) })
	for calls := l.takeUnsent(login); len(calls) > 0; calls = l.takeUnsent(login) {
		frames := make(net.Buffers, len(calls))
		for i, next := range calls {
			frames[i] = next.frame
		}
		if _, err = frames.WriteTo(nc); err != nil {
			l.fail(err)
		}
		for _, next := range calls {
			l.c.o.PutBuffer(next.frame)
			if next.frame = nil; next.resp == nil {
				next.done(outcome{err: err, maybeSent: true})
			}
		}
	}
}

// resetIfAbandoned makes the closing of the connection discard the requests without a response, which the client may retry on another
// link. A producer with acks=0 that disconnects right after its last request expects it to be delivered. l.mu is held.
func (l *link) resetIfAbandoned() {
	if l.nc != nil && len(l.inFlight) > 0 && !(l.closing && l.c.o.Clock.Now().Sub(l.lastAcksZero) < lingerTime) {
		socket.ResetOnClose(l.nc)
	}
}

// takeUnsent waits for calls to write. It returns none when the link is closing or has failed. login may be nil.
func (l *link) takeUnsent(login expiringConn) (calls []*call) {
	l.mu.Lock()
	defer l.mu.Unlock()
	l.writing = false
	for {
		if login != nil && len(l.unsent) > 0 && login.IsExpiring() {
			l.mu.Unlock()
			l.reauthenticate(login)
			l.mu.Lock()
		}
		calls = l.nextCalls()
		if len(calls) > 0 || l.err != nil || l.closing {
			break
		}
		l.changed.Wait()
	}
	l.writing = true
	for _, next := range calls {
		if next.resp != nil {
			l.inFlight = append(l.inFlight, next)
		}
	}
	return calls
}

// read delivers responses to their calls until the connection fails.
func (l *link) read(nc net.Conn) error {
	for r := newFrameReader(&l.c.o, nc); ; {
		size, err := kafkaproto.ReadFrameSize(r.in, maxResponseBytes)
		if err != nil {
			return err
		}
		first := l.firstInFlight()
		if first == nil {
			return errUnexpectedResponse
		}
		f, err := r.read(size, first.resp, first.correlation&referencesBit != 0 || l.key.member != member{})
		if err != nil {
			return err
		}
		if l.popInFlight() == nil { // the link has failed in the meantime
			f.release()
			return errClosed
		}
		if err := first.decode(f.bytes); err != nil {
			f.release()
			first.done(outcome{err: err, maybeSent: true})
			return err
		}
		first.done(outcome{resp: first.resp, frame: f})
	}
}

func (l *link) firstInFlight() *call {
	l.mu.Lock()
	defer l.mu.Unlock()
	if len(l.inFlight) == 0 {
		return nil
	}
	return l.inFlight[0]
}

func (l *link) popInFlight() (first *call) {
	l.mu.Lock()
	defer l.mu.Unlock()
	if len(l.inFlight) > 0 {
		first, l.inFlight[0] = l.inFlight[0], nil
		l.inFlight = l.inFlight[1:]
	}
	if len(l.inFlight) == 0 && len(l.unsent) > 0 {
		l.changed.Signal() // a timed call may be waiting
	}
	return first
}

func (c *call) decode(frame []byte) error {
	body, ok := bytes.CutPrefix(frame, kafkaproto.AppendResponseHeader(nil, c.resp.Key(), c.resp.GetVersion(), c.correlation))
	if !ok {
		return errUnexpectedResponse
	}
	return c.resp.ReadFrom(body)
}

// closeWhenWritten closes the link once all queued requests are written, or after lingerTime at the latest.
func (l *link) closeWhenWritten() {
	l.mu.Lock()
	defer l.mu.Unlock()
	l.closing = true
	l.changed.Signal()
	if l.writing || len(l.unsent) > 0 {
		l.c.o.Clock.AfterFunc(lingerTime, func() { l.fail(errClosed) })
	}
}

// fail closes the link and fails its calls. It first waits until a dead node has been replaced as leader
// (Options.AwaitFencing), so that the client's retry can succeed.
func (l *link) fail(err error) {
	l.mu.Lock()
	if l.err != nil {
		l.mu.Unlock()
		return
	}
	l.resetIfAbandoned()
	nc, unsent, inFlight := l.nc, l.unsent, l.inFlight
	l.err, l.unsent, l.inFlight = err, nil, nil
	recentAcksZero := l.c.o.Clock.Now().Sub(l.lastAcksZero) < lingerTime
	l.changed.Signal()
	l.mu.Unlock()
	l.c.removeLink(l)
	if nc != nil {
		l.c.o.Go(func() { _ = nc.Close() }) // closing a TLS connection may block on an unresponsive node
	}
	l.c.o.Go(func() {
		if serving := l.c.draining.Err() == nil; serving && recentAcksZero { // as in Kafka, a disconnect is the only way to report it
			l.c.o.HangUp(fmt.Errorf("a produce request with acks=0 may have failed at node %d: %w", l.key.node, err))
		} else if serving && len(unsent)+len(inFlight) > 0 {
			l.c.o.AwaitFencing()
		}
		for _, lost := range inFlight {
			lost.done(outcome{err: err, maybeSent: true, timedSince: lost.sent})
		}
		for _, lost := range unsent {
			lost.done(outcome{err: err})
		}
	})
}
