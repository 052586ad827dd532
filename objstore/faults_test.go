package objstore

import (
	"bytes"
	"context"
	"errors"
	"io"
	"math/rand/v2"
	"net/http"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/streambus/streambus/internal/system/env"
)

// quickClock ends each pause at once and notes how long it would have been. Its time stands still.
type quickClock struct {
	env.Clock
	mu     sync.Mutex
	pauses []time.Duration
}

func (c *quickClock) NewTimer(d time.Duration) env.Timer {
	c.mu.Lock()
	defer c.mu.Unlock()
	c.pauses = append(c.pauses, d)
	return c.Clock.NewTimer(0)
}

// rig is a bucket whose requests get the faults one after the other, and then none.
type rig struct {
	*Mem
	*Store
	clock    *quickClock
	mu       sync.Mutex
	requests []Request
}

func newRig(faults ...Fault) *rig {
	r := &rig{clock: &quickClock{Clock: env.System().Clock}}
	r.Mem = instantMem()
	r.SetFaults(func(string, string) (f Fault) {
		r.mu.Lock()
		defer r.mu.Unlock()
		if len(faults) > 0 {
			f, faults = faults[0], faults[1:]
		}
		return f
	})
	r.Store = r.Mem.Store("", Options{Env: env.Env{Clock: r.clock, Rand: env.System().Rand}, MaxInFlight: 8, Observe: func(q Request) {
		r.mu.Lock()
		defer r.mu.Unlock()
		r.requests = append(r.requests, q)
	}})
	return r
}

func TestPutWithLostResponseIsUncertain(t *testing.T) {
	r := newRig(Fault{Lost: true})
	_, err := r.Put(t.Context(), "a", strings.NewReader("mine"), Absent)
	wantError(t, err, ErrConflict)
	wantError(t, err, ErrUncertain)
	if text, _ := get(t, r.Store, "a"); text != "mine" {
		t.Errorf("%q is there", text)
	}
}

func TestALatePutReplacesNothingNewer(t *testing.T) {
	r := newRig(Fault{}, Fault{Late: 20 * time.Millisecond})
	clock := env.NewFakeClock(time.Now())
	r.Mem.clock = clock
	first := put(t, r.Store, "a", "one", Absent)
	second := put(t, r.Store, "a", "two", first) // its first attempt is applied later, the second at once
	third := put(t, r.Store, "a", "three", second)
	clock.Advance(20 * time.Millisecond)
	for end := time.Now().Add(50 * time.Millisecond); time.Now().Before(end); time.Sleep(time.Millisecond) {
		if text, o := get(t, r.Store, "a"); text != "three" || o.Version != third {
			t.Fatalf("%q has come back", text)
		}
	}
}

func TestEqualBytesAreTheSameVersion(t *testing.T) {
	r := newRig()
	first := put(t, r.Store, "a", "one", Absent)
	if again := put(t, r.Store, "a", "one", put(t, r.Store, "a", "two", first)); again != first {
		t.Errorf("versions %s and %s; S3 makes them of the bytes", first, again)
	}
}

func TestThrottlingReducesConcurrency(t *testing.T) {
	r := newRig(Fault{Status: 503}, Fault{Status: 429}, Fault{Status: 500})
	put(t, r.Store, "a", "x", Absent)
	if r.gate.limit != 3 || len(r.requests) != 4 {
		t.Errorf("%d requests, then %d may be in flight; want 4, and 8 halved twice and one more", len(r.requests), r.gate.limit)
	}
	for i, want := range []time.Duration{500 * time.Millisecond, time.Second, 2 * time.Second} {
		if got := r.clock.pauses[i]; got < want/2 || got > want {
			t.Errorf("pause %d took %v, want between half of %v and all", i, got, want)
		}
	}
	for range 10 {
		get(t, r.Store, "a")
	}
	if r.gate.limit != 8 {
		t.Errorf("after ten successes %d may be in flight", r.gate.limit)
	}
}

func TestPermanentErrorsAreNotRetried(t *testing.T) {
	for _, status := range []int{400, 403, 404, 412, 501} {
		r := newRig(Fault{Status: status})
		if _, err := r.Put(t.Context(), "a", strings.NewReader("x"), Absent); err == nil || len(r.requests) != 1 || errors.Is(err, ErrUncertain) {
			t.Errorf("%d: %d requests, %v", status, len(r.requests), err)
		}
	}
}

func TestAttemptsAreLimited(t *testing.T) {
	r := newRig()
	r.SetFaults(func(string, string) Fault { return Fault{Status: 503} })
	_, err := r.Put(t.Context(), "a", strings.NewReader("x"), Absent)
	wantError(t, err, ErrUncertain)
	if want := `mem://bucket: put "a": 503 Service Unavailable (an attempt without a response may have been applied)`; err == nil || err.Error() != want || len(r.requests) != 8 {
		t.Errorf("%d requests, %v; want 8, %s", len(r.requests), err, want)
	}
}

func TestGetResumesTransfer(t *testing.T) {
	r := newRig(Fault{}, Fault{Cut: 3}, Fault{Cut: 2}, Fault{Lost: true})
	put(t, r.Store, "a", "0123456789", Absent)
	var b strings.Builder
	if o, err := r.Get(t.Context(), "a", 1, 8, &b); err != nil || b.String() != "12345678" || o.Size != 10 {
		t.Errorf("%q, %+v, %v", b.String(), o, err)
	}
}

func TestGetDoesNotMixTwoVersions(t *testing.T) {
	r := newRig(Fault{}, Fault{Cut: 3})
	put(t, r.Store, "a", "0123456789", Absent)
	w := writerFunc(func(p []byte) (int, error) {
		r.Poke("a", []byte("abcdefghij"))
		return len(p), nil
	})
	_, err := r.Get(t.Context(), "a", 0, -1, w)
	wantError(t, err, ErrConflict)
}

type writerFunc func([]byte) (int, error)

func (f writerFunc) Write(p []byte) (int, error) { return f(p) }

func TestAFullDiskIsNotTheStoresFault(t *testing.T) {
	r, full := newRig(), errors.New("no space left")
	put(t, r.Store, "a", "0123456789", Absent)
	_, err := r.Get(t.Context(), "a", 0, -1, writerFunc(func([]byte) (int, error) { return 0, full }))
	wantError(t, err, full)
	if len(r.requests) != 2 {
		t.Errorf("%d requests", len(r.requests))
	}
}

func TestSlowRequestTimesOut(t *testing.T) {
	m := instantMem()
	m.SetFaults(func(string, string) Fault { return Fault{Delay: time.Hour} })
	s := m.Store("", Options{Env: env.System(), Patience: 5 * time.Millisecond, Attempts: 1})
	_, err := s.Put(t.Context(), "a", strings.NewReader("x"), Absent)
	wantError(t, err, ErrUncertain)
	if err == nil || !strings.Contains(err.Error(), "request timed out after ") || s.gate.limit != 32 {
		t.Errorf("%v, and %d may be in flight", err, s.gate.limit)
	}
}

func TestACallEndsWithItsContext(t *testing.T) {
	m := instantMem()
	m.SetFaults(func(string, string) Fault { return Fault{Delay: time.Hour} })
	s := m.Store("", Options{Env: env.System(), MaxInFlight: 1})
	ctx, cancel := context.WithCancel(t.Context())
	results := make(chan error)
	for range 2 { // one is under way, one waits for its turn
		go func() {
			_, err := s.Put(ctx, "a", strings.NewReader("x"), Absent)
			results <- err
		}()
	}
	cancel()
	for range 2 {
		wantError(t, <-results, context.Canceled)
	}
	if s.gate.inFlight != 0 {
		t.Errorf("%d requests in flight", s.gate.inFlight)
	}
}

func TestReadsGoFirst(t *testing.T) {
	g := newGate(1)
	first, _ := g.enter(t.Context(), write)
	order := make(chan int, 2)
	for n, kind := range []int{write, read} {
		go func() {
			cuts, _ := g.enter(t.Context(), kind)
			order <- kind
			g.leave(kind, cuts, false, true)
		}()
		for waiting := 0; waiting <= n; time.Sleep(time.Millisecond) {
			g.mu.Lock()
			waiting = len(g.waiting[read]) + len(g.waiting[write])
			g.mu.Unlock()
		}
	}
	g.leave(write, first, false, true)
	if a, b := <-order, <-order; a != read || b != write {
		t.Error("the write went before the read")
	}
}

func TestProbeRefusesAStoreThatIgnoresConditions(t *testing.T) {
	for name, store := range map[string]func(*Mem) *Store{
		"mem": func(m *Mem) *Store { return m.Store("", Options{Env: env.System()}) },
		"gs":  func(m *Mem) *Store { return open(t, "gs://bucket?endpoint="+serveGCS(t, m)) },
	} {
		for ignored, what := range map[int]string{2: "If-None-Match", 4: "If-Match"} {
			m, puts := instantMem(), 0
			m.SetFaults(func(call, _ string) (f Fault) {
				if call == "put" {
					puts++
					f.IgnoresCondition = puts == ignored
				}
				return f
			})
			s := store(m)
			err := s.Probe(t.Context())
			wantError(t, err, ErrIgnoresConditions)
			if err == nil || !strings.HasPrefix(err.Error(), s.String()+" can't be used") || !strings.Contains(err.Error(), what+")") && !strings.Contains(err.Error(), what+":") {
				t.Errorf("%s: %v", name, err)
			}
			if left := m.Names(""); len(left) != 0 {
				t.Errorf("%s: %q is left", name, left)
			}
		}
	}
}

func TestErrorsHoldNoSecrets(t *testing.T) {
	breaks := serve(t, func(w http.ResponseWriter, r *http.Request) {
		c, _, _ := w.(http.Hijacker).Hijack()
		c.Close()
	})
	refuses := serve(t, func(w http.ResponseWriter, r *http.Request) { w.WriteHeader(http.StatusForbidden) })
	t.Setenv("AZURE_STORAGE_KEY", "")
	t.Setenv("AZURE_STORAGE_SAS_TOKEN", "sv=2024-01-01&sig=s3cret")
	for _, endpoint := range []string{breaks, refuses} {
		for _, url := range []string{"s3://bucket/p?region=us-east-1&endpoint=", "gs://bucket/p?endpoint=", "azblob://bucket/p?account=name&endpoint="} {
			s, err := Open(url+endpoint, Options{Env: env.System(), Attempts: 1})
			if err != nil {
				t.Fatal(err)
			}
			_, err = s.Get(t.Context(), "a", 0, -1, io.Discard)
			var e *Error
			if !errors.As(err, &e) || !strings.HasPrefix(err.Error(), s.String()+`: get "a": `) || strings.Contains(err.Error(), "s3cret") || strings.Contains(err.Error(), "sig=") {
				t.Errorf("%v", err)
			}
			if endpoint == refuses && e != nil && e.Status != http.StatusForbidden {
				t.Errorf("%v", err)
			}
		}
	}
}

func TestOpenRejectsInvalidURLs(t *testing.T) {
	for url, want := range map[string]string{
		"":                                    "must be one of azblob, file, gs, s3",
		"http://user:s3cret@host/":            "URL scheme",
		"s3://user:s3cret@bucket/":            "must not contain a user",
		"s3:///prefix":                        "the name of a bucket",
		"s3://bucket?secret-key=s3cret":       `option "secret-key" is unknown`,
		"s3://bucket?endpoint=localhost":      "endpoint",
		"s3://bucket?path-style=perhaps":      "true or false",
		"s3://bucket/a//b":                    "no part may be empty",
		"gs://bucket?region=x":                `option "region"`,
		"azblob://container":                  "storage account is missing",
		"file://relative/path":                "an absolute path",
		"file:///path?sync=no":                "unknown",
		"s3://bucket?region=a&region=b":       "twice",
		"s3://bucket/%zz?secret-key=s3cret#x": "not a URL",
	} {
		_, err := Open(url, Options{Env: env.System()})
		if err == nil || !strings.Contains(err.Error(), want) || strings.Contains(err.Error(), "s3cret") {
			t.Errorf("%q: %v, want %q", url, err, want)
		}
	}
}

func TestUnportableNamesAreRejected(t *testing.T) {
	s := newRig().Store
	for _, name := range []string{"", "/a", "a/", "a//b", "../a", "a/./b", ".tmp/x", "ä", "a b", "a?b", "a%2fb", strings.Repeat("a/", 520) + "a", strings.Repeat("a", 256)} {
		if _, err := s.Put(t.Context(), name, strings.NewReader("x"), Absent); err == nil {
			t.Errorf("%q was taken", name)
		}
	}
}

func TestADirectoryMustExist(t *testing.T) {
	s := open(t, "file://"+t.TempDir()+"/unmounted")
	_, err := s.Put(t.Context(), "a", strings.NewReader("x"), Absent)
	wantError(t, err, ErrNoStore)
	wantError(t, s.Delete(t.Context(), "a"), ErrNoStore)
	for _, err := range s.List(t.Context(), "") {
		wantError(t, err, ErrNoStore)
	}
	_, err = s.Get(t.Context(), "a", 0, -1, io.Discard)
	if wantError(t, err, ErrNoStore); errors.Is(err, ErrNotFound) {
		t.Errorf("the object counts as missing: %v", err)
	}
}

func TestJoinReadsAsOne(t *testing.T) {
	r := rand.New(rand.NewPCG(1, 2))
	for range 200 {
		var whole []byte
		var parts []Content
		for range r.IntN(6) {
			part := make([]byte, r.IntN(4)*r.IntN(10))
			for i := range part {
				part[i] = byte(r.Uint32())
			}
			whole, parts = append(whole, part...), append(parts, bytes.NewReader(part))
		}
		j := Join(parts...)
		got, err := io.ReadAll(io.NewSectionReader(j, 0, j.Size()))
		if err != nil || !bytes.Equal(got, whole) {
			t.Fatalf("%v, want %v: %v", got, whole, err)
		}
		from := r.IntN(len(whole) + 1)
		p := make([]byte, r.IntN(30))
		if n, err := j.ReadAt(p, int64(from)); !bytes.Equal(p[:n], whole[from:min(len(whole), from+len(p))]) || (n < len(p)) != (err == io.EOF) {
			t.Fatalf("%d bytes from %d of %d: %d, %v", len(p), from, len(whole), n, err)
		}
	}
}
