package admin

import (
	"context"
	"crypto/rand"
	"crypto/sha256"
	"encoding/hex"
	"errors"
	"fmt"
	"net"
	"net/http"
	"strconv"
	"strings"
	"sync"
	"time"

	"github.com/streambus/streambus/admin/rpc"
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

// Sessions are the console's sessions. A cookie is the ID of the node that verified the login and a random token. Only that node knows the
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
	owner *Sessions
	id    sessionID
	verifiedLogin
	expires time.Time
}

// NewSessions returns an empty set of sessions.
func NewSessions(o SessionOptions) *Sessions {
	cluster := sha256.Sum256([]byte(o.ClusterID))
	return &Sessions{o: o, cookieName: "streambus-" + hex.EncodeToString(cluster[:4]), nodes: newNodeClient(o.DialNode), open: map[sessionID]*session{}}
}

func (s *Sessions) begin(r *http.Request, verified verifiedLogin) *http.Cookie {
	token := rand.Text()
	s.add(idOf(token), verified, sessionLifetime, maxSessions)
	cookie := s.ExpiredCookie(r)
	cookie.Value = fmt.Sprintf("%d.%s", s.o.NodeID, token)
	cookie.MaxAge = int(sessionLifetime / time.Second)
	return cookie
}

// add begins a session. If the principal has reached the limit for sessions of that kind, it ends the oldest one.
func (s *Sessions) add(id sessionID, verified verifiedLogin, lifetime time.Duration, limit int) {
	now := s.o.Now()
	s.mu.Lock()
	defer s.mu.Unlock()
	var oldest *session
	count := 0
	for _, other := range s.open {
		if !now.Before(other.expires) {
			delete(s.open, other.id)
		} else if other.login.Principal == verified.login.Principal && other.id.isCatalogToken() == id.isCatalogToken() {
			count++
			if oldest == nil || other.expires.Before(oldest.expires) {
				oldest = other
			}
		}
	}
	if count >= limit {
		delete(s.open, oldest.id)
	}
	s.open[id] = &session{owner: s, id: id, verifiedLogin: verified, expires: now.Add(lifetime)}
}

// ExpiredCookie returns the cookie that removes a session's cookie from the browser.
func (s *Sessions) ExpiredCookie(r *http.Request) *http.Cookie {
	return &http.Cookie{Name: s.cookieName, Path: "/", MaxAge: -1, HttpOnly: true, Secure: rpc.Scheme(r) == "https", SameSite: http.SameSiteLaxMode}
}

// End ends the session of a request, if it has one, for all copies of its cookie.
func (s *Sessions) End(r *http.Request) error {
	node, id, ok := s.parseCookie(r)
	if !ok {
		return nil
	}
	if node != s.o.NodeID {
		return (&remoteSession{client: s.nodes, node: node, id: id}).end(r.Context())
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

// find is lookUp for callers that need no reason.
func (s *Sessions) find(r *http.Request) (verifiedLogin, bool) {
	found, err := s.lookUp(r)
	return found, err == nil
}

// lookUp returns the valid session of a request. The credential of its login is the session. After security.ErrProviderUnavailable, the
// session may be valid again.
func (s *Sessions) lookUp(r *http.Request) (verifiedLogin, error) {
	node, id, ok := s.parseCookie(r)
	if !ok {
		return verifiedLogin{}, http.ErrNoCookie
	}
	return s.lookUpAt(r.Context(), node, id)
}

func (s *Sessions) lookUpAt(ctx context.Context, node int32, id sessionID) (verifiedLogin, error) {
	if node != s.o.NodeID {
		return (&remoteSession{client: s.nodes, node: node, id: id}).lookUp(ctx)
	}
	return s.lookUpLocal(id)
}

func (s *Sessions) lookUpLocal(id sessionID) (verifiedLogin, error) {
	found := s.get(id)
	if found == nil {
		return verifiedLogin{}, security.ErrCredentialRevoked
	}
	groups, err := found.groups(s.o.Now())
	if err != nil {
		return verifiedLogin{}, err
	}
	login := &security.Login{Principal: found.login.Principal, Groups: groups, Expires: found.expires, Credential: &sessionUse{found, groups}}
	return verifiedLogin{login, found.mechanism}, nil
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
		if _, external := one.login.Credential.(renewable); !external && one.login.Check(now) != nil {
			delete(s.open, id)
		}
	}
}

// renewable is a credential whose validity and groups come from another service. Renew may block, so no lock is held around it.
type renewable interface {
	Renew(now time.Time) (*security.Login, error)
}

// groups validates the session, and returns its current groups.
func (s *session) groups(now time.Time) (security.Groups, error) {
	if s.owner.get(s.id) == nil {
		return security.Groups{}, security.ErrCredentialRevoked
	}
	if !now.Before(s.expires) {
		return security.Groups{}, security.ErrCredentialExpired
	}
	credential, ok := s.login.Credential.(renewable)
	if !ok {
		return s.login.Groups, s.login.Check(now)
	}
	renewed, err := credential.Renew(now)
	switch {
	case errors.Is(err, security.ErrProviderUnavailable): // the session resumes after the outage
		return security.Groups{}, err
	case err != nil || renewed.Principal != s.login.Principal:
		s.owner.remove(s.id)
		return security.Groups{}, security.ErrCredentialRevoked
	}
	return renewed.Groups, nil
}

// sessionUse is the credential of one request in a session. A stream keeps the groups that it began with, so it ends when they change.
type sessionUse struct {
	session *session
	groups  security.Groups
}

// Check implements security.Credential.
func (u *sessionUse) Check(now time.Time) error {
	groups, err := u.session.groups(now)
	if err == nil && groups != u.groups {
		return security.ErrCredentialRevoked
	}
	return err
}
