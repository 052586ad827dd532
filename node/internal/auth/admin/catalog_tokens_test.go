package admin

import (
	"net"
	"net/http"
	"net/http/httptest"
	"sync/atomic"
	"testing"
	"time"

	"github.com/streambus/streambus/broker"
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
