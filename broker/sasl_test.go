package broker

import (
	"encoding/binary"
	"fmt"
	"io"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/streambus/streambus/internal/config"
	"github.com/streambus/streambus/internal/testing/bubble"
	"github.com/streambus/streambus/kafkaproto"
	"github.com/streambus/streambus/security"
)

// plainLogin returns a PLAIN mechanism that accepts users whose password is their name.
func plainLogin(maxSession time.Duration) LoginMechanism {
	return LoginMechanism{Name: "PLAIN", MaxSession: maxSession, Begin: func() security.Mechanism {
		return &security.Plain{Password: func(user string) (config.Secret, bool) { return config.NewSecret(user), user != "nobody" }}
	}}
}

// twoSteps is a mechanism with one challenge, and a credential that expires.
type twoSteps struct {
	expires    time.Time
	challenged bool
}

func (m *twoSteps) Step(_ time.Time, message []byte) ([]byte, *security.Login, error) {
	if !m.challenged {
		m.challenged = true
		return []byte("who?"), nil, nil
	}
	return []byte("hello"), &security.Login{Principal: security.User(string(message)), Expires: m.expires, ByToken: true}, nil
}

func withLogin(mechanisms ...LoginMechanism) brokerOption {
	return func(s *brokerSetup) {
		s.login = mechanisms
		s.settings = append(s.settings, "connection.failed.authentication.delay.ms=0")
	}
}

func (c *client) shake(version int16, mechanism string) *kmsg.SASLHandshakeResponse {
	c.t.Helper()
	req := kmsg.NewPtrSASLHandshakeRequest()
	req.Version, req.Mechanism = version, mechanism
	return roundTrip[*kmsg.SASLHandshakeResponse](c, req)
}

func (c *client) authenticate(message string) *kmsg.SASLAuthenticateResponse {
	c.t.Helper()
	req := kmsg.NewPtrSASLAuthenticateRequest()
	req.Version, req.SASLAuthBytes = 2, []byte(message)
	return roundTrip[*kmsg.SASLAuthenticateResponse](c, req)
}

// authenticatePlain authenticates with PLAIN, and returns the session lifetime in milliseconds.
func (c *client) authenticatePlain(user string) int64 {
	c.t.Helper()
	if resp := c.shake(1, "PLAIN"); resp.ErrorCode != 0 {
		c.t.Fatalf("%+v", resp)
	}
	resp := c.authenticate("\x00" + user + "\x00" + user)
	if resp.ErrorCode != 0 || resp.ErrorMessage == nil || *resp.ErrorMessage != "" || resp.SASLAuthBytes == nil {
		c.t.Fatalf("%+v", resp)
	}
	return resp.SessionLifetimeMillis
}

// whoami returns a table entry for key 3 that reports each request's principal.
func whoami() (api, chan string) {
	who := make(chan string, 10)
	return api{key: 3, name: "Metadata", maxVersion: 13, handle: func(_ *Server, r *request) {
		who <- r.principal.String()
		completeHeld(r)
	}}, who
}

func TestSASLIsRequiredBeforeOtherRequests(t *testing.T) {
	row, who := whoami()
	withAndWithoutTLS(t, func(t *testing.T, options ...brokerOption) {
		b := startServer(t, []api{row}, append(options, withLogin(plainLogin(0)))...)
		c := b.dial()
		for range 2 {
			if resp := roundTrip[*kmsg.ApiVersionsResponse](c, apiVersionsRequest(3)); resp.ErrorCode != 0 {
				t.Errorf("%+v", resp)
			}
		}
		if lifetime := c.authenticatePlain("alice"); lifetime != 0 {
			t.Errorf("the login ends after %d ms", lifetime)
		}
		roundTrip[*kmsg.MetadataResponse](c, metadataRequest())
		if got := <-who; got != "User:alice" {
			t.Error(got)
		}
		if resp := c.shake(1, "PLAIN"); resp.ErrorCode != 34 {
			t.Errorf("a second login: %+v", resp)
		}
		if resp := c.authenticate("x"); resp.ErrorCode != 34 {
			t.Errorf("a message without a login: %+v", resp)
		}
		for range 2 {
			early := b.dial()
			early.send(metadataRequest())
			early.mustBeClosed()
		}
		if lines := b.logged.lines(); len(lines) != 1 || !strings.Contains(lines[0], "sent Metadata before SASL authentication") {
			t.Errorf("logged %q", lines)
		}
	})
}

func TestSASLWithRawFrames(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		row, who := whoami()
		b := startServer(t, []api{row}, withLogin(plainLogin(0), LoginMechanism{Name: "TWO", Begin: func() security.Mechanism { return &twoSteps{} }}))
		send := func(c *client, message string) {
			c.sendRaw(append(binary.BigEndian.AppendUint32(nil, uint32(len(message))), message...))
		}
		c := b.dial()
		c.shake(0, "PLAIN")
		send(c, "\x00alice\x00alice")
		if got := c.bytes(4); string(got) != "\x00\x00\x00\x00" {
			t.Errorf("success is told by %q", got)
		}
		roundTrip[*kmsg.MetadataResponse](c, metadataRequest())
		if got := <-who; got != "User:alice" {
			t.Error(got)
		}
		c = b.dial()
		c.shake(0, "TWO")
		send(c, "?")
		if got := c.bytes(8); string(got) != "\x00\x00\x00\x04who?" {
			t.Errorf("%q", got)
		}
		send(c, "bob")
		if got := c.bytes(9); string(got) != "\x00\x00\x00\x05hello" {
			t.Errorf("%q", got)
		}
		roundTrip[*kmsg.MetadataResponse](c, metadataRequest())
		c = b.dial()
		c.shake(0, "PLAIN")
		send(c, "\x00alice\x00wrong")
		c.mustBeClosed()
	})
}

func TestFailedAuthenticationUsesKafkasMessageAndCloses(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		b := startServer(t, nil, withLogin(plainLogin(0)))
		c := b.dial()
		resp := c.shake(1, "SCRAM-SHA-256")
		if resp.ErrorCode != 33 || len(resp.SupportedMechanisms) != 1 || resp.SupportedMechanisms[0] != "PLAIN" {
			t.Errorf("%+v", resp)
		}
		c.mustBeClosed()
		c = b.dial()
		c.shake(1, "PLAIN")
		if resp := c.authenticate("\x00alice\x00wrong"); resp.ErrorCode != 58 || *resp.ErrorMessage != "Authentication failed: Invalid username or password" {
			t.Errorf("%+v", resp)
		}
		c.mustBeClosed()
		if resp := startServer(t, nil).dial().shake(1, "PLAIN"); resp.ErrorCode != 34 || len(resp.SupportedMechanisms) != 0 {
			t.Errorf("where nobody logs in: %+v", resp)
		}
	})
}

func TestUnverifiedClientIsMadeToRetry(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		var down atomic.Bool
		b := startServer(t, nil, withLogin(LoginMechanism{Name: "PLAIN", MaxSession: time.Hour, Begin: func() security.Mechanism {
			return &security.Plain{
				Password: func(user string) (config.Secret, bool) { return config.NewSecret(user), !down.Load() },
				Directory: func(time.Time, string, config.Secret) (*security.Login, error) {
					return nil, fmt.Errorf("%w: internal address", security.ErrProviderUnavailable)
				},
			}
		}}))
		authenticated, named, unnamed := b.dial(), b.dial(), b.dial()
		authenticated.authenticatePlain("alice")
		roundTrip[*kmsg.ApiVersionsResponse](named, apiVersionsRequest(3))
		down.Store(true)
		const token = "\x00alice\x00alice"
		for _, c := range []*client{authenticated, named} {
			if resp := c.shake(1, "PLAIN"); resp.ErrorCode != 0 {
				t.Fatalf("%+v", resp)
			}
			c.send(&kmsg.SASLAuthenticateRequest{Version: 2, SASLAuthBytes: []byte(token)})
			c.mustBeClosed()
		}
		unnamed.shake(1, "PLAIN")
		if resp := unnamed.authenticate(token); resp.ErrorCode != kafkaproto.ErrRequestTimedOut.Num || *resp.ErrorMessage != security.ErrProviderUnavailable.Error() {
			t.Errorf("%+v", resp)
		}
		unnamed.mustBeClosed()
	})
}

func TestFailedAuthenticationResponseIsDelayed(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		b := startServer(t, nil, withPromptResponses(), withLogin(plainLogin(0)), withConfig("connection.failed.authentication.delay.ms=500"))
		c := b.dial()
		c.shake(1, "PLAIN")
		req := kmsg.NewPtrSASLAuthenticateRequest()
		req.SASLAuthBytes = []byte("\x00nobody\x00nobody")
		sent := c.send(req)
		advance(499 * time.Millisecond)
		c.mustBeWaiting()
		advance(time.Millisecond)
		c.receive(sent, req)
		c.mustBeClosed()
	})
}

func TestFrameSizeIsLimitedBeforeAuthentication(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		b := startServer(t, nil, withLogin(plainLogin(0)), withConfig("sasl.server.max.receive.size=1000"))
		c := b.dial()
		c.sendRaw(binary.BigEndian.AppendUint32(nil, 1001))
		c.mustBeClosed() // no further byte is needed
		c = b.dial()
		c.authenticatePlain("alice")
		req := metadataRequest()
		req.Topics = []kmsg.MetadataRequestTopic{{Topic: kmsg.StringPtr(strings.Repeat("x", 2000))}}
		c.send(req)
		c.frame()
	})
}

func TestExpiringSessionCanReauthenticate(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		row, who := whoami()
		b := startServer(t, []api{row}, withPromptResponses(), withLogin(plainLogin(time.Minute),
			LoginMechanism{Name: "TWO", MaxSession: time.Minute, Begin: func() security.Mechanism { return &twoSteps{expires: time.Now().Add(5 * time.Second)} }}))
		c := b.dial()
		if lifetime := c.authenticatePlain("alice"); lifetime != 60_000 {
			t.Errorf("the login ends after %d ms", lifetime)
		}
		advance(59 * time.Second)
		if resp := c.shake(1, "PLAIN"); resp.ErrorCode != 0 {
			t.Errorf("%+v", resp)
		}
		roundTrip[*kmsg.MetadataResponse](c, metadataRequest()) // under the old session
		if got := <-who; got != "User:alice" {
			t.Error(got)
		}
		advance(2 * time.Second) // the old session has expired by now
		if resp := c.authenticate("\x00alice\x00alice"); resp.ErrorCode != 0 || resp.SessionLifetimeMillis != 60_000 {
			t.Errorf("%+v", resp)
		}
		advance(500 * time.Millisecond)
		roundTrip[*kmsg.MetadataResponse](c, metadataRequest())
		<-who
		advance(time.Minute)
		c.send(metadataRequest())
		c.mustBeClosed()

		two := b.dial()
		two.shake(1, "TWO")
		two.authenticate("?")
		if resp := two.authenticate("alice"); resp.SessionLifetimeMillis != 5000 {
			t.Errorf("the login outlives its credential: %+v", resp)
		}
		b.server.mu.Lock()
		defer b.server.mu.Unlock()
		for c := range b.server.conns {
			if m := c.sasl.mechanism; m != nil && m.Name == "TWO" && !c.credentials.byToken() { // the first connection may still be registered
				t.Error("the connection does not know that it logged in with a token")
			}
		}
	})
}

func TestReauthenticationKeepsMechanismAndUser(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		b := startServer(t, nil, withPromptResponses(), withLogin(plainLogin(time.Minute), LoginMechanism{Name: "TWO", Begin: func() security.Mechanism { return &twoSteps{} }}))
		c := b.dial()
		c.authenticatePlain("alice")
		c.shake(1, "TWO")
		if resp := c.authenticate("?"); resp.ErrorCode != 58 || *resp.ErrorMessage != "SASL mechanism 'TWO' requested by client is not supported for re-authentication of mechanism 'PLAIN'" {
			t.Errorf("%+v", resp)
		}
		c.mustBeClosed()
		c = b.dial()
		c.authenticatePlain("alice")
		c.shake(1, "PLAIN")
		if resp := c.authenticate("\x00bob\x00bob"); resp.ErrorCode != 58 || *resp.ErrorMessage != "Cannot change principals during re-authentication from User.alice: User.bob" {
			t.Errorf("%+v", resp)
		}
		c.mustBeClosed()
	})
}

func TestHandshakeDuringExchangeIsRejected(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		b := startServer(t, nil, withPromptResponses(), withLogin(plainLogin(time.Minute)))
		c := b.dial()
		if resp := c.shake(1, "PLAIN"); resp.ErrorCode != 0 {
			t.Errorf("%+v", resp)
		}
		if resp := c.shake(1, "PLAIN"); resp.ErrorCode != 34 {
			t.Errorf("%+v", resp)
		}
		c.mustBeClosed()
		c = b.dial()
		req := kmsg.NewPtrSASLAuthenticateRequest()
		req.SASLAuthBytes = []byte("\x00alice\x00alice")
		c.send(req) // without a SaslHandshake before
		c.mustBeClosed()
		c = b.dial()
		c.authenticatePlain("alice")
		c.shake(1, "PLAIN")
		c.authenticate("\x00alice\x00alice")
		if resp := c.shake(1, "PLAIN"); resp.ErrorCode != 34 {
			t.Errorf("twice in a second: %+v", resp)
		}
		roundTrip[*kmsg.ApiVersionsResponse](c, apiVersionsRequest(3))
	})
}

func TestExpiringTokenMayReauthenticateOften(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		expires := time.Now().Add(3 * time.Second)
		b := startServer(t, nil, withPromptResponses(), withLogin(LoginMechanism{Name: "TOKEN", Begin: func() security.Mechanism {
			return &twoSteps{challenged: true, expires: expires}
		}}))
		c := b.dial()
		for i, step := range []struct {
			after time.Duration
			code  int16
		}{{0, 0}, {0, 0}, {0, 34}, {2500 * time.Millisecond, 0}, {400 * time.Millisecond, 0}, {90 * time.Millisecond, 0}} {
			advance(step.after)
			if resp := c.shake(1, "TOKEN"); resp.ErrorCode != step.code {
				t.Fatalf("handshake %d: %+v", i, resp)
			}
			if step.code == 0 {
				c.authenticate("alice")
			}
		}
	})
}

func TestSessionWithDistantExpiry(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		b := startServer(t, nil, withLogin(LoginMechanism{Name: "TOKEN", Begin: func() security.Mechanism {
			return &twoSteps{challenged: true, expires: time.Unix(9999999999, 0)}
		}}))
		c := b.dial()
		c.shake(1, "TOKEN")
		if resp := c.authenticate("alice"); resp.SessionLifetimeMillis != maxSessionLifetime.Milliseconds() {
			t.Errorf("%+v", resp)
		}
		roundTrip[*kmsg.ApiVersionsResponse](c, apiVersionsRequest(3))
	})
}

func TestBrokersAuthenticateWithAnyListenerProtocol(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		row, who := whoami()
		node := &LoginMechanism{Name: "NODE", Begin: func() security.Mechanism { return &twoSteps{} }}
		for _, options := range [][]brokerOption{nil, {withLogin(plainLogin(0))}} {
			b := startServer(t, []api{row}, append(options, func(s *brokerSetup) { s.nodeLogin = node })...)
			c := b.dial()
			if resp := c.shake(1, "NODE"); resp.ErrorCode != 0 || len(resp.SupportedMechanisms) != len(options) {
				t.Errorf("%+v", resp)
			}
			c.authenticate("?")
			c.authenticate("7")
			roundTrip[*kmsg.MetadataResponse](c, metadataRequest())
			if got := <-who; got != "User:7" {
				t.Error(got)
			}
		}
	})
}

func TestAuthenticationTimesOut(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		b := startServer(t, nil, withPromptResponses(), withLogin(plainLogin(0)))
		slow, ready := b.dial(), b.dial()
		slow.shake(1, "PLAIN")
		ready.authenticatePlain("alice")
		advance(authTimeout + 2*sweepInterval)
		slow.mustBeClosed()
		roundTrip[*kmsg.ApiVersionsResponse](ready, apiVersionsRequest(3))
	})
}

func TestTheNameInACertificateIsMapped(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		names, err := security.ParsePrincipalMapping("RULE:^CN=(.*?),.*$/$1/U")
		must(t, err)
		row, who := whoami()
		b := startServer(t, []api{row}, withTLS("ssl.client.auth=required"), func(s *brokerSetup) { s.names = names })
		roundTrip[*kmsg.MetadataResponse](b.dial(), metadataRequest())
		if got := <-who; got != "User:SERVER" {
			t.Error(got)
		}
		names, err = security.ParsePrincipalMapping("RULE:^OU=(.*)$/$1/")
		must(t, err)
		b = startServer(t, nil, withTLS("ssl.client.auth=required"), func(s *brokerSetup) { s.names = names })
		b.dial().mustBeClosed()
		if lines := b.logged.lines(); len(lines) != 1 || !strings.Contains(lines[0], "no rule of ssl.principal.mapping.rules applies to CN=server,O=Example") {
			t.Errorf("logged %q", lines)
		}
	})
}

// bytes reads n raw bytes.
func (c *client) bytes(n int) []byte {
	c.t.Helper()
	c.setReadDeadline()
	b := make([]byte, n)
	_, err := io.ReadFull(c.in, b)
	must(c.t, err)
	return b
}
