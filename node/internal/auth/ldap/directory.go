// Package ldap authenticates users and finds their groups in LDAP or Active Directory. It never writes to the directory, follows a
// referral or connects without TLS. Package sasl passes it the PLAIN passwords of users that are not local. Read directory.go for the
// cache and the handling of outages, and servers.go for the queries.
package ldap

import (
	"context"
	"crypto/hmac"
	"crypto/rand"
	"crypto/sha256"
	"errors"
	"fmt"
	"log/slog"
	"maps"
	"strings"
	"sync"
	"sync/atomic"
	"time"
	"unicode"
	"unicode/utf8"

	"github.com/streambus/streambus/config"
	"github.com/streambus/streambus/internal/env"
	"github.com/streambus/streambus/security"
)

const (
	maxEntries       = 10_000
	maxQueries       = 16 // concurrent queries
	maxRechecks      = 4  // how many of them may recheck open connections
	maxUserBytes     = 256
	maxPasswordBytes = 1024
)

// ErrUnavailable means that the password could not be checked.
var ErrUnavailable = &security.LoginError{Reason: "the LDAP directory is unavailable", ForClient: "Authentication failed: the directory is unavailable, try again later"}

// ErrRejected marks all other errors of Authenticate.
var ErrRejected = errors.New("LDAP login rejected")

// rejected returns an error whose text for the client is the same as for a local user. user is empty unless the
// directory has confirmed the name.
func rejected(user, reason string) error {
	return fmt.Errorf("%w: %w", ErrRejected, &security.LoginError{Reason: reason, User: user, ForClient: "Authentication failed: Invalid username or password"})
}

// Options configure a Directory.
type Options struct {
	Servers   Servers
	CacheTime time.Duration
	// CheckName rejects the names of local users.
	CheckName func(name string) error
	Env       env.Env
	Logger    *slog.Logger
}

// Directory is a caching client of an LDAP directory. It is safe for concurrent use, and holds no lock during a query.
type Directory struct {
	o       Options
	key     []byte
	closing context.Context
	close   context.CancelFunc

	queries, rechecks chan struct{} // semaphores
	preferred         atomic.Int32  // the server that responded last
	// While the directory is down, one query at a time probes it, and the others fail at once.
	down, probing atomic.Bool

	mu    sync.Mutex
	cache map[cacheKey]*result
}

// cacheKey is an HMAC of a user and a password.
type cacheKey [sha256.Size]byte

type identity struct {
	name   string
	groups security.Groups
}

// result is the outcome of a query. It serves the attempts that begin before until, which for a failure is the end of the query. So a wrong
// password that HTTP tries at several listeners counts once towards the directory's lockout.
type result struct {
	done chan struct{} // the other fields are set under Directory.mu before it is closed
	identity
	err   error
	until time.Time
}

func (r *result) expired(now time.Time) bool { return !r.until.IsZero() && !now.Before(r.until) }

// New returns a Directory. It does not connect, because a node must be able to start while the directory is down.
func New(o Options) *Directory {
	d := &Directory{
		o: o, key: []byte(rand.Text()), cache: map[cacheKey]*result{},
		queries: make(chan struct{}, maxQueries), rechecks: make(chan struct{}, maxRechecks),
	}
	d.closing, d.close = context.WithCancel(context.Background())
	return d
}

// Close interrupts the running queries.
func (d *Directory) Close() { d.close() }

// Handles reports whether Authenticate may query the directory for a name.
func (d *Directory) Handles(user string) bool { return d.o.CheckName(user) == nil }

// Authenticate verifies a password. The principal has the directory's spelling of the name, not the client's: LDAP ignores case and spaces,
// and ACLs do not. Each error wraps a *security.LoginError.
func (d *Directory) Authenticate(now time.Time, user string, password config.Secret) (*security.Login, error) {
	// A bind with an empty password succeeds as anonymous (RFC 4513, section 5.1.2).
	if size := len(password.Reveal()); size == 0 || size > maxPasswordBytes ||
		len(user) > maxUserBytes || !utf8.ValidString(user) || strings.ContainsFunc(user, unicode.IsControl) {
		return nil, rejected("", "malformed user name or password")
	}
	if err := d.o.CheckName(user); err != nil {
		return nil, rejected(user, err.Error())
	}
	r := d.lookUp(now, user, password)
	if r.err != nil {
		return nil, r.err
	}
	if err := d.o.CheckName(r.name); err != nil {
		return nil, rejected(r.name, err.Error())
	}
	c := &credential{directory: d, user: user, password: password, identity: r.identity, due: r.until}
	return &security.Login{Principal: security.User(r.name), Groups: r.groups, Credential: c}, nil
}

func (d *Directory) lookUp(now time.Time, user string, password config.Secret) *result {
	mac := hmac.New(sha256.New, d.key)
	mac.Write([]byte(user + "\x00" + password.Reveal()))
	r, found := d.reserve(now, cacheKey(mac.Sum(nil)))
	if found {
		<-r.done
		return r
	}
	id, err := d.query(user, password)
	d.mu.Lock()
	defer d.mu.Unlock()
	r.identity = id
	r.err = err
	r.until = d.o.Env.Clock.Now()
	if err == nil {
		r.until = r.until.Add(d.o.CacheTime)
	}
	close(r.done)
	return r
}

// reserve returns a cached or pending result, or else a new one that the caller must complete.
func (d *Directory) reserve(now time.Time, key cacheKey) (r *result, found bool) {
	d.mu.Lock()
	defer d.mu.Unlock()
	if r = d.cache[key]; r != nil && !r.expired(now) {
		return r, true
	}
	if len(d.cache) >= maxEntries {
		maps.DeleteFunc(d.cache, func(_ cacheKey, r *result) bool { return r.expired(now) })
		maps.DeleteFunc(d.cache, func(cacheKey, *result) bool { return len(d.cache) > maxEntries*9/10 })
	}
	r = &result{done: make(chan struct{})}
	d.cache[key] = r
	return r, false
}

// query authenticates a user at the directory. It limits the number of concurrent queries, and the time that clients
// wait for one.
func (d *Directory) query(user string, password config.Secret) (identity, error) {
	overdue := make(chan struct{})
	timer := d.o.Env.Clock.AfterFunc(d.o.Servers.Timeout, func() { close(overdue) })
	defer timer.Stop()
	select {
	case d.queries <- struct{}{}:
		defer func() { <-d.queries }()
	case <-overdue:
		return identity{}, ErrUnavailable
	}
	if d.down.Load() {
		if d.probing.Swap(true) {
			return identity{}, ErrUnavailable
		}
		defer d.probing.Store(false)
	}
	return d.queryAnyServer(user, password)
}

func (d *Directory) queryAnyServer(user string, password config.Secret) (identity, error) {
	var failures []error
	urls := d.o.Servers.URLs
	first := int(d.preferred.Load())
	for i := range urls {
		server := (first + i) % len(urls)
		id, err := d.o.Servers.authenticate(d.closing, d.o.Env, urls[server], user, password)
		if err == nil || errors.Is(err, ErrRejected) {
			d.preferred.Store(int32(server))
			if d.down.Swap(false) {
				d.o.Logger.Info("LDAP directory recovered", "server", urls[server].Host)
			}
			return id, err
		}
		failures = append(failures, fmt.Errorf("%s: %w", urls[server].Host, err))
	}
	if !d.down.Swap(true) && d.closing.Err() == nil {
		d.o.Logger.Warn("LDAP directory is unavailable, rejecting its users' logins", "error", errors.Join(failures...))
	}
	return identity{}, ErrUnavailable
}
