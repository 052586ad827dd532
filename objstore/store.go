package objstore

import (
	"context"
	"errors"
	"fmt"
	"io"
	"net/http"
	"strings"
	"time"

	"github.com/streambus/streambus/internal/concurrency/backoff"
	"github.com/streambus/streambus/internal/system/env"
)

// Version identifies the content of an object. S3 derives it from the bytes, so equal bytes have the same version. A caller that
// replaces an object must therefore make each content unique, for example with a counter.
type Version string

// Absent is the version of an object that does not exist.
const Absent Version = ""

// Any makes a Put unconditional. It is for an object whose name determines its content, and whose version cannot be read.
const Any Version = "*"

// Object is the metadata of an object.
type Object struct {
	Name     string
	Size     int64     // of the whole object
	Version  Version   // of Get alone
	Modified time.Time // by the store's clock; of List alone
	// Archived is set by List for an object in a storage class that cannot be read without a restore request.
	Archived bool
}

// Options of a Store. Only Env is needed.
type Options struct {
	Env env.Env // Clock and Rand
	// MaxInFlight bounds the requests in flight, 64 if 0. A store that is busy gets fewer.
	MaxInFlight int
	// Patience is the base timeout of a request, 15 s if 0. It is extended by the transfer time at LeastSpeed bytes per second,
	// 256 KiB if 0. A request that times out is retried, as is one that makes no progress for a third of Patience.
	// A page of a listing may take 20 times Patience.
	Patience   time.Duration
	LeastSpeed int64
	// Attempts is the maximum number of attempts, 8 if 0. The backoff doubles from 0.5 s to 30 s, less up to 50% of jitter.
	Attempts int
	// Observe is called at the end of each attempt, if it is set. It must not block.
	Observe func(Request)
	// GroupReadable lets the owner's group read the files of a directory store.
	GroupReadable bool
}

// Request is an attempt of a call, for metrics.
type Request struct {
	Call  string // put, get, list, delete
	Bytes int64  // of objects: sent or received
	Took  time.Duration
	Err   error
}

const (
	minBackoff = 500 * time.Millisecond
	maxBackoff = 30 * time.Second
)

// Store is one prefix in a bucket, container or directory. All methods may be called from several goroutines. A call ends early when its
// context does; the error is then the context's, with ErrUncertain if something may have been changed.
type Store struct {
	name          string // scheme://bucket/prefix
	prefix        string // before each object's name: empty, or with a slash at its end
	b             backend
	o             Options
	gate          *gate
	guard         *guard // nil: all writes are permitted
	deletionGuard *guard
}

// backend sends one request to a store, once. Its errors are of type *Error, without Store, Call and Object.
type backend interface {
	put(ctx context.Context, name string, content Content, replaces Version) (Version, error)
	// get opens length bytes from from on (-1: all), if the object has the version is (Absent: any). Fewer come if the object ends before.
	get(ctx context.Context, name string, from, length int64, is Version) (Object, io.ReadCloser, error)
	// list returns the page at a cursor, with names in the order of their bytes.
	list(ctx context.Context, at cursor) (page, error)
	delete(ctx context.Context, name string) error
}

func newStore(name, prefix string, b backend, o Options) *Store {
	if o.MaxInFlight <= 0 {
		o.MaxInFlight = 64
	}
	if o.Patience <= 0 {
		o.Patience = 15 * time.Second
	}
	if o.LeastSpeed <= 0 {
		o.LeastSpeed = 256 << 10
	}
	if o.Attempts <= 0 {
		o.Attempts = 8
	}
	if prefix = strings.Trim(prefix, "/"); prefix != "" {
		name, prefix = name+"/"+prefix, prefix+"/"
	}
	return &Store{name: name, prefix: prefix, b: b, o: o, gate: newGate(o.MaxInFlight)}
}

type guard struct{ permit func(context.Context) error }

// check returns nil if the guard is nil, or permits the call.
func (g *guard) check(ctx context.Context) *Error {
	if g == nil {
		return nil
	}
	err := g.permit(context.WithValue(ctx, bulkKey{}, false)) // other writers may wait for its requests
	if err == nil {
		return nil
	}
	denied := &Error{Text: short(err.Error()), cause: ctx.Err()}
	if e, ok := errors.AsType[*Error](err); !ok || !e.Retriable() {
		denied.cause = errors.Join(errPermanent, ctx.Err())
	}
	return denied
}

// Guarded returns a view of the store that calls permit before each attempt of a Put or Delete, and fails the call if permit does. The error
// has only the text of permit's, so that it is never taken for a conflict on the caller's object, or for its absence.
func (s *Store) Guarded(permit func(context.Context) error) *Store {
	view := *s
	view.guard = &guard{permit}
	return &view
}

// GuardedDeletions returns a view of the store that calls permit before each Delete, like Guarded and in addition to it.
func (s *Store) GuardedDeletions(permit func(context.Context) error) *Store {
	view := *s
	view.deletionGuard = &guard{permit}
	return &view
}

// Separate returns a view of the store with its own limit of requests in flight, and with other values of
// Options.Attempts and Options.Observe. It keeps the guard.
func (s *Store) Separate(attempts int, observe func(Request)) *Store {
	view := *s
	view.o.Attempts = attempts
	view.o.Observe = observe
	view.gate = newGate(s.o.MaxInFlight)
	return &view
}

// String is the store's URL without options: scheme://bucket/prefix.
func (s *Store) String() string { return s.name }

// IgnoredEndpointPath returns the path of an S3 endpoint, which requests omit, so that the caller can warn of it. It is empty if there is none,
// or if it is the bucket's name, with which some providers show their endpoints.
func (s *Store) IgnoredEndpointPath() string {
	if b, ok := s.b.(*s3Store); ok && b.endpoint.given != nil {
		if path := strings.Trim(b.endpoint.given.Path, "/"); path != b.endpoint.bucket {
			return path
		}
	}
	return ""
}

// IsDirectory reports whether the store is a directory of a file system.
func (s *Store) IsDirectory() bool {
	_, ok := s.b.(*dirBackend)
	return ok
}

// Put writes a whole object in one request. With Absent it creates one, and fails with ErrConflict if there is one already; else it replaces the
// version that is named. It is retried after a failure, which the condition makes safe.
func (s *Store) Put(ctx context.Context, name string, content Content, replaces Version) (Version, error) {
	var v Version
	err := s.call(ctx, "put", name, write, content.Size(), func(ctx context.Context, watch *watchdog) (n int64, err error) {
		v, err = s.b.put(ctx, s.prefix+name, watchedContent{content, watch}, replaces)
		return content.Size(), err
	})
	return v, err
}

// Get writes length bytes of an object to w, starting at from; -1 reads to the end. The range is truncated to the object. An interrupted
// transfer is resumed, so w receives each byte once, in order. After an error, w has received a prefix of the range.
func (s *Store) Get(ctx context.Context, name string, from, length int64, w io.Writer) (Object, error) {
	if from < 0 || length == 0 || length < -1 {
		return Object{}, fmt.Errorf("objstore: get %q: invalid range: offset %d, length %d", name, from, length)
	}
	out := &output{w: w}
	var found Object
	err := s.call(ctx, "get", name, read, max(length, 0), func(ctx context.Context, watch *watchdog) (int64, error) {
		before, rest := out.n, length
		if length >= 0 {
			rest = length - before
		}
		o, body, err := s.b.get(ctx, s.prefix+name, from+before, rest, found.Version)
		if err != nil {
			return 0, err
		}
		defer body.Close()
		if o.Size < 0 {
			return 0, permanent(errTransformed)
		}
		found = Object{Name: name, Size: o.Size, Version: o.Version}
		want := o.Size - from - before
		if rest >= 0 {
			want = min(want, rest)
		}
		if want <= 0 && (from > 0 || length > 0) { // some servers answer with nothing
			return 0, responseError(http.StatusRequestedRangeNotSatisfiable, "", "")
		}
		watch.expect(want)
		_, err = io.Copy(out, io.LimitReader(watchedBody{body, watch}, want))
		switch got := out.n - before; {
		case out.err != nil:
			return got, permanent(out.err)
		case err != nil:
			return got, transportError(err)
		case got < want:
			return got, transportError(fmt.Errorf("%w: received %d of %d bytes", io.ErrUnexpectedEOF, got, want))
		}
		return want, nil
	})
	return found, err
}

var errTransformed = errors.New("the response has no length, or ignores the range: check that no proxy or Content-Encoding transforms the object")

// output counts what a caller's writer has taken, and keeps its error.
type output struct {
	w   io.Writer
	n   int64
	err error
}

func (o *output) Write(p []byte) (int, error) {
	n, err := o.w.Write(p)
	o.n += int64(n)
	if err == nil && n < len(p) {
		err = io.ErrShortWrite
	}
	o.err = err
	return n, err
}

// ReadFrom lets the caller's writer read the body itself, if it can.
func (o *output) ReadFrom(r io.Reader) (int64, error) {
	w, ok := o.w.(io.ReaderFrom)
	if !ok {
		return io.Copy(struct{ io.Writer }{o}, r)
	}
	body := &source{r: r}
	n, err := w.ReadFrom(body)
	o.n += n
	if body.err == nil {
		o.err = err
	}
	return n, err
}

// source keeps the error of a body, which is not the writer's.
type source struct {
	r   io.Reader
	err error
}

func (s *source) Read(p []byte) (int, error) {
	n, err := s.r.Read(p)
	if err != nil && err != io.EOF {
		s.err = err
	}
	return n, err
}

// Delete deletes an object. It is no error if there is none.
func (s *Store) Delete(ctx context.Context, name string) error {
	err := s.call(ctx, "delete", name, write, 0, func(ctx context.Context, _ *watchdog) (int64, error) {
		return 0, s.b.delete(ctx, s.prefix+name)
	})
	if errors.Is(err, ErrNotFound) {
		return nil
	}
	return err
}

// call sends a request with retries. send receives the attempt's watchdog, and returns the number of object bytes transferred.
func (s *Store) call(ctx context.Context, call, name string, kind int, bytes int64, send func(context.Context, *watchdog) (int64, error)) error {
	uncertain := false
	failed := func(e *Error) error {
		e.Store, e.Call, e.Object = s.name, call, name
		e.Uncertain = uncertain && e.kind != ErrNotFound
		return e
	}
	if err := checkName(s.prefix+name, call == "list"); err != nil {
		return failed(permanent(err))
	}
	for attempt := 1; ; attempt++ {
		if kind == write {
			if denied := s.guard.check(ctx); denied != nil {
				return failed(denied)
			}
		}
		if call == "delete" {
			if denied := s.deletionGuard.check(ctx); denied != nil {
				return failed(denied)
			}
		}
		watch := &watchdog{s: s, stall: s.stallTimeout(attempt)}
		err := s.attempt(ctx, watch, call, kind, bytes, send)
		if err == nil {
			return nil
		}
		attempt += watch.repeats
		e := transportError(err)
		uncertain = uncertain || (call == "put" || call == "delete") && e.Retriable() && !errors.Is(e.cause, errNotSent)
		if ctx.Err() != nil || !e.Retriable() || attempt >= s.o.Attempts {
			return failed(e)
		}
		if err := s.pause(ctx, attempt); err != nil {
			return failed(transportError(err))
		}
	}
}

// errNotSent marks a failure before the request was sent.
var errNotSent = errors.New("not sent")

func (s *Store) attempt(ctx context.Context, watch *watchdog, call string, kind int, bytes int64, send func(context.Context, *watchdog) (int64, error)) error {
	if isBulk(ctx) {
		kind = bulk
	}
	cuts, err := s.gate.enter(ctx, kind)
	if err != nil {
		return &Error{Text: short(err.Error()), cause: errors.Join(errNotSent, err)}
	}
	began := s.o.Env.Clock.Now()
	inner, cancel := context.WithCancelCause(ctx)
	defer cancel(nil)
	watch.bulk = kind == bulk
	watch.cancel = cancel
	watch.expect(bytes)
	moved, err := send(inner, watch)
	watch.stop()
	took := s.o.Env.Clock.Now().Sub(began)
	var e *Error
	if err != nil {
		if e = transportError(err); e.Status == 0 && inner.Err() != nil && !errors.Is(e.cause, errNotSent) {
			e = transportError(context.Cause(inner))
			if errors.Is(e.cause, errTimeout) {
				e.Text = fmt.Sprintf("request timed out after %v", took.Round(time.Millisecond))
			}
		}
		err = e
	}
	s.gate.leave(kind, cuts, e != nil && ctx.Err() == nil && e.busy(), e == nil)
	if s.o.Observe != nil {
		s.o.Observe(Request{Call: call, Bytes: moved, Took: took, Err: err})
	}
	return err
}

// pause waits before attempt+1.
func (s *Store) pause(ctx context.Context, attempt int) error {
	delay := backoff.Jitter(backoff.Delay(minBackoff, maxBackoff, attempt-1), s.o.Env.Rand.Uint64())
	env.Sleep(ctx, s.o.Env.Clock, delay)
	return context.Cause(ctx)
}

// maxNameLength is S3's and GCS's limit, and Azure's.
const maxNameLength = 1024

// checkName rejects names that some store cannot hold unchanged. A prefix may be empty or end with a slash.
func checkName(name string, prefix bool) error {
	if prefix {
		if name = strings.TrimSuffix(name, "/"); name == "" {
			return nil
		}
	}
	if name == "" || len(name) > maxNameLength {
		return fmt.Errorf("invalid object name length %d: must be 1 to %d bytes", len(name), maxNameLength)
	}
	for part := range strings.SplitSeq(name, "/") {
		if part == "" || part[0] == '.' || len(part) > 255 {
			return fmt.Errorf("invalid object name part %q: no part may be empty, begin with a dot, or have more than 255 bytes", part)
		}
	}
	for _, c := range []byte(name) {
		if c <= ' ' || c > '~' || strings.IndexByte("\\?#%*:|\"<>", c) >= 0 {
			return fmt.Errorf("invalid character %q in object name", c)
		}
	}
	return nil
}
