package adminauth

import (
	"crypto/rand"
	"crypto/sha256"
	"encoding/hex"
	"fmt"
	"net"
	"net/http"
	"strconv"
	"strings"
	"sync"
	"time"

	"github.com/streambus/streambus/security"
)

const (
	sessionLifetime = 12 * time.Hour
	// maxSessions is per principal and node. A further login ends the principal's oldest session.
	maxSessions = 64
)

// SessionOptions configure Sessions.
type SessionOptions struct {
	NodeID    int32
	ClusterID string
	Now       func() time.Time
	// DialNode connects to another node, which serves the connection with Sessions.ServeHTTP.
	DialNode func(node int32) (net.Conn, error)
}

// Sessions are the console's sessions. A cookie is the ID of the node that verified the password and a random token. Only that node knows the
// session, in memory and by the token's hash, so nothing on a disk or in a backup yields a cookie. Other nodes query it on every use
// (sessions_remote.go), so a logout takes effect everywhere at once.
type Sessions struct {
	o          SessionOptions
	cookieName string // differs between clusters, because browsers send a cookie to all ports of a host
	nodes      *http.Client

	mu   sync.Mutex
	open map[sessionID]*session
}

// sessionID is the hash of a token, in hex.
type sessionID string

func idOf(token string) sessionID {
	sum := sha256.Sum256([]byte(token))
	return sessionID(hex.EncodeToString(sum[:]))
}

type session struct {
	owner    *Sessions
	id       sessionID
	password passwordLogin
	expires  time.Time
}

// NewSessions returns an empty set of sessions.
func NewSessions(o SessionOptions) *Sessions {
	cluster := sha256.Sum256([]byte(o.ClusterID))
	return &Sessions{o: o, cookieName: "streambus-" + hex.EncodeToString(cluster[:4]), nodes: newNodeClient(o.DialNode), open: map[sessionID]*session{}}
}

func (s *Sessions) begin(r *http.Request, password passwordLogin) *http.Cookie {
	token := rand.Text()
	now := s.o.Now()
	s.mu.Lock()
	defer s.mu.Unlock()
	var oldest *session
	count := 0
	for id, other := range s.open {
		if !now.Before(other.expires) {
			delete(s.open, id)
		} else if other.password.login.Principal == password.login.Principal {
			count++
			if oldest == nil || other.expires.Before(oldest.expires) {
				oldest = other
			}
		}
	}
	if count >= maxSessions {
		delete(s.open, oldest.id)
	}
	id := idOf(token)
	s.open[id] = &session{owner: s, id: id, password: password, expires: now.Add(sessionLifetime)}
	cookie := s.ExpiredCookie(r)
	cookie.Value = fmt.Sprintf("%d.%s", s.o.NodeID, token)
	cookie.MaxAge = int(sessionLifetime / time.Second)
	return cookie
}

// ExpiredCookie returns the cookie that removes a session's cookie from the browser.
func (s *Sessions) ExpiredCookie(r *http.Request) *http.Cookie {
	return &http.Cookie{Name: s.cookieName, Path: "/", MaxAge: -1, HttpOnly: true, Secure: r.TLS != nil, SameSite: http.SameSiteLaxMode}
}

// End ends the session of a request, if it has one, for all copies of its cookie.
func (s *Sessions) End(r *http.Request) error {
	node, id, ok := s.parseCookie(r)
	if !ok {
		return nil
	}
	if node != s.o.NodeID {
		return (&remoteSession{s.nodes, node, id}).end(r.Context())
	}
	s.remove(id)
	return nil
}

func (s *Sessions) parseCookie(r *http.Request) (node int32, id sessionID, ok bool) {
	cookie, err := r.Cookie(s.cookieName)
	if err != nil {
		return 0, "", false
	}
	prefix, token, _ := strings.Cut(cookie.Value, ".")
	number, err := strconv.ParseUint(prefix, 10, 31)
	return int32(number), idOf(token), err == nil
}

// find returns the valid session of a request. The credential of its login is the session.
func (s *Sessions) find(r *http.Request) (passwordLogin, bool) {
	node, id, ok := s.parseCookie(r)
	if !ok {
		return passwordLogin{}, false
	}
	if node != s.o.NodeID {
		found, err := (&remoteSession{s.nodes, node, id}).lookUp(r.Context())
		return found, err == nil
	}
	return s.findLocal(id)
}

func (s *Sessions) findLocal(id sessionID) (passwordLogin, bool) {
	found := s.get(id)
	if found == nil || found.Check(s.o.Now()) != nil {
		return passwordLogin{}, false
	}
	return passwordLogin{&security.Login{Principal: found.password.login.Principal, Expires: found.expires, Credential: found}, found.password.mechanism}, true
}

func (s *Sessions) get(id sessionID) *session {
	s.mu.Lock()
	defer s.mu.Unlock()
	return s.open[id]
}

func (s *Sessions) remove(id sessionID) {
	s.mu.Lock()
	defer s.mu.Unlock()
	delete(s.open, id)
}

// Prune drops the sessions whose credential is invalid, so that restoring a removed PLAIN user does not revive them.
func (s *Sessions) Prune() {
	now := s.o.Now()
	s.mu.Lock()
	defer s.mu.Unlock()
	for id, one := range s.open {
		if one.password.login.Check(now) != nil {
			delete(s.open, id)
		}
	}
}

// Check implements security.Credential.
func (s *session) Check(now time.Time) error {
	if s.owner.get(s.id) == nil {
		return security.ErrCredentialRevoked
	}
	if !now.Before(s.expires) {
		return security.ErrCredentialExpired
	}
	return s.password.login.Check(now)
}
