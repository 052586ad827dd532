package jwks

import (
	"crypto/ecdsa"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"log/slog"
	"net/http"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/go-jose/go-jose/v4"

	"github.com/streambus/streambus/internal/system/env"
	"github.com/streambus/streambus/internal/testing/testwait"
	"github.com/streambus/streambus/security"
)

const (
	testRefresh = 30 * time.Second
	testMaxAge  = 5 * time.Minute
)

// rotating is an Issuer and its provider, in virtual time.
type rotating struct {
	*Issuer
	t        *testing.T
	response atomic.Pointer[string] // nil: the provider is down
	latency  atomic.Int64
	fetches  atomic.Int32
	signers  map[string]*ecdsa.PrivateKey
}

// inRotation runs a test with a provider that has published the keys.
func inRotation(t *testing.T, published []string, test func(*testing.T, *rotating)) {
	testwait.Bubble(t, func(t *testing.T) {
		r := &rotating{t: t, signers: map[string]*ecdsa.PrivateKey{"old": newKey(t), "current": newKey(t), "next": newKey(t)}}
		if published != nil {
			r.publish(published...)
		}
		var err error
		r.Issuer, err = Open(Options{
			URL: "https://user:secret@127.0.0.1/keys", Claims: strict, Refresh: testRefresh, MaxAge: testMaxAge, RetryMin: time.Second, RetryMax: 10 * time.Second,
			Env: env.System(), Logger: slog.New(slog.DiscardHandler), Download: r.download,
		})
		if err != nil {
			t.Fatal(err)
		}
		defer r.Close()
		test(t, r)
	})
}

func (r *rotating) download() (*http.Response, error) {
	r.fetches.Add(1)
	body := r.response.Load()
	time.Sleep(time.Duration(r.latency.Load()))
	if body == nil {
		return nil, errors.New("connection refused")
	}
	return &http.Response{StatusCode: http.StatusOK, Body: io.NopCloser(strings.NewReader(*body))}, nil
}

func (r *rotating) publish(ids ...string) {
	set := jose.JSONWebKeySet{Keys: []jose.JSONWebKey{}}
	for _, id := range ids {
		set.Keys = append(set.Keys, jose.JSONWebKey{Key: r.signers[id].Public(), KeyID: id})
	}
	body, err := json.Marshal(set)
	if err != nil {
		r.t.Error(err)
	}
	r.response.Store(new(string(body)))
}

// logIn sends a token of a key, which is the old one if the id is made up.
func (r *rotating) logIn(id string) (*security.Login, error) {
	key := r.signers[id]
	if key == nil {
		key = r.signers["old"]
	}
	return r.Authenticate(start, sign(r.t, jose.ES256, id, key, good()))
}

func outcomeOf(err error) string {
	switch {
	case err == nil:
		return "accepted"
	case errors.Is(err, security.ErrProviderUnavailable):
		return "undecided"
	}
	return "rejected"
}

func (r *rotating) expect(id, want string) *security.Login {
	r.t.Helper()
	login, err := r.logIn(id)
	if outcomeOf(err) != want {
		r.t.Errorf("a token of key %s: %v, want it %s", id, err, want)
	}
	return login
}

func (r *rotating) expectConnection(login *security.Login, want string) {
	r.t.Helper()
	if err := login.Check(start); outcomeOf(err) != want {
		r.t.Errorf("an open connection: %v, want it %s", err, want)
	}
}

func TestStaleTokenDoesNotDelayANewKey(t *testing.T) {
	inRotation(t, []string{"current"}, func(t *testing.T, r *rotating) {
		for range 100 {
			r.expect("old", "rejected")
		}
		if r.fetches.Load() != 2 {
			t.Errorf("%d fetches, want the first and one for the stale token", r.fetches.Load())
		}
		r.publish("current", "next")
		r.expect("next", "accepted")

		r.publish("old")
		time.Sleep(absentKeyPause)
		r.expect("old", "accepted")
	})
}

func TestKeyPublishedDuringAFetchIsAccepted(t *testing.T) {
	inRotation(t, []string{"current"}, func(_ *testing.T, r *rotating) {
		r.latency.Store(int64(time.Second))
		var stale sync.WaitGroup
		stale.Go(func() { r.expect("old", "rejected") })
		time.Sleep(time.Second / 2)
		r.publish("next")
		r.expect("next", "accepted")
		stale.Wait()
	})
}

func TestForgedKeyIDsShareFetches(t *testing.T) {
	inRotation(t, []string{"current"}, func(t *testing.T, r *rotating) {
		began := time.Now()
		var clients sync.WaitGroup
		for client := range 20 {
			clients.Go(func() {
				for attempt := range 5 {
					r.expect(fmt.Sprint(client, "-", attempt), "rejected")
				}
			})
		}
		time.Sleep(requestPause * 3 / 2)
		r.publish("next")
		r.expect("next", "accepted")
		clients.Wait()
		if limit := 2 + int32(time.Since(began)/requestPause); r.fetches.Load() > limit {
			t.Errorf("%d fetches, want at most %d", r.fetches.Load(), limit)
		}
	})
}

func TestTokensThatWaitForKeysAreLimited(t *testing.T) {
	inRotation(t, []string{"current"}, func(t *testing.T, r *rotating) {
		r.latency.Store(int64(time.Minute))
		forged := sign(t, jose.ES256, "unknown", r.signers["old"], good())
		var undecided atomic.Int32
		var clients sync.WaitGroup
		for range maxWaiting + 10 {
			clients.Go(func() {
				if _, err := r.Authenticate(start, forged); outcomeOf(err) == "undecided" {
					undecided.Add(1)
				}
			})
		}
		synctest.Wait()
		if undecided.Load() != 10 {
			t.Errorf("%d tokens did not wait, want the 10 above the limit", undecided.Load())
		}
		r.expect("current", "accepted")
		clients.Wait()
	})
}

func TestWithdrawnKeyStopsWorking(t *testing.T) {
	for name, withdraw := range map[string]func(*rotating){
		"by the periodic refresh": func(r *rotating) {
			r.publish("next")
			time.Sleep(testRefresh + time.Millisecond)
		},
		"by a forced refresh, right after another": func(r *rotating) {
			first := r.Refresh(r.t.Context())
			r.publish("next")
			if err := errors.Join(first, r.Refresh(r.t.Context())); err != nil {
				r.t.Error(err)
			}
		},
		"as the only key": func(r *rotating) {
			r.publish()
			time.Sleep(testRefresh + time.Millisecond)
		},
	} {
		t.Run(name, func(t *testing.T) {
			inRotation(t, []string{"current"}, func(t *testing.T, r *rotating) {
				login := r.expect("current", "accepted")
				withdraw(r)
				r.expectConnection(login, "rejected")
				if _, err := r.logIn("current"); err == nil {
					t.Error("a new token of the key is accepted")
				}
			})
		})
	}
}

func TestOutageLeavesUnknownKeysUndecided(t *testing.T) {
	inRotation(t, nil, func(t *testing.T, r *rotating) {
		r.expect("current", "undecided")
		r.publish("current")
		login := r.expect("current", "accepted")

		for _, response := range []*string{nil, new(`{"error":"maintenance"}`)} {
			r.response.Store(response)
			r.expect("next", "undecided")
			r.expect("current", "accepted")
			r.expectConnection(login, "accepted")
		}
		if _, err := r.Authenticate(start, sign(t, jose.ES256, "current", r.signers["old"], good())); outcomeOf(err) != "rejected" {
			t.Errorf("a forged token of a known key: %v", err)
		}
		if s := r.Status(); s.Err == nil || s.Keys != 1 || strings.Contains(s.URL, "secret") || r.Refresh(t.Context()) == nil {
			t.Errorf("during the outage: %+v", s)
		}

		time.Sleep(testMaxAge)
		r.expect("current", "undecided")
		r.expectConnection(login, "undecided")
		if s := r.Status(); s.Keys != 0 {
			t.Errorf("with keys that are too old: %+v", s)
		}
		r.publish("current")
		r.expect("current", "accepted")

		r.latency.Store(int64(2 * fetchTime))
		r.expect("next", "undecided")
	})
}

func TestTokenThatExpiresInAnOutageIsNotRejected(t *testing.T) {
	inRotation(t, []string{"current"}, func(t *testing.T, r *rotating) {
		expect := func(state string, expires time.Time, want string) {
			t.Helper()
			token := sign(t, jose.ES256, "current", r.signers["current"], good("exp", expires.Unix()))
			if _, _, err := r.Verify(time.Now(), token, &Claims{Subject: "sub"}); outcomeOf(err) != want {
				t.Errorf("%s: %v, want it %s", state, err, want)
			}
		}
		before := time.Now().Add(time.Second)
		time.Sleep(5 * time.Second)
		expect("without an outage", before, "rejected")

		r.response.Store(nil)
		during := time.Now().Add(2 * time.Second)
		time.Sleep(5 * time.Second)
		expect("before the periodic refresh has failed", during, "undecided")
		expect("expired before the outage", before, "rejected")
		r.publish("current")
		time.Sleep(renewalTime / 2)
		expect("soon after the outage", during, "undecided")
		time.Sleep(renewalTime)
		expect("long after the outage", during, "rejected")
	})
}
