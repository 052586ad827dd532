package broker

import (
	"context"
	"sync/atomic"
	"time"

	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/streambus/streambus/broker/internal/clients"
	"github.com/streambus/streambus/broker/internal/forwarding"
	"github.com/streambus/streambus/kafkaproto"
	"github.com/streambus/streambus/security"
)

// request tracks one request from its arrival until its response has been written. It is also an element of the
// connection's queue.
//
// The byte slices in req point into frame. A handler that needs them after releaseFrame, or after the request has
// completed, must copy them or call frame.retain.
type request struct {
	header       kafkaproto.RequestHeader
	api          *api
	req          kmsg.Request
	conn         *conn
	principal    *security.Principal
	subject      *subject        // the client's ACL state; nil without an authorizer
	client       *clients.Client // nil for a handshake, and for the cluster's own requests
	ctx          context.Context // cancelled when the connection closes
	received     time.Time
	frame        atomic.Pointer[frame]     // nil once releaseFrame was called
	admission    atomic.Pointer[admission] // nil for requests that are too cheap to need admission
	bytesIn      int
	trace        *Trace        // nil unless the request is traced
	throttleTime time.Duration // quota delay to report in the response; see quota.go
	audit        requestAudit
	source       forwarding.Source // nil unless a forwarding standby serves a client; see decide

	// The remaining fields are guarded by conn.mu until done is set, and belong to the writer after that.
	next          *request
	completedAt   time.Time
	returnedAt    time.Time // when the handler returned; zero if the request had completed by then
	resp          responseBody
	respLimit     int // maxEncodedSize of resp
	chunks        []kafkaproto.Chunk
	size          int    // total bytes of chunks
	onReleased    func() // called once the response has been written or dropped; may be nil
	wake          func() // completes a delayed request early; see beginWait
	bytesOut      int
	charged       int // bytes charged to the response pool
	done          bool
	bulk          bool  // the response has at least bulkBytes of records; set before fetch.lend runs
	headerVersion int16 // API version that selects the format of the response header
}

// responseBody is a response that the writer encodes directly into its buffer, just before it is sent.
type responseBody interface {
	AppendTo(dst []byte) []byte
}

// reply completes the request with resp. It sets the response's version and throttle time, and records any change in
// the audit log. The caller must not use resp afterwards.
func (r *request) reply(resp kmsg.Response) {
	resp.SetVersion(r.header.Version)
	r.setThrottle(resp)
	r.noteChange(resp)
	r.traceResponse(resp)
	r.replyBody(resp)
}

// replyBody completes the request with a body whose version and throttle time are already set.
func (r *request) replyBody(resp responseBody) {
	r.resp = resp
	r.respLimit = maxEncodedSize(resp)
	r.conn.complete(r)
}

// replyAs completes the request with a response in a different version than the request's.
func (r *request) replyAs(version int16, resp kmsg.Response) {
	resp.SetVersion(version)
	r.headerVersion = version
	r.replyBody(resp)
}

// replyChunks completes the request with a response that is already encoded, including its size prefix. release, which
// may be nil, is called once when the response has been sent or dropped.
func (r *request) replyChunks(chunks []kafkaproto.Chunk, size int, release func()) {
	r.chunks, r.size, r.onReleased = chunks, size, release
	r.conn.complete(r)
}

// replyChunksInline is like replyChunks, but writes the response on the calling goroutine if it is next in order. The
// caller must be allowed to block.
func (r *request) replyChunksInline(chunks []kafkaproto.Chunk, size int, release func()) {
	r.chunks, r.size, r.onReleased = chunks, size, release
	if r.conn.markComplete(r) {
		r.conn.write()
	}
}

// handlerReturned records when the handler returned, unless the request has already completed.
func (r *request) handlerReturned() {
	c := r.conn
	c.mu.Lock()
	if !r.done {
		r.returnedAt = c.s.env.Clock.Now()
	}
	c.mu.Unlock()
}

// localTime returns the time from the request's arrival until its handler returned or it completed, whichever came
// first.
func (r *request) localTime() time.Duration {
	if r.returnedAt.IsZero() {
		return r.completedAt.Sub(r.received)
	}
	return r.returnedAt.Sub(r.received)
}

// fromFollower reports whether the request is a replica fetch.
func (r *request) fromFollower() bool {
	req, ok := r.req.(*kmsg.FetchRequest)
	return ok && replicaID(req) >= 0
}

// noReply completes a request that gets no response, such as Produce with acks=0.
func (r *request) noReply() { r.conn.complete(r) }

// fail completes the request with err in every error field of the response: the top-level one, and that of each topic,
// partition or resource in the request.
func (r *request) fail(err error) {
	r.reply(errorResponse(r.req, err))
}

// closeInsteadOfReply completes the request by closing the connection, after the earlier responses have been written. Only the reader may call it.
func (r *request) closeInsteadOfReply(err error) {
	r.noReply()
	r.conn.runInline() // drain may write a response, and so block
	r.conn.drain(err)
}

// releaseFrame drops the request's reference to its frame. Handlers of delayed requests call it early, so that they do
// not hold request memory while they wait. Further calls do nothing.
func (r *request) releaseFrame() {
	if f := r.frame.Swap(nil); f != nil {
		f.release()
	}
}

// beginWait registers wake, which must complete the request immediately. It is called if the connection is drained or
// closed while the request is delayed. beginWait returns false, and registers nothing, if that has already happened.
func (r *request) beginWait(wake func()) bool {
	c := r.conn
	c.mu.Lock()
	defer c.mu.Unlock()
	if c.closed || c.draining {
		return false
	}
	r.wake = wake
	return true
}
