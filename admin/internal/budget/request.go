package budget

import (
	"container/list"
	"context"
	"errors"
	"net/http"
	"sync"
	"sync/atomic"
	"time"

	"github.com/streambus/streambus/kafkaproto"
	"github.com/streambus/streambus/security"
)

var (
	errEvicted      = kafkaproto.ErrThrottlingQuotaExceeded.With("too many unauthenticated requests: try again later")
	errBodyTimeout  = kafkaproto.ErrRequestTimedOut.With("timed out reading the request body")
	errWriteTimeout = kafkaproto.ErrRequestTimedOut.With("timed out writing the response")
)

// past is a deadline that interrupts a blocked read or write.
var past = time.Unix(1, 0)

// Request supervises one HTTP request. A timer checks it periodically. Deadlines serve only to interrupt it, because one that stays armed would
// also end a stream that is merely idle.
type Request struct {
	limiter *Limiter
	conn    *connection
	pending *list.Element
	ctx     context.Context
	cancel  context.CancelCauseFunc
	control *http.ResponseController
	started time.Time
	body    body
	caller  atomic.Pointer[caller] // nil until Admit
	writing atomic.Int64           // when the current write began, in nanoseconds since started; 0 if there is none

	working  atomic.Int64 // likewise, when it got its work slot
	response atomic.Int64 // bytes reserved for the response
	queued   atomic.Bool  // it is waiting for such bytes

	slowWrites   atomic.Pointer[func() bool] // see AllowSlowWrites
	deferFlushes atomic.Bool

	mu          sync.Mutex // held while control is used, which is invalid once the handler has returned
	timer       *time.Timer
	finished    bool
	interrupted bool // the read deadline has passed
	aborted     bool // the write deadline has passed
	invalid     bool // the credential failed the previous check
	failure     error
}

type caller struct {
	principal  security.Principal
	credential security.Credential // may be nil
}

type requestKey struct{}

// Of returns the request of a context, or nil for calls that no Limiter protects. The methods of a nil Request impose no budget.
func Of(ctx context.Context) *Request {
	r, _ := ctx.Value(requestKey{}).(*Request)
	return r
}

func (l *Limiter) serve(next http.Handler, w http.ResponseWriter, hr *http.Request) {
	r := &Request{limiter: l, conn: hr.Context().Value(connectionKey{}).(*connection), control: http.NewResponseController(w), started: time.Now()}
	r.ctx, r.cancel = context.WithCancelCause(context.WithValue(hr.Context(), requestKey{}, r))
	r.body.init(r, hr)
	r.mu.Lock()
	r.timer = time.AfterFunc(l.limits.CheckInterval, r.check)
	r.mu.Unlock()
	l.begin(r)
	defer r.finish(hr)
	supervised := hr.WithContext(r.ctx)
	supervised.Body = &r.body
	next.ServeHTTP(&writer{w, r}, supervised)
}

// Admit charges the request to a principal, and has it end when the credential does. It is called at most once, before the body is read.
func (r *Request) Admit(who security.Principal, credential security.Credential) error {
	if r == nil {
		return nil
	}
	if !r.limiter.requests.TryAcquire(who, 1) {
		return kafkaproto.ErrThrottlingQuotaExceeded.With("too many concurrent requests for %s: try again later", who)
	}
	r.caller.Store(&caller{who, credential})
	r.limiter.admit(r)
	if r.body.inQuery {
		if err := r.body.reserve(r.limiter.limits.MessageBytes); err != nil {
			return err
		}
	}
	return r.Work()
}

// Failure returns why the request was ended early, or nil. Handlers report it in place of the cancellation or I/O error that it caused.
func (r *Request) Failure() error {
	if r == nil {
		return nil
	}
	r.mu.Lock()
	defer r.mu.Unlock()
	return r.failure
}

// AllowSlowWrites exempts the writes of the response from Limits.Timeout while allowed returns true.
func (r *Request) AllowSlowWrites(allowed func() bool) {
	if r != nil {
		r.slowWrites.Store(&allowed)
	}
}

// InterruptRead makes current and future reads of the body fail.
func (r *Request) InterruptRead() {
	if r == nil {
		return
	}
	r.mu.Lock()
	defer r.mu.Unlock()
	// After the body, a read deadline would cancel the later requests of an HTTP/1 connection.
	if !r.finished && !r.body.complete.Load() {
		r.interrupted = true
		_ = r.control.SetReadDeadline(past)
	}
}

// fail cancels the request and returns err. The handler can still respond.
func (r *Request) fail(err error) error {
	r.mu.Lock()
	if r.failure == nil {
		r.failure = err
	}
	r.mu.Unlock()
	r.cancel(err)
	r.InterruptRead()
	return err
}

// abort is fail without a response.
func (r *Request) abort(err error) {
	_ = r.fail(err)
	r.mu.Lock()
	defer r.mu.Unlock()
	if !r.finished {
		r.aborted = true
		_ = r.control.SetWriteDeadline(past)
	}
}

// ErrUnverified fails a request whose credential cannot be verified. It is retriable, and omits the cause.
var ErrUnverified = kafkaproto.ErrNetworkException.With("%w", security.ErrProviderUnavailable)

func (r *Request) check() {
	limits := &r.limiter.limits
	who := r.caller.Load()
	elapsed := time.Since(r.started)
	r.checkStall()
	switch {
	case r.body.complete.Load() || r.body.stream.Load():
	case who == nil && elapsed > limits.UnauthenticatedTimeout, r.body.reading.Load() && elapsed > limits.Timeout:
		_ = r.fail(errBodyTimeout)
	}
	var err error
	if who != nil && who.credential != nil {
		err = who.credential.Check(time.Now())
	}
	r.mu.Lock()
	revoked := err != nil && r.invalid // the second check lets a request that changes its own password complete
	r.invalid = err != nil
	if !r.finished {
		r.timer.Reset(limits.CheckInterval)
	}
	r.mu.Unlock()
	switch {
	case revoked && errors.Is(err, security.ErrProviderUnavailable):
		_ = r.fail(ErrUnverified)
	case revoked:
		_ = r.fail(kafkaproto.ErrSaslAuthenticationFailed.With("session ended: %w", err))
	}
}

func (r *Request) finish(hr *http.Request) {
	limits := &r.limiter.limits
	r.mu.Lock()
	r.finished = true
	r.timer.Stop()
	// net/http goes on to flush the response and to discard the rest of an HTTP/1 body. It resets both deadlines for the next request.
	if !r.aborted && (hr.ProtoMajor == 1 || hr.Context().Err() == nil) {
		_ = r.control.SetWriteDeadline(time.Now().Add(limits.Timeout))
	}
	if hr.ProtoMajor == 1 && !r.interrupted && !r.body.complete.Load() {
		_ = r.control.SetReadDeadline(time.Now().Add(limits.UnauthenticatedTimeout))
	}
	r.mu.Unlock()
	r.cancel(nil)
	r.Yield()
	r.releaseResponse()
	who := r.caller.Load()
	r.limiter.end(r, who != nil)
	if who != nil {
		_ = r.body.reserve(0)
		r.limiter.requests.Release(who.principal, 1)
	}
}

// writer charges and times each write separately, because a stream may last for days.
type writer struct {
	http.ResponseWriter
	request *Request
}

// Write implements http.ResponseWriter.
func (w *writer) Write(b []byte) (int, error) {
	if len(b) > smallWriteBytes {
		if err := w.request.ReserveResponse(len(b) * responseCopies); err != nil {
			w.request.abort(err) // the status may have been sent
			return 0, err
		}
		w.request.Yield()
	}
	w.request.writing.Store(w.request.age())
	defer w.request.writing.Store(0)
	return w.ResponseWriter.Write(b)
}

// Flush implements http.Flusher.
func (w *writer) Flush() { _ = w.FlushError() }

// FlushError is used by http.ResponseController.
func (w *writer) FlushError() error {
	if w.request.deferFlushes.Load() && w.request.response.Load() == 0 {
		return nil
	}
	return w.request.flush()
}

// DeferFlushes makes the response's writer ignore flushes, unless one releases memory, and returns the function that replaces them.
func (r *Request) DeferFlushes() (flush func() error) {
	r.deferFlushes.Store(true)
	return r.flush
}

func (r *Request) flush() error {
	r.Yield()
	defer r.releaseResponse()
	r.writing.Store(r.age())
	defer r.writing.Store(0)
	return r.control.Flush()
}

// Unwrap is used by http.ResponseController.
func (w *writer) Unwrap() http.ResponseWriter { return w.ResponseWriter }
