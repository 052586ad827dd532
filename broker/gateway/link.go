package gateway

import (
	"bytes"
	"errors"
	"fmt"
	"net"
	"sync"
	"time"

	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/streambus/streambus/internal/env"
	"github.com/streambus/streambus/kafkaproto"
)

// linkKey says what a link is for. Fetches have links of their own, because a node answers in order and they wait. On such a link the node
// ends the wait of a fetch when the next request comes.
type linkKey struct {
	node    int32
	fetches bool
	member  member // of a share session, which the node ends with the connection
}

const (
	// maxCalls limits the calls of a link. It is above the requests that one connection of a client can have.
	maxCalls = 1024
	// maxResponseBytes limits the frame of an answer.
	maxResponseBytes = 1 << 30
	// watchInterval is how often a link with calls looks whether its node was fenced: the connection to a silent node does not break.
	watchInterval = 200 * time.Millisecond
	// writeTime is how long a link goes on writing after the client has left. For as long, its failure counts as that of a request with acks=0.
	writeTime = 10 * time.Second
)

var (
	errFenced  = errors.New("the node is fenced")
	errTooMany = errors.New("too many requests are queued for the node")
	errUnasked = errors.New("unexpected response from the node")
)

// link is a connection to one node in the name of one client. One goroutine dials and writes, another one reads.
type link struct {
	c   *Client
	key linkKey

	mu          sync.Mutex
	changed     sync.Cond // on mu: for the writer
	nc          net.Conn  // nil while it is dialled
	unsent      []*call
	unanswered  []*call
	writing     bool
	lastOneWay  time.Time // when a request with acks=0 came last
	watch       env.Timer // nil while nothing is watched
	seenFenced  bool
	closing     bool
	err         error
	correlation int32 // belongs to the caller of send
}

// call is one request on a link.
type call struct {
	frame       []byte
	correlation int32
	resp        kmsg.Response // nil: it gets no answer
	done        func(outcome)
}

// outcome is what became of a call.
type outcome struct {
	resp    kmsg.Response
	frame   *frame // resp points into it. That of a Fetch must be released
	err     error
	arrived bool // with err: the node may have got the request
}

func newLink(c *Client, key linkKey) *link {
	l := &link{c: c, key: key}
	l.changed.L = &l.mu
	return l
}

// send encodes a request and queues it. done is called once, perhaps before send returns, and must not block. For a request without an answer
// it is called when that was written. One goroutine at a time may send.
func (l *link) send(clientID *string, req kmsg.Request, done func(outcome)) {
	l.correlation++
	next := &call{correlation: l.correlation, resp: req.ResponseKind(), done: done}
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
	case len(l.unsent)+len(l.unanswered) >= maxCalls:
		return errTooMany
	}
	l.unsent = append(l.unsent, next)
	if next.resp == nil {
		l.lastOneWay = l.c.o.Clock.Now()
	}
	if l.watch == nil && l.key.node != l.c.o.NodeID {
		l.watch = l.c.o.Clock.AfterFunc(watchInterval, l.watchNode)
	}
	l.changed.Signal()
	return nil
}

// watchNode fails a link whose node was fenced at two looks in a row. A node that stops is fenced, too, and answers in between.
func (l *link) watchNode() {
	b, ok := l.c.o.Image().Broker(l.key.node)
	fenced := !ok || b.Fenced
	l.mu.Lock()
	gone := fenced && l.seenFenced
	if l.seenFenced = fenced; l.err == nil && (fenced || l.writing || len(l.unsent)+len(l.unanswered) > 0) {
		l.watch.Reset(watchInterval)
	} else {
		l.watch = nil
	}
	l.mu.Unlock()
	if gone {
		l.fail(errFenced)
	}
}

// write is the goroutine that dials, and then writes what is queued.
func (l *link) write() {
	defer l.fail(errClosed)
	nc, err := l.c.o.Dial(l.key.node, l.key == linkKey{node: l.key.node, fetches: true})
	if err != nil {
		l.fail(err)
		return
	}
	defer nc.Close()
	l.mu.Lock()
	l.nc = nc
	l.mu.Unlock()
	l.c.o.Go(func() { l.fail(l.read(nc)) })
	for calls := l.takeUnsent(); len(calls) > 0; calls = l.takeUnsent() {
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
				next.done(outcome{err: err, arrived: true})
			}
		}
	}
}

// takeUnsent waits for calls to write. It returns none when the link ends.
func (l *link) takeUnsent() (calls []*call) {
	l.mu.Lock()
	defer l.mu.Unlock()
	for l.writing = false; len(l.unsent) == 0 && l.err == nil && !l.closing; {
		l.changed.Wait()
	}
	calls, l.unsent, l.writing = l.unsent, nil, true
	for _, next := range calls {
		if next.resp != nil {
			l.unanswered = append(l.unanswered, next)
		}
	}
	return calls
}

// read gives answers to their calls until the connection fails.
func (l *link) read(nc net.Conn) error {
	for r := newFrameReader(&l.c.o, nc); ; {
		size, err := kafkaproto.ReadFrameSize(r.in, maxResponseBytes)
		if err != nil {
			return err
		}
		first := l.firstUnanswered()
		if first == nil {
			return errUnasked
		}
		f, err := r.read(size, first.resp)
		if err != nil {
			return err
		}
		if l.takeAnswered() == nil { // the link has failed meanwhile
			f.release()
			return errClosed
		}
		if err := first.decode(f.bytes); err != nil {
			f.release()
			first.done(outcome{err: err, arrived: true})
			return err
		}
		first.done(outcome{resp: first.resp, frame: f})
	}
}

func (l *link) firstUnanswered() *call {
	l.mu.Lock()
	defer l.mu.Unlock()
	if len(l.unanswered) == 0 {
		return nil
	}
	return l.unanswered[0]
}

func (l *link) takeAnswered() (first *call) {
	l.mu.Lock()
	defer l.mu.Unlock()
	if len(l.unanswered) > 0 {
		first, l.unanswered[0] = l.unanswered[0], nil
		l.unanswered = l.unanswered[1:]
	}
	return first
}

func (c *call) decode(frame []byte) error {
	body, ok := bytes.CutPrefix(frame, kafkaproto.AppendResponseHeader(nil, c.resp.Key(), c.resp.GetVersion(), c.correlation))
	if !ok {
		return errUnasked
	}
	return c.resp.ReadFrom(body)
}

// closeWhenWritten ends the link when all that is queued was written, after writeTime at the latest.
func (l *link) closeWhenWritten() {
	l.mu.Lock()
	defer l.mu.Unlock()
	l.closing = true
	l.changed.Signal()
	if l.writing || len(l.unsent) > 0 {
		l.c.o.Clock.AfterFunc(writeTime, func() { l.fail(errClosed) })
	}
}

// fail ends the link. Its calls are told when a dead node has been replaced as a leader, so that a client's next try can succeed.
func (l *link) fail(err error) {
	l.mu.Lock()
	if l.err != nil {
		l.mu.Unlock()
		return
	}
	nc, unsent, unanswered := l.nc, l.unsent, l.unanswered
	l.err, l.unsent, l.unanswered = err, nil, nil
	oneWay := l.c.o.Clock.Now().Sub(l.lastOneWay) < writeTime
	l.changed.Signal()
	l.mu.Unlock()
	l.c.forget(l)
	if nc != nil {
		l.c.o.Go(func() { _ = nc.Close() }) // TLS may wait for a silent node here
	}
	l.c.o.Go(func() {
		if serving := l.c.draining.Err() == nil; serving && oneWay { // as in Kafka: the client can't be told in another way
			l.c.o.HangUp(fmt.Errorf("a produce request with acks=0 may have failed at node %d: %w", l.key.node, err))
		} else if serving && len(unsent)+len(unanswered) > 0 {
			l.c.o.AwaitFencing()
		}
		for _, lost := range unanswered {
			lost.done(outcome{err: err, arrived: true})
		}
		for _, lost := range unsent {
			lost.done(outcome{err: err})
		}
	})
}
