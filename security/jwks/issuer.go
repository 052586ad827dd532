package jwks

import (
	"context"
	"crypto/tls"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"log/slog"
	"net"
	"net/http"
	"net/url"
	"sync"
	"sync/atomic"
	"time"

	"github.com/go-jose/go-jose/v4"

	"github.com/streambus/streambus/internal/concurrency/backoff"
	"github.com/streambus/streambus/internal/system/env"
	"github.com/streambus/streambus/internal/text/textfile"
	"github.com/streambus/streambus/security"
)

// Options say whose tokens are good. URL, Claims.Subject, Env and Logger are required.
type Options struct {
	URL    string // of the keys: http, https or file
	Claims Claims
	// Refresh is how old the keys get. After a failure they are fetched again after RetryMin, which doubles up to RetryMax.
	Refresh, RetryMin, RetryMax time.Duration
	// MaxAge is how old the keys get while fetches fail. Tokens then fail with security.ErrProviderUnavailable. 0: no limit.
	MaxAge time.Duration
	TLS    *tls.Config // nil: the system's
	Env    env.Env
	Logger *slog.Logger
	// Download, if set, fetches the keys, and URL only names the issuer in the log.
	Download func() (*http.Response, error)
}

// Issuer has the keys of an issuer of tokens. It is a security.TokenChecker.
//
// One timer runs all fetches, one at a time: the periodic ones, the retries, and those that a token or an operator requests.
type Issuer struct {
	o      Options
	url    *url.URL
	client *http.Client
	keys   atomic.Pointer[keySet]
	// waiting counts the tokens that wait for a fetch.
	waiting atomic.Int32

	mu            sync.Mutex // never held during a fetch
	timer         env.Timer
	running       *fetch    // nil between fetches
	next          *fetch    // has not begun
	requested     bool      // a caller waits for next
	lastRequested time.Time // when the last requested fetch began
	failures      int
	absent        map[keyHash]time.Time // when a fetch last showed that the issuer lacks a key
	closed        bool
}

// keySet is the immutable outcome of the fetches so far.
type keySet struct {
	keys    []jose.JSONWebKey
	fetched time.Time // when the issuer returned them
	err     error     // of the last fetch
	// The latest outage began after outageAfter, and lasted at least until failedAt.
	outageAfter, failedAt time.Time
}

// fetch is one attempt to read the keys. err is valid once done is closed.
type fetch struct {
	done chan struct{}
	err  error
}

func newFetch() *fetch { return &fetch{done: make(chan struct{})} }

const (
	fetchTime = 5 * time.Second // half of what a client has for its login
	maxKeys   = 1 << 20         // bytes
	// requestPause is the minimum time between two requested fetches, because unauthenticated clients can request them.
	requestPause = time.Second
)

var (
	errNoKeys = errors.New("the JWKS has no signing key")
	errClosed = errors.New("the node is stopping")
)

// Open fetches the keys for the first time. If the issuer can't be reached, that is logged and tried again: a broker must be able to start
// without it.
func Open(o Options) (*Issuer, error) {
	u, err := url.Parse(o.URL)
	if err != nil {
		return nil, err
	}
	if u.Scheme != "http" && u.Scheme != "https" && u.Scheme != "file" {
		return nil, errors.New("it must begin with https://, http:// or file://")
	}
	dial := func(_ context.Context, network, address string) (net.Conn, error) {
		return o.Env.Net.Dial(network, address, fetchTime)
	}
	i := &Issuer{o: o, url: u, client: &http.Client{
		Timeout: fetchTime, Transport: &http.Transport{Proxy: http.ProxyFromEnvironment, DialContext: dial, TLSClientConfig: o.TLS, DisableKeepAlives: true},
	}}
	i.keys.Store(&keySet{})
	i.next = newFetch()
	i.absent = map[keyHash]time.Time{}
	i.mu.Lock()
	i.timer = o.Env.Clock.AfterFunc(time.Hour, i.fetch)
	i.mu.Unlock()
	i.fetch()
	return i, nil
}

// Close ends the fetches, and waits for a running one.
func (i *Issuer) Close() {
	i.mu.Lock()
	if !i.closed {
		i.closed = true
		i.timer.Stop()
		i.next.err = errClosed
		close(i.next.done)
	}
	running := i.running
	i.mu.Unlock()
	if running != nil {
		<-running.done
	}
}

// Status describes an issuer's keys.
type Status struct {
	URL     string    // without a password
	Err     error     // of the last fetch
	Keys    int       // that are usable now
	Fetched time.Time // when the issuer last returned its keys; zero if it never has
}

// Status never waits for the issuer.
func (i *Issuer) Status() Status {
	set := i.keys.Load()
	s := Status{URL: i.url.Redacted(), Err: set.err, Fetched: set.fetched}
	if i.checkAge(set) == nil {
		s.Keys = len(set.keys)
	}
	return s
}

// checkAge returns an error once fetches have failed for so long that a withdrawal could have been missed for more than MaxAge.
func (i *Issuer) checkAge(set *keySet) error {
	if set.err == nil || len(set.keys) == 0 || i.o.MaxAge <= 0 || i.o.Env.Clock.Now().Sub(set.fetched) <= i.o.MaxAge {
		return nil
	}
	return i.unavailable(fmt.Errorf("its keys are older than %s: %w", i.o.MaxAge, set.err))
}

func (i *Issuer) unavailable(cause error) error {
	return fmt.Errorf("%w: issuer %s: %v", security.ErrProviderUnavailable, i.url.Redacted(), cause)
}

// Refresh returns the outcome of a fetch that began after the call.
func (i *Issuer) Refresh(ctx context.Context) error {
	_, next := i.request()
	select {
	case <-next.done:
		return next.err
	case <-ctx.Done():
		return ctx.Err()
	}
}

// request schedules the next fetch as early as requestPause allows. It also returns the running one, which may be nil.
func (i *Issuer) request() (running, next *fetch) {
	i.mu.Lock()
	defer i.mu.Unlock()
	if !i.requested && i.running == nil && !i.closed {
		i.timer.Reset(i.remainingPause())
	}
	i.requested = true
	return i.running, i.next
}

func (i *Issuer) remainingPause() time.Duration {
	return min(max(i.lastRequested.Add(requestPause).Sub(i.o.Env.Clock.Now()), 0), requestPause)
}

// fetch replaces the keys, if it can, and sets the timer for the next time.
func (i *Issuer) fetch() {
	if !i.beginFetch() {
		return
	}
	keys, err := i.read()
	i.mu.Lock()
	defer i.mu.Unlock()
	set := *i.keys.Load()
	now := i.o.Env.Clock.Now()
	if err != nil {
		if !set.inOutage(now) {
			set.outageAfter = set.fetched
		}
		set.failedAt = now
	}
	set.err = err
	if err == nil || errors.Is(err, errNoKeys) { // an issuer may withdraw its only key
		set.keys = keys
		set.fetched = now
	}
	i.keys.Store(&set)
	wait := i.o.Refresh
	if err != nil {
		wait = backoff.Delay(i.o.RetryMin, i.o.RetryMax, i.failures)
		if i.failures++; i.failures == 1 {
			i.o.Logger.Error("cannot fetch the JWKS, retrying", "url", i.url.Redacted(), "error", err)
		}
	} else if i.failures > 0 {
		i.o.Logger.Info("JWKS fetch recovered", "url", i.url.Redacted())
		i.failures = 0
	}
	wait = max(wait, time.Millisecond)
	if i.requested {
		wait = min(wait, i.remainingPause())
	}
	if !i.closed {
		i.timer.Reset(wait)
	}
	i.running.err = err
	close(i.running.done)
	i.running = nil
}

func (i *Issuer) beginFetch() bool {
	i.mu.Lock()
	defer i.mu.Unlock()
	if i.closed || i.running != nil {
		return false
	}
	if i.requested {
		i.lastRequested = i.o.Env.Clock.Now()
	}
	i.running = i.next
	i.next = newFetch()
	i.requested = false
	return true
}

func (i *Issuer) read() ([]jose.JSONWebKey, error) {
	var data []byte
	var err error
	if i.url.Scheme == "file" {
		data, err = textfile.Read(i.o.Env.FS.ReadFile, i.url.Path)
	} else {
		data, err = i.download()
	}
	if err != nil {
		return nil, err
	}
	var set struct{ Keys []json.RawMessage }
	if err := json.Unmarshal(data, &set); err != nil {
		return nil, fmt.Errorf("invalid JWKS: %w", err)
	}
	if set.Keys == nil { // such as a proxy's error message, which must not withdraw the keys
		return nil, errors.New(`invalid JWKS: it has no list "keys"`)
	}
	var keys []jose.JSONWebKey
	for _, text := range set.Keys {
		var k jose.JSONWebKey // those of unknown types are left out
		if k.UnmarshalJSON(text) == nil && k.IsPublic() && k.Use != "enc" {
			keys = append(keys, k)
		}
	}
	if len(keys) == 0 {
		return nil, errNoKeys
	}
	return keys, nil
}

func (i *Issuer) download() ([]byte, error) {
	get := i.o.Download
	if get == nil {
		get = func() (*http.Response, error) { return i.client.Get(i.url.String()) }
	}
	answer, err := get()
	if err != nil {
		return nil, err
	}
	defer answer.Body.Close()
	if answer.StatusCode != http.StatusOK {
		return nil, fmt.Errorf("the issuer returned %s", answer.Status)
	}
	return io.ReadAll(io.LimitReader(answer.Body, maxKeys))
}
