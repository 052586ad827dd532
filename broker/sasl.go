package broker

// SASL authentication. The reader goroutine moves a connection of a SASL listener through these states:
//
//  1. Unauthenticated. Only ApiVersions, SaslHandshake and SaslAuthenticate are served, and only in small frames. Any
//     other request closes the connection.
//  2. Authenticating. SaslHandshake has selected a mechanism. The client's tokens arrive in SaslAuthenticate requests
//     or, after SaslHandshake version 0, as raw frames.
//  3. Authenticated. If the session has an expiry time, the client can re-authenticate (KIP-368). Other requests are
//     served under the old session meanwhile. After expiry, only re-authentication is allowed.
//
// conn.authCheckAfter is the time after which dispatch passes each request through checkAuthenticated. It lies in the
// past before authentication, and is the session's expiry time afterwards. So the normal case costs one comparison per
// request, with or without SASL.
//
// An authentication failure is reported after connection.failed.authentication.delay.ms, and then the connection is
// closed.

import (
	"encoding/binary"
	"errors"
	"fmt"
	"math"
	"slices"
	"time"

	"github.com/streambus/streambus/internal/system/env"
	"github.com/streambus/streambus/internal/system/monotime"
	"github.com/streambus/streambus/kafkaproto"
	"github.com/streambus/streambus/security"
)

// LoginMechanism is a SASL mechanism that a listener offers.
type LoginMechanism struct {
	Name string // for example SCRAM-SHA-256
	// Begin returns the server side of one SASL exchange. Its Step method may block for a few seconds.
	Begin func() security.Mechanism
	// MaxSession is the maximum session lifetime (connections.max.reauth.ms). If it is 0, a session lasts as long as
	// its credential.
	MaxSession time.Duration
}

// saslState is the SASL state of a connection. Only the reader uses it.
type saslState struct {
	required   bool // the client has yet to authenticate
	exchange   *saslExchange
	rawFrames  bool            // tokens arrive as raw frames, without a request header
	mechanism  *LoginMechanism // of the last successful authentication; nil if there was none
	lastReauth time.Time       // when the last re-authentication began
	failed     error           // if set, the connection is closed after the current response
}

// saslExchange is an authentication in progress.
type saslExchange struct {
	mechanism *LoginMechanism
	security.Mechanism
	started bool // the client has sent a token
}

// noAuthCheck is the value of conn.authCheckAfter for a connection that needs no authentication, or whose session never
// expires.
const noAuthCheck = math.MaxInt64

// maxSessionLifetime keeps a session's expiry time representable in nanoseconds, in the broker and in clients.
const maxSessionLifetime = 100 * 365 * 24 * time.Hour

// minReauthInterval is the minimum time between two re-authentications, as in Kafka.
const minReauthInterval = time.Second

// expiresSoon reports whether a login is exempt from minReauthInterval. A client that cannot renew its token, because the issuer is
// down, gets ever shorter sessions and re-authenticates before the end of each. ILLEGAL_SASL_STATE would end a Java application.
func expiresSoon(l *security.Login, now time.Time) bool {
	return !l.Expires.IsZero() && l.Expires.Sub(now) < 2*minReauthInterval
}

// requireSASL puts a new connection into the unauthenticated state.
func (c *conn) requireSASL() {
	c.sasl.required = true
	c.authCheckAfter = math.MinInt64
	c.in.bytesLimit = int32(min(c.s.config.Int64("sasl.server.max.receive.size"), int64(c.s.limits.frameBytes)))
}

// checkAuthenticated examines a frame from a client that has not authenticated, or whose session has expired. pass
// reports whether the frame may be dispatched. If not, the frame has been consumed, and keepOpen reports whether the
// connection stays open.
func (c *conn) checkAuthenticated(f *frame) (pass, keepOpen bool) {
	if c.sasl.rawFrames {
		return false, c.handleRawToken(f)
	}
	key := int16(-1)
	if len(f.buf) >= minHeaderBytes {
		key = int16(binary.BigEndian.Uint16(f.buf))
	}
	switch {
	case key == keySASLHandshake, key == keySASLAuthenticate && c.sasl.exchange != nil, c.sasl.required && key == keyAPIVersions:
		return true, true
	}
	f.release()
	if !c.sasl.required {
		c.reject(errSessionExpired)
		return false, false
	}
	what := "an invalid request"
	if entry := c.s.api(key); entry != nil {
		what = entry.name
	}
	c.reject(unauthenticatedError{fmt.Errorf("the client sent %s before SASL authentication: its security.protocol must be SASL_PLAINTEXT or SASL_SSL", what)})
	return false, false
}

var errNestedHandshake = errors.New("unexpected SASL handshake during authentication")

// errGroupsChanged makes a gateway's client reconnect, because its forwarded connections carry the previous groups.
var errGroupsChanged = errors.New("the client's groups changed at re-authentication")

var errSessionExpired = errors.New("SASL session expired without re-authentication")

// beginSASL starts an exchange with the mechanism that a SaslHandshake request names.
func (c *conn) beginSASL(name string, now time.Time) error {
	offered := c.options.Login
	i := slices.IndexFunc(offered, func(m LoginMechanism) bool { return m.Name == name })
	var m *LoginMechanism
	switch node := c.s.nodeCredential.mechanism; {
	case node != nil && node.Name == name && !c.options.ClientsOnly:
		m = node
	case i >= 0:
		m = &offered[i]
	case len(offered) == 0:
		return kafkaproto.ErrIllegalSaslState
	}
	if c.sasl.exchange != nil {
		c.sasl.failed = unauthenticatedError{errNestedHandshake}
		return kafkaproto.ErrIllegalSaslState
	}
	if c.sasl.mechanism != nil {
		if c.authCheckAfter == noAuthCheck || now.Sub(c.sasl.lastReauth) < minReauthInterval && !expiresSoon(c.credentials.sasl.Load(), now) {
			return kafkaproto.ErrIllegalSaslState
		}
		c.sasl.lastReauth = now
	}
	if m == nil {
		return kafkaproto.ErrUnsupportedSaslMechanism.With("SASL mechanism %.50q is not enabled on this listener", name)
	}
	c.sasl.exchange = &saslExchange{mechanism: m, Mechanism: m.Begin()}
	return nil
}

// stepSASL processes the client's next token, and returns the server's. lifetime is the session lifetime if
// authentication has completed. It is 0 if the exchange continues, or if the session never expires.
func (c *conn) stepSASL(message []byte) (token []byte, lifetime time.Duration, err error) {
	exchange := c.sasl.exchange
	exchange.started = true
	if last := c.sasl.mechanism; last != nil && last.Name != exchange.mechanism.Name {
		return nil, 0, authenticationError("SASL mechanism '%s' requested by client is not supported for re-authentication of mechanism '%s'", exchange.mechanism.Name, last.Name)
	}
	now := c.s.env.Clock.Now()
	token, done, err := exchange.Step(now, message)
	if err != nil || done == nil {
		return token, 0, err
	}
	if old := *c.principal; c.sasl.mechanism != nil && old != done.Principal {
		return nil, 0, authenticationError("Cannot change principals during re-authentication from %s.%s: %s.%s", old.Type, old.Name, done.Principal.Type, done.Principal.Name)
	}
	return token, c.completeSASL(exchange.mechanism, done), nil
}

// authenticationError returns an error whose text is sent to the client.
func authenticationError(format string, args ...any) error {
	text := fmt.Sprintf(format, args...)
	return &security.LoginError{Reason: text, ForClient: text}
}

// completeSASL installs the authenticated principal, and returns the session lifetime, or 0 if the session never
// expires.
func (c *conn) completeSASL(mechanism *LoginMechanism, l *security.Login) (lifetime time.Duration) {
	now := c.s.env.Clock.Now()
	c.credentials.sasl.Store(l)
	c.sasl = saslState{mechanism: mechanism, lastReauth: c.sasl.lastReauth}
	if c.gateway != nil && c.groups != l.Groups {
		c.sasl.failed = errGroupsChanged
	}
	c.principal = &l.Principal
	c.groups = l.Groups
	c.authCheckAfter = noAuthCheck
	if mechanism.MaxSession > 0 || !l.Expires.IsZero() {
		lifetime = mechanism.MaxSession
		if left := max(l.Expires.Sub(now), 0); !l.Expires.IsZero() && (lifetime <= 0 || left < lifetime) {
			lifetime = left
		}
		lifetime = min(lifetime, maxSessionLifetime)
		c.authCheckAfter = monotime.Of(now).Add(lifetime)
	}
	c.authDeadline.Store(0)
	c.in.bytesLimit = c.s.limits.frameBytes
	c.noteSASL(mechanism.Name, nil)
	return lifetime
}

// failSASL records a failed authentication, and arranges for the connection to be closed after the caller's response.
// It first sleeps, to slow down password guessing. It returns the error message for the client.
func (c *conn) failSASL(err error) (text string) {
	name := ""
	if c.sasl.exchange != nil {
		name = c.sasl.exchange.mechanism.Name
	}
	c.noteSASL(name, err)
	c.traceLogin(name, err)
	text = security.LoginErrorText(err, name, c.sasl.mechanism != nil)
	c.sasl.exchange = nil
	c.sasl.failed = unauthenticatedError{fmt.Errorf("SASL authentication failed: %w", err)}
	env.Sleep(c.s.ctx, c.s.env.Clock, c.s.config.Duration("connection.failed.authentication.delay.ms"))
	return text
}

// noteSASL reports the outcome of an authentication to metrics and to the audit log.
func (c *conn) noteSASL(mechanism string, err error) {
	switch events := &c.s.events; {
	case events.LoginUnavailable != nil && errors.Is(err, security.ErrProviderUnavailable):
		events.LoginUnavailable(c.listener, mechanism)
	case events.Login != nil:
		events.Login(c.listener, mechanism, err == nil)
	}
	c.noteAuthentication(mechanism, err)
}

// handleRawToken processes a SASL token that arrived without a request header. The server's token has no header either,
// and a failure is signalled only by closing the connection.
func (c *conn) handleRawToken(f *frame) (keepOpen bool) {
	r := &request{conn: c, api: &rawTokenAPI, principal: c.principal, ctx: c.ctx, received: c.s.env.Clock.Now(), bytesIn: len(f.buf)}
	r.frame.Store(f)
	c.awaitWriter()
	c.enqueue(r)
	token, _, err := c.stepSASL(f.buf)
	if err != nil {
		c.failSASL(err)
	}
	if c.sasl.failed != nil {
		r.closeInsteadOfReply(c.sasl.failed)
		return false
	}
	if token == nil && c.sasl.exchange == nil { // GSSAPI: the client would mistake an empty frame for its next response
		r.noReply()
		return true
	}
	r.replyChunks([]kafkaproto.Chunk{{Bytes: append(binary.BigEndian.AppendUint32(nil, uint32(len(token))), token...)}}, 4+len(token), nil)
	return true
}

// rawTokenAPI is the placeholder API for raw SASL tokens.
var rawTokenAPI = api{key: -1, name: "SASL token"}
