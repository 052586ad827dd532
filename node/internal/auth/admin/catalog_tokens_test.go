package admin

import (
	"context"
	"errors"
	"net"
	"net/http"
	"net/http/httptest"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/streambus/streambus/broker"
	"github.com/streambus/streambus/controller"
	"github.com/streambus/streambus/internal/config"
	"github.com/streambus/streambus/security"
	"github.com/streambus/streambus/security/audit"
)

// changeablePassword accepts every login, until it is changed.
type changeablePassword struct{ changed atomic.Bool }

func (p *changeablePassword) Step(time.Time, []byte) ([]byte, *security.Login, error) {
	return nil, &security.Login{Principal: security.User("bob"), Credential: p}, nil
}

func (p *changeablePassword) Check(time.Time) error {
	if p.changed.Load() {
		return security.ErrCredentialRevoked
	}
	return nil
}

func TestCatalogTokenOfAPlainUserEndsWithThePassword(t *testing.T) {
	t.Parallel()
	password := &changeablePassword{}
	newNode := func(o SessionOptions) *Authenticator {
		o.Now = time.Now
		plain := broker.LoginMechanism{Name: security.PlainMechanism, Begin: func() security.Mechanism { return password }}
		return New(Options{
			Sources: Sources{Own: &broker.ListenerOptions{Login: []broker.LoginMechanism{plain}}}, Sessions: NewSessions(o), Now: time.Now, Audit: func(audit.Event) {},
			Signer: &CatalogSigner{},
		})
	}
	issuer := newNode(SessionOptions{NodeID: 1})
	server := httptest.NewServer(issuer.o.Sessions)
	defer server.Close()
	other := newNode(SessionOptions{NodeID: 2, DialNode: func(int32) (net.Conn, error) { return net.Dial("tcp", server.Listener.Addr().String()) }})
	defer other.o.Sessions.Close()

	r := httptest.NewRequest(http.MethodGet, "/", nil)
	issue := issuer.CatalogTokenIssuer(time.Hour)
	if _, _, err := issue(r, "bob", "secret"); err == nil {
		t.Error("a remote client got a token without TLS")
	}
	r.RemoteAddr = "127.0.0.1:1"
	token, _, err := issue(r, "bob", "secret")
	if err != nil {
		t.Fatal(err)
	}
	for range maxSessions { // the console's sessions have their own limit
		if _, err := issuer.LogIn(r, "bob", "secret"); err != nil {
			t.Fatal(err)
		}
	}
	for _, valid := range []bool{true, false} {
		for _, a := range []*Authenticator{issuer, other} {
			if user, err := a.CatalogUser(r, token); (err == nil && user.Principal == security.User("bob")) != valid {
				t.Errorf("node %d: %v, %v, want valid=%t", a.o.Sessions.o.NodeID, user.Principal, err, valid)
			}
		}
		password.changed.Store(true)
	}
}

// fixedPassword is a credential with a fingerprint.
type fixedPassword string

func (fixedPassword) Check(time.Time) error { return nil }

func (p fixedPassword) Fingerprint() config.Secret { return config.NewSecret(string(p)) }

func TestCatalogTokenSignature(t *testing.T) {
	t.Parallel()
	now := time.Unix(1700000000, 0)
	machine := controller.NewMachine(controller.NewImage(), controller.Defaults{})
	password := fixedPassword("secret") // of every user
	outage := errors.New("no quorum")
	var submitted, failed int
	signer := &CatalogSigner{
		Image: machine.Image,
		Submit: func(_ context.Context, c controller.Command) (any, error) {
			if submitted++; outage != nil {
				return nil, outage
			}
			return nil, machine.Replay(machine.Step(now, controller.Input{Command: c}).Records)
		},
		Failed: func(error) { failed++ },
	}
	verifier := &CatalogSigner{Image: machine.Image, Credential: func(broker.LoginMechanism, string) security.Credential { return password }}
	sources := &Sources{Own: &broker.ListenerOptions{Login: []broker.LoginMechanism{{Name: security.PlainMechanism}}}}
	sign := func(user string) string {
		return signer.sign("id", verifiedLogin{&security.Login{Principal: security.User(user), Credential: password}, security.PlainMechanism}, now, now.Add(time.Minute))
	}
	expect := func(step, token string, valid bool) {
		t.Helper()
		if login := verifier.verify(token, sources, now); (login != nil) != valid || valid && login.Principal != security.User("bob") {
			t.Errorf("%s: got %+v, want valid=%t", step, login, valid)
		}
	}

	token := sign("bob")
	expect("unpublished key", sign("bob"), false)
	outage = nil
	now = now.Add(publishBackoff)
	otherClaims := strings.Split(sign("admin"), ".")[1]
	expect("published key", token, true)
	expect("other claims", strings.Replace(token, strings.Split(token, ".")[1], otherClaims, 1), false)
	for i := range len(token) {
		expect("truncated", token[:i], false)
	}
	now = now.Add(time.Minute - publishBackoff)
	expect("expired", token, false)

	now = now.Add(keyRotationInterval - time.Minute)
	token = sign("bob")
	now = now.Add(time.Second)
	expect("new key", sign("bob"), true)
	expect("previous key", token, true)
	if submitted != 3 || failed != 1 {
		t.Errorf("%d commands and %d failures, want 3 and 1", submitted, failed)
	}

	sources.NoPasswords = true
	expect("passwords disabled", token, false)
	sources.NoPasswords = false
	password = "changed"
	expect("changed password", token, false)
}
