package broker

// SASL authentication. A connection to a SASL listener passes through these states, owned by its reader goroutine:
//
//  1. Unauthenticated. Only ApiVersions, SaslHandshake and SaslAuthenticate are served, in small frames. Anything else closes the
//     connection.
//  2. SaslHandshake has chosen a mechanism. The client's messages come in SaslAuthenticate requests or, after version 0 of SaslHandshake, as
//     bare frames.
//  3. Authenticated. If the session has an expiry time, the client can re-authenticate (KIP-368); other requests are served under the old
//     session meanwhile. After expiry, only SaslHandshake is served.
//
// conn.gate is the time from which passGate checks requests: before authentication, and after expiry. This costs one comparison for each
// request, on listeners without SASL, too.
//
// An authentication failure is reported after connection.failed.authentication.delay.ms, and the connection is closed.

import (
	"encoding/binary"
	"errors"
	"fmt"
	"math"
	"slices"
	"time"

	"github.com/streambus/streambus/internal/env"
	"github.com/streambus/streambus/kafkaproto"
	"github.com/streambus/streambus/security"
)

// LoginMechanism is a way to log in.
type LoginMechanism struct {
	Name string // of the SASL mechanism
	// Begin returns the server's side of one login. Its Step may wait for a few seconds.
	Begin func() security.Mechanism
	// MaxSession is how long a login lasts at most (connections.max.reauth.ms). 0: as long as its credential.
	MaxSession time.Duration
}

// login is what a connection's reader knows of its login.
type login struct {
	needed    bool // the client must log in before anything else
	running   *runningLogin
	bare      bool            // its messages come without a request around them
	mechanism *LoginMechanism // of the last login; nil if there was none
	again     time.Time       // when the client last began to log in again
	failed    error           // the connection is closed when the answer is written
}

// runningLogin is a login that has begun.
type runningLogin struct {
	by *LoginMechanism
	security.Mechanism
	started bool // the client has sent a message
}

// openGate lets all requests pass until a time.
const openGate = math.MaxInt64

// maxSessionLifetime keeps a session's end representable in nanoseconds, here and in clients.
const maxSessionLifetime = 100 * 365 * 24 * time.Hour

// minReloginInterval is how often a client may log in again, as in Kafka.
const minReloginInterval = time.Second

// needLogin makes the client log in first.
func (c *conn) needLogin() {
	c.login.needed = true
	c.gate = math.MinInt64
	c.in.bytesLimit = int32(min(c.s.config.Int64("sasl.server.max.receive.size"), int64(c.s.limits.frameBytes)))
}

// passGate looks at a frame of a client that is not logged in, or not any more. If it returns false, the frame is done with, and
// goOn says whether the connection goes on.
func (c *conn) passGate(f *frame) (pass, goOn bool) {
	if c.login.bare {
		return false, c.bareToken(f)
	}
	key := int16(-1)
	if len(f.buf) >= shortestHeader {
		key = int16(binary.BigEndian.Uint16(f.buf))
	}
	switch {
	case key == keySASLHandshake, key == keySASLAuthenticate && c.login.running != nil, c.login.needed && key == keyAPIVersions:
		return true, true
	}
	f.release()
	if !c.login.needed {
		c.reject(errSessionOver)
		return false, false
	}
	what := "an invalid request"
	if row := c.s.api(key); row != nil {
		what = row.name
	}
	c.reject(unauthenticatedError{fmt.Errorf("the client sent %s before SASL authentication: its security.protocol must be SASL_PLAINTEXT or SASL_SSL", what)})
	return false, false
}

var errTwoLogins = errors.New("unexpected SASL handshake during authentication")

// errGroupsChanged makes a gateway's client reconnect, because its forwarded connections carry the previous groups.
var errGroupsChanged = errors.New("the client's groups changed at re-authentication")

var errSessionOver = errors.New("SASL session expired without re-authentication")

// beginLogin chooses a mechanism.
func (c *conn) beginLogin(name string, now time.Time) error {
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
	if c.login.running != nil {
		c.login.failed = unauthenticatedError{errTwoLogins}
		return kafkaproto.ErrIllegalSaslState
	}
	if c.login.mechanism != nil {
		if c.gate == openGate || now.Sub(c.login.again) < minReloginInterval {
			return kafkaproto.ErrIllegalSaslState
		}
		c.login.again = now
	}
	if m == nil {
		return kafkaproto.ErrUnsupportedSaslMechanism.With("SASL mechanism %.50q is not enabled on this listener", name)
	}
	c.login.running = &runningLogin{by: m, Mechanism: m.Begin()}
	return nil
}

// continueLogin takes the client's next message. lifetime is how long the client is logged in then; 0 if it does not end, or the login
// goes on.
func (c *conn) continueLogin(message []byte) (answer []byte, lifetime time.Duration, err error) {
	running := c.login.running
	running.started = true
	if last := c.login.mechanism; last != nil && last.Name != running.by.Name {
		return nil, 0, refuseLogin("SASL mechanism '%s' requested by client is not supported for re-authentication of mechanism '%s'", running.by.Name, last.Name)
	}
	now := c.s.env.Clock.Now()
	answer, done, err := running.Step(now, message)
	if err != nil || done == nil {
		return answer, 0, err
	}
	if old := *c.principal; c.login.mechanism != nil && old != done.Principal {
		return nil, 0, refuseLogin("Cannot change principals during re-authentication from %s.%s: %s.%s", old.Type, old.Name, done.Principal.Type, done.Principal.Name)
	}
	return answer, c.loggedIn(running.by, done), nil
}

// refuseLogin makes an error whose text the client is told.
func refuseLogin(format string, args ...any) error {
	text := fmt.Sprintf(format, args...)
	return &security.LoginError{Reason: text, ForClient: text}
}

// loggedIn lets the client send any request.
func (c *conn) loggedIn(by *LoginMechanism, l *security.Login) (lifetime time.Duration) {
	now := c.s.env.Clock.Now()
	c.credentials.sasl.Store(l)
	c.login = login{mechanism: by, again: c.login.again}
	if c.gateway != nil && c.groups != l.Groups {
		c.login.failed = errGroupsChanged
	}
	c.principal = &l.Principal
	c.groups = l.Groups
	c.gate = openGate
	if by.MaxSession > 0 || !l.Expires.IsZero() {
		lifetime = by.MaxSession
		if left := max(l.Expires.Sub(now), 0); !l.Expires.IsZero() && (lifetime <= 0 || left < lifetime) {
			lifetime = left
		}
		lifetime = min(lifetime, maxSessionLifetime)
		c.gate = now.Add(lifetime).UnixNano()
	}
	c.loginUntil.Store(0)
	c.in.bytesLimit = c.s.limits.frameBytes
	c.noteLogin(by.Name, nil)
	return lifetime
}

// failLogin waits for a moment, so that nobody tries many passwords on one connection, and has the connection closed when the caller's
// answer is written. It returns what the client is told.
func (c *conn) failLogin(err error) (text string) {
	name := ""
	if c.login.running != nil {
		name = c.login.running.by.Name
	}
	c.noteLogin(name, err)
	text = security.LoginErrorText(err, name, c.login.mechanism != nil)
	c.login.running = nil
	c.login.failed = unauthenticatedError{fmt.Errorf("SASL authentication failed: %w", err)}
	env.Sleep(c.s.ctx, c.s.env.Clock, c.s.config.Duration("connection.failed.authentication.delay.ms"))
	return text
}

// noteLogin tells the observers of a login or of a failed one.
func (c *conn) noteLogin(mechanism string, err error) {
	if c.s.events.Login != nil {
		c.s.events.Login(c.listener, mechanism, err == nil)
	}
	c.noteAuthentication(mechanism, err)
}

// bareToken takes a message that has no request around it. Its answer has no header either, and a failed login has none.
func (c *conn) bareToken(f *frame) (goOn bool) {
	r := &request{conn: c, api: &bareTokenAPI, principal: c.principal, ctx: c.ctx, received: c.s.env.Clock.Now(), bytesIn: len(f.buf)}
	r.frame.Store(f)
	c.awaitWriter()
	c.enqueue(r)
	answer, _, err := c.continueLogin(f.buf)
	if err != nil {
		c.failLogin(err)
	}
	if c.login.failed != nil {
		r.hangUp(c.login.failed)
		c.awaitWriter()
		return false
	}
	if answer == nil && c.login.running == nil { // GSSAPI: the client would take an empty frame for its next response
		r.noReply()
		return true
	}
	r.replyChunks([]kafkaproto.Chunk{{Bytes: append(binary.BigEndian.AppendUint32(nil, uint32(len(answer))), answer...)}}, 4+len(answer), nil)
	return true
}

// bareTokenAPI stands in where a message of a login has no request around it.
var bareTokenAPI = api{key: -1, name: "SASL token"}
