package budget

import (
	"errors"
	"io"
	"net/http"
	"sync/atomic"
	"time"

	"github.com/streambus/streambus/kafkaproto"
)

// body charges the bytes read from a request to its principal's share of memory, until the request ends or its stream reads the next
// message.
type body struct {
	io.ReadCloser
	request    *Request
	compressed bool
	inQuery    bool // a Connect GET request has a compressed message in its query

	// Owned by the goroutine that reads.
	received  int // of the current message
	reserved  int
	overdrawn bool

	reading  atomic.Bool
	complete atomic.Bool
	stream   atomic.Bool
}

func (b *body) init(r *Request, hr *http.Request) {
	b.ReadCloser = hr.Body
	b.request = r
	b.complete.Store(hr.Body == http.NoBody || hr.ProtoMajor > 1 && hr.Method == http.MethodGet && hr.ContentLength == 0)
	b.inQuery = hr.Method == http.MethodGet && hr.URL.RawQuery != "" && hr.URL.Query().Has("compression")
	for _, header := range [...]string{"Content-Encoding", "Grpc-Encoding", "Connect-Content-Encoding"} {
		if encoding := hr.Header.Get(header); encoding != "" && encoding != "identity" {
			b.compressed = true
		}
	}
}

// Read implements io.Reader. A request has no work slot while it waits for its client.
func (b *body) Read(p []byte) (int, error) {
	if !b.complete.Load() {
		b.request.Yield()
	}
	n, err := b.read(p)
	if errors.Is(err, io.EOF) {
		if err := b.resumeWork(); err != nil {
			return 0, err
		}
	}
	return n, err
}

func (b *body) resumeWork() error {
	if b.stream.Load() || b.request.caller.Load() == nil {
		return nil
	}
	return b.request.Work()
}

func (b *body) read(p []byte) (int, error) {
	b.reading.Store(true)
	n, err := b.ReadCloser.Read(p)
	b.reading.Store(false)
	if errors.Is(err, io.EOF) {
		b.complete.Store(true)
	}
	if n == 0 {
		return 0, err
	}
	limits := &b.request.limiter.limits
	b.received = min(b.received+n, limits.MessageBytes)
	if b.request.caller.Load() == nil && b.received > limits.UnauthenticatedBytes {
		return 0, b.request.fail(kafkaproto.ErrMessageTooLarge.With("the body of an unauthenticated request is limited to %d bytes", limits.UnauthenticatedBytes))
	}
	size := b.received
	if b.compressed {
		size = limits.MessageBytes // the worst case, until Decode learns the size
	}
	if size > b.reserved {
		if err := b.reserve(size); err != nil {
			return 0, err
		}
	}
	return n, err
}

// Close implements io.Closer. Closing an HTTP/1 body reads its remainder.
func (b *body) Close() error {
	b.stream.Store(false)
	b.reading.Store(true)
	defer b.reading.Store(false)
	return b.ReadCloser.Close()
}

// reserve sets the memory that the request holds. Shrinking never fails.
//
// Bodies grow as they are read, so a share can fill up with partial ones that all wait for each other. A request therefore
// also waits for an overdraft, with which it can complete and decode its message.
func (b *body) reserve(size int) error {
	r := b.request
	who := r.caller.Load()
	if who == nil || size == b.reserved && !b.overdrawn {
		return nil
	}
	l := r.limiter
	more := size - b.reserved
	switch {
	case more <= 0:
		l.memory.Release(who.principal, -more)
		if b.overdrawn {
			b.overdrawn = false
			l.overdrafts.Release(who.principal, 1)
		}
	case b.overdrawn:
		return nil
	case l.memory.TryAcquire(who.principal, more):
	default:
		return b.wait(more)
	}
	b.reserved = size
	return nil
}

// retryInterval is how often a request that waits for one pool tries the other.
const retryInterval = 100 * time.Millisecond

// wait reserves more bytes or takes an overdraft, whichever is possible first.
func (b *body) wait(more int) error {
	r := b.request
	l := r.limiter
	r.Yield() // the requests that hold the memory may be waiting for a work slot
	// A stream's buffer may already have the next message, so that nothing is reserved when it is decoded.
	mayOverdraw := b.reserved > 0 || more > l.limits.MessageBytes
	for deadline := time.Now().Add(l.limits.MemoryWait); ; {
		timeout := min(retryInterval, time.Until(deadline))
		if mayOverdraw {
			if b.overdrawn = r.acquire(l.overdrafts, 1, timeout); b.overdrawn {
				return nil
			}
			timeout = 0
		}
		if r.acquire(l.memory, more, timeout) {
			b.reserved += more
			return nil
		}
		if r.ctx.Err() != nil || !time.Now().Before(deadline) {
			return r.fail(kafkaproto.ErrThrottlingQuotaExceeded.With("too much request data in flight for %s: try again later", r.principal()))
		}
	}
}

// NextMessage is called before each message of a client stream. It releases the previous one, and exempts the body from the timeout.
func (r *Request) NextMessage() {
	if r != nil {
		r.body.stream.Store(true)
		r.body.received = 0
		_ = r.body.reserve(0)
	}
}

// Decode reserves the memory to decode a message of size bytes with a number of elements (JSONElements, ProtoElements).
func (r *Request) Decode(size, elements int) error {
	if elements > MaxElements {
		return kafkaproto.ErrMessageTooLarge.With("the message has more than %d fields and list elements: split it", MaxElements)
	}
	if r == nil {
		return nil
	}
	if err := r.body.reserve(size*decodeCopies + elements*elementBytes); err != nil {
		return err
	}
	return r.body.resumeWork()
}
