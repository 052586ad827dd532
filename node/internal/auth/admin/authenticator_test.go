package admin

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"net"
	"net/http"
	"net/http/httptest"
	"net/netip"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/streambus/streambus/broker"
	"github.com/streambus/streambus/internal/config"
	"github.com/streambus/streambus/internal/system/env"
	"github.com/streambus/streambus/internal/testing/testwait"
	"github.com/streambus/streambus/security"
	"github.com/streambus/streambus/security/audit"
)

// anyUser accepts every user with the password "secret".
func anyUser(now func() time.Time) *passwords {
	return newPasswords(&Sources{Own: &broker.ListenerOptions{Login: []broker.LoginMechanism{{Name: security.PlainMechanism, Begin: func() security.Mechanism {
		return &security.Plain{Password: func(string) (config.Secret, bool) { return config.NewSecret("secret"), true }}
	}}}}}, now)
}

func TestGuessingAcrossUsersIsThrottled(t *testing.T) {
	t.Parallel()
	p := anyUser(env.NewFakeClock(time.Now()).Now)
	var endDelay func()
	p.throttle.afterFunc = func(_ time.Duration, f func()) *time.Timer {
		endDelay = f
		return nil
	}
	expect := func(from netip.Addr, user string, timeout time.Duration, accepted bool) {
		t.Helper()
		ctx, cancel := context.WithTimeout(t.Context(), timeout)
		defer cancel()
		if _, err := p.verify(ctx, from, user, "secret"); (err == nil) != accepted {
			t.Fatalf("%s from %v: got %v, want accepted=%v", user, from, err, accepted)
		}
	}
	address := netip.MustParseAddr("2001:db8::1")
	elsewhere := netip.MustParseAddr("192.0.2.1")
	for p.throttle.queueOf(elsewhere) == p.throttle.queueOf(address) {
		elsewhere = elsewhere.Next()
	}
	expect(address, "alice", time.Minute, true)
	for i := range failureBurst + 1 {
		_, _ = p.verify(t.Context(), address, fmt.Sprint("user-", i), "wrong")
	}
	expect(address, "alice", time.Minute, true)
	expect(elsewhere, "bob", time.Minute, true)
	expect(address, "bob", 20*time.Millisecond, false) // although the password is cached
	expect(address.Next(), "bob", 20*time.Millisecond, false)
	endDelay()
	expect(address, "bob", time.Minute, true)
}

func TestLockoutIsPerUserAndAddress(t *testing.T) {
	t.Parallel()
	p := anyUser(time.Now)
	now := time.Now()
	address := netip.MustParseAddr("192.0.2.1")
	for range MaxFailures {
		_, _ = p.check(now, address, "bob", "wrong")
	}
	for i := range 2 * maxEntries {
		_, _ = p.check(now, address, fmt.Sprint("made-up-", i), "wrong")
	}
	if len(p.failures) > maxEntries {
		t.Errorf("%d counters", len(p.failures))
	}
	for _, c := range []struct {
		user     string
		from     netip.Addr
		after    time.Duration
		accepted bool
	}{{"alice", address, 0, true}, {"bob", address.Next(), 0, true}, {"bob", address, 0, false}, {"bob", address, lockoutTime, true}} {
		if _, err := p.check(now.Add(c.after), c.from, c.user, "secret"); (err == nil) != c.accepted {
			t.Errorf("%+v: %v", c, err)
		}
	}
}

type revocable struct{ err error }

func (r *revocable) Check(time.Time) error { return r.err }

func TestSessionsEndOnAllNodes(t *testing.T) {
	t.Parallel()
	clock := env.NewFakeClock(time.Now())
	owner := NewSessions(SessionOptions{NodeID: 1, Now: clock.Now})
	server := httptest.NewServer(owner)
	defer server.Close()
	other := NewSessions(SessionOptions{NodeID: 2, Now: clock.Now, DialNode: func(int32) (net.Conn, error) { return net.Dial("tcp", server.Listener.Addr().String()) }})
	defer other.Close()
	password := &revocable{}
	logIn := func() *http.Request {
		clock.Advance(time.Second)
		r := httptest.NewRequest(http.MethodGet, "/", nil)
		r.AddCookie(owner.begin(r, verifiedLogin{&security.Login{Principal: security.User("bob"), Credential: password}, "SCRAM-SHA-512"}))
		return r
	}
	for how, end := range map[string]func(*http.Request){
		"logout":                 func(r *http.Request) { _ = owner.End(r) },
		"logout at another node": func(r *http.Request) { _ = other.End(r) },
		"expiry":                 func(*http.Request) { clock.Advance(sessionLifetime) },
		"user removed and restored": func(*http.Request) {
			password.err = errors.New("removed")
			owner.Prune()
			password.err = nil
		},
		"too many logins": func(*http.Request) {
			for range maxSessions {
				logIn()
			}
		},
	} {
		for _, at := range []*Sessions{owner, other} {
			r := logIn()
			running, ok := at.find(r)
			if !ok || running.login.Principal != security.User("bob") {
				t.Fatalf("node %d does not know a new session", at.o.NodeID)
			}
			end(r)
			if _, ok := at.find(r); ok || running.login.Check(clock.Now()) == nil {
				t.Errorf("%s: the session is still valid at node %d", how, at.o.NodeID)
			}
		}
	}
	r := logIn()
	server.Close()
	if _, ok := other.find(r); ok || other.End(r) == nil {
		t.Error("a session is accepted, or reported as ended, although its node is unreachable")
	}
}

// external is a renewable credential.
type external struct {
	revocable
	down atomic.Bool
}

func (e *external) Renew(time.Time) (*security.Login, error) {
	if e.down.Load() {
		return nil, security.ErrProviderUnavailable
	}
	return &security.Login{Principal: security.User("bob")}, nil
}

func TestSessionOutlastsAnOutageOnAllNodes(t *testing.T) {
	t.Parallel()
	owner := NewSessions(SessionOptions{NodeID: 1, Now: time.Now})
	server := httptest.NewServer(owner)
	defer server.Close()
	other := NewSessions(SessionOptions{NodeID: 2, Now: time.Now, DialNode: func(int32) (net.Conn, error) { return net.Dial("tcp", server.Listener.Addr().String()) }})
	defer other.Close()
	password := &external{}
	r := httptest.NewRequest(http.MethodGet, "/", nil)
	r.AddCookie(owner.begin(r, verifiedLogin{&security.Login{Principal: security.User("bob"), Credential: password}, ldapMechanism}))
	for _, want := range []error{security.ErrProviderUnavailable, nil} {
		password.down.Store(want != nil)
		for _, at := range []*Sessions{owner, other} {
			if _, err := at.lookUp(r); !errors.Is(err, want) {
				t.Errorf("node %d: got %v, want %v", at.o.NodeID, err, want)
			}
		}
	}
}

// hanging is a renewable credential whose provider does not respond.
type hanging struct {
	revocable
	ctx context.Context
}

func (h *hanging) Renew(time.Time) (*security.Login, error) {
	<-h.ctx.Done()
	return nil, security.ErrProviderUnavailable
}

func TestHangingProviderIsReportedBeforeAnotherNodeGivesUp(t *testing.T) {
	t.Parallel()
	testwait.Bubble(t, func(t *testing.T) {
		ctx, cancel := context.WithTimeout(t.Context(), time.Hour)
		defer cancel()
		owner := NewSessions(SessionOptions{NodeID: 1, Now: time.Now})
		owner.add("id", verifiedLogin{&security.Login{Credential: &hanging{ctx: ctx}}, ldapMechanism}, sessionLifetime, maxSessions)
		began := time.Now()
		response := httptest.NewRecorder()
		owner.ServeHTTP(response, httptest.NewRequest(http.MethodGet, "/sessions/id", nil))
		if waited := time.Since(began); response.Code != http.StatusServiceUnavailable || waited >= nodeTimeout { // virtual time
			t.Errorf("status %d after %v", response.Code, waited)
		}
	})
}

func TestFailedLoginsAreLoggedAtALimitedRate(t *testing.T) {
	t.Parallel()
	var logged strings.Builder
	clock := env.NewFakeClock(time.Now())
	a := &Authenticator{
		o:       Options{Listener: "rest", Now: clock.Now, Audit: func(audit.Event) {}, Logger: slog.New(slog.NewTextHandler(&logged, nil))},
		audited: map[security.Client]time.Time{},
	}
	for _, pause := range []time.Duration{0, 0, failureLogInterval} {
		clock.Advance(pause)
		_ = a.report(httptest.NewRequest(http.MethodGet, "/topics", nil), nil, &security.LoginError{User: "al\nice", Reason: wrongPassword, ForClient: wrongPassword})
	}
	if n := strings.Count(logged.String(), `listener=REST user="al\nice" reason="wrong user or password"`); n != 2 {
		t.Errorf("logged:\n%s", &logged)
	}
}
