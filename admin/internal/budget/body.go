package budget

import (
	"context"
	"errors"
	"io"
	"net/http"
	"sync/atomic"

	"github.com/streambus/streambus/kafkaproto"
	"github.com/streambus/streambus/security"
)

// body charges what is read of a request to its principal's share of memory, until the request ends or its stream reads the next message.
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

// Read implements io.Reader.
func (b *body) Read(p []byte) (int, error) {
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
	if err := b.reserve(max(size, b.reserved)); err != nil {
		return 0, err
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
// Bodies grow as they are read, so a share can fill up with partial ones that all wait for each other. A request that holds memory therefore
// waits for an overdraft instead, with which it can complete a message of ordinary size.
func (b *body) reserve(size int) error {
	r := b.request
	who := r.caller.Load()
	if who == nil || size == b.reserved {
		return nil
	}
	l := r.limiter
	more := size - b.reserved
	mayOverdraw := b.reserved > 0 && size <= 2*l.limits.MessageBytes
	switch {
	case more < 0:
		l.memory.Release(who.principal, -more)
		if b.overdrawn {
			b.overdrawn = false
			l.overdrafts.Release(who.principal, 1)
		}
	case mayOverdraw && b.overdrawn:
		return nil
	case l.memory.TryAcquire(who.principal, more):
	case mayOverdraw:
		err := b.wait(l.overdrafts, who.principal, 1)
		b.overdrawn = err == nil
		return err
	default:
		if err := b.wait(l.memory, who.principal, more); err != nil {
			return err
		}
	}
	b.reserved = size
	return nil
}

func (b *body) wait(pool *Pool, who security.Principal, n int) error {
	ctx, cancel := context.WithTimeout(b.request.ctx, b.request.limiter.limits.MemoryWait)
	defer cancel()
	if pool.Acquire(ctx, who, n) {
		return nil
	}
	return b.request.fail(kafkaproto.ErrThrottlingQuotaExceeded.With("too much request data in flight for %s: try again later", who))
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
	return r.body.reserve(size + elements*elementBytes)
}
