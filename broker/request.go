package broker

import (
	"context"
	"sync/atomic"
	"time"

	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/streambus/streambus/kafkaproto"
	"github.com/streambus/streambus/security"
)

// request is one request from its frame to its answer, and the place that its answer has in the connection's order.
// req points into frame: what a handler keeps beyond its own return must be copied or held by frame.retain.
type request struct {
	header    kafkaproto.RequestHeader
	api       *api
	req       kmsg.Request
	conn      *conn
	principal *security.Principal
	subject   *subject        // see authorizer; nil without one
	ctx       context.Context // ends when the connection does
	received  time.Time
	frame     atomic.Pointer[frame]     // nil once releaseFrame was called
	admission atomic.Pointer[admission] // nil for cheap requests
	bytesIn   int
	trace     *Trace        // nil unless the request is traced
	delay     time.Duration // for which a quota makes the client wait, see quota.go
	audit     requestAudit

	// All below belongs to conn.mu until done is set, and to the writer after that.
	next       *request
	answered   time.Time
	returned   time.Time // when the handler returned, if the answer was not ready; else zero
	resp       appender
	respLimit  int // maxEncodedSize of resp
	chunks     []kafkaproto.Chunk
	size       int    // bytes of chunks
	onReleased func() // called when the answer was written or dropped; may be nil
	err        error  // the connection is closed in place of an answer
	wake       func() // set while the request waits; called if it must be answered now, because the connection ends
	sent       int
	charged    int // to the response pool
	done       bool
	bulk       bool  // chunks have at least bulkBytes of records; set before files are lent
	headerFor  int16 // version in which the response header is written
}

// appender is a response's body, which is encoded when its turn to be written comes.
type appender interface {
	AppendTo(dst []byte) []byte
}

// reply answers with resp, whose version is set to the request's. resp belongs to the connection from here on.
func (r *request) reply(resp kmsg.Response) {
	resp.SetVersion(r.header.Version)
	r.setThrottle(resp)
	r.noteChange(resp)
	r.replyAppended(resp)
}

// replyAppended is reply with a body that knows its version.
func (r *request) replyAppended(resp appender) {
	r.resp = resp
	r.respLimit = maxEncodedSize(resp)
	r.conn.complete(r)
}

// replyAs is reply with a body in another version than the request's.
func (r *request) replyAs(version int16, resp kmsg.Response) {
	resp.SetVersion(version)
	r.headerFor = version
	r.replyAppended(resp)
}

// replyChunks answers with a frame that is encoded already, its length first. release is called once when the bytes have
// been sent or never will be; it may be nil.
func (r *request) replyChunks(chunks []kafkaproto.Chunk, size int, release func()) {
	r.chunks, r.size, r.onReleased = chunks, size, release
	r.conn.complete(r)
}

// replyChunksInline is replyChunks for a goroutine that may block: it writes the answer itself.
func (r *request) replyChunksInline(chunks []kafkaproto.Chunk, size int, release func()) {
	r.chunks, r.size, r.onReleased = chunks, size, release
	if r.conn.completed(r) {
		r.conn.write()
	}
}

// handlerReturned notes the time if the request waits for something.
func (r *request) handlerReturned() {
	c := r.conn
	c.mu.Lock()
	if !r.done {
		r.returned = c.s.env.Clock.Now()
	}
	c.mu.Unlock()
}

// local is how long the request took until its handler returned, or until it was answered.
func (r *request) local() time.Duration {
	if r.returned.IsZero() {
		return r.answered.Sub(r.received)
	}
	return r.returned.Sub(r.received)
}

// fromFollower says whether the request is a follower's fetch.
func (r *request) fromFollower() bool {
	req, ok := r.req.(*kmsg.FetchRequest)
	return ok && replicaID(req) >= 0
}

// noReply ends a request that gets no answer (Produce with acks=0).
func (r *request) noReply() { r.conn.complete(r) }

// fail answers with err in every place where the response can carry an error: at its top if it has one, else in each
// topic, partition or resource that the request named.
func (r *request) fail(err error) {
	r.reply(errorResponse(r.req, err))
}

// hangUp closes the connection when the answers before this request have been written.
func (r *request) hangUp(err error) {
	r.err = err
	r.conn.complete(r)
}

// releaseFrame releases the request's frame early, for a handler that waits and does not need the bytes any more.
func (r *request) releaseFrame() {
	if f := r.frame.Swap(nil); f != nil {
		f.release()
	}
}

// wait registers what to call when the request must be answered now, because the connection drains or was closed. It returns false if
// that has already happened.
func (r *request) wait(wake func()) bool {
	c := r.conn
	c.mu.Lock()
	defer c.mu.Unlock()
	if c.closed || c.draining {
		return false
	}
	r.wake = wake
	return true
}
