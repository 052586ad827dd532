// Package ldap authenticates users and finds their groups in LDAP or Active Directory. It never writes to the directory, follows a
// referral or connects without TLS. Package sasl passes it the PLAIN passwords of users that are not local. Read directory.go for the
// cache, admission.go for the limits that keep users apart, availability.go for failover and health, and servers.go, users.go, groups.go
// and completeness.go for the queries.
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
	"slices"
	"strings"
	"sync"
	"time"
	"unicode"
	"unicode/utf8"

	goldap "github.com/go-ldap/ldap/v3"

	"github.com/streambus/streambus/internal/config"
	"github.com/streambus/streambus/internal/system/env"
	"github.com/streambus/streambus/security"
)

const (
	maxEntries       = 10_000
	maxUserBytes     = 256
	maxPasswordBytes = 1024
	// retryInterval is the time between probes, and the longest between failed rechecks of a connection.
	retryInterval = 10 * time.Second
)

// unavailable returns the error of a password that could not be checked.
func unavailable(cause error) error {
	return fmt.Errorf("%w: LDAP: %w", security.ErrProviderUnavailable, cause)
}

// ErrRejected marks the errors of Authenticate that are not security.ErrProviderUnavailable.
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
	// OutageGrace is how long a login stays valid after CacheTime while it cannot be verified again.
	OutageGrace time.Duration
	// RequiredGroups, if not empty, admits only the members of one of them.
	RequiredGroups []string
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

	admission    *admission
	availability *availability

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
	// admitted is set once the query has left the queue of logins. A recheck does not wait for that.
	admitted bool
}

// purpose is the reason for a query.
type purpose int

const (
	forLogin   purpose = iota
	forRecheck         // the caller has passed admitRecheck
)

func (r *result) expired(now time.Time) bool { return !r.until.IsZero() && !now.Before(r.until) }

// New returns a Directory. It does not connect, because a node must be able to start while the directory is down.
func New(o Options) *Directory {
	d := &Directory{
		o: o, key: []byte(rand.Text()), cache: map[cacheKey]*result{},
		admission: newAdmission(), availability: newAvailability(o.Servers.URLs, o.Logger),
	}
	d.closing, d.close = context.WithCancel(context.Background())
	return d
}

// Close interrupts the running queries, and ends Probe.
func (d *Directory) Close() { d.close() }

// Handles reports whether Authenticate may query the directory for a name.
func (d *Directory) Handles(user string) bool { return d.o.CheckName(user) == nil }

// Authenticate verifies a password. The principal has the directory's spelling of the name, not the client's: LDAP ignores case and spaces,
// and ACLs do not. Each error wraps security.ErrProviderUnavailable, or ErrRejected and a *security.LoginError.
func (d *Directory) Authenticate(now time.Time, user string, password config.Secret) (*security.Login, error) {
	return d.authenticate(now, user, password, forLogin)
}

func (d *Directory) authenticate(now time.Time, user string, password config.Secret, why purpose) (*security.Login, error) {
	// A bind with an empty password succeeds as anonymous (RFC 4513, section 5.1.2).
	if size := len(password.Reveal()); size == 0 || size > maxPasswordBytes ||
		len(user) > maxUserBytes || !utf8.ValidString(user) || strings.ContainsFunc(user, unicode.IsControl) {
		return nil, rejected("", "malformed user name or password")
	}
	if err := d.o.CheckName(user); err != nil {
		return nil, rejected(user, err.Error())
	}
	r := d.lookUp(now, user, password, why)
	if r.err != nil {
		return nil, r.err
	}
	if err := d.o.CheckName(r.name); err != nil {
		return nil, rejected(r.name, err.Error())
	}
	if !d.admits(r.groups) {
		return nil, rejected(r.name, "the user is in no group of sasl.ldap.required.group")
	}
	c := &credential{directory: d, user: user, password: password, identity: r.identity, verifiedUntil: r.until, due: r.until}
	return &security.Login{Principal: security.User(r.name), Groups: r.groups, Credential: c}, nil
}

func (d *Directory) admits(groups security.Groups) bool {
	for name := range groups.All() {
		if slices.Contains(d.o.RequiredGroups, name) {
			return true
		}
	}
	return len(d.o.RequiredGroups) == 0
}

func (d *Directory) lookUp(now time.Time, user string, password config.Secret, why purpose) *result {
	mac := hmac.New(sha256.New, d.key)
	mac.Write([]byte(user + "\x00" + password.Reveal()))
	r, found := d.reserve(now, cacheKey(mac.Sum(nil)), why)
	if found {
		<-r.done
		return r
	}
	var id identity
	var err error
	if why == forRecheck {
		id, err = d.query(user, password)
	} else {
		id, err = d.queryInTurn(r, user, password)
	}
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
func (d *Directory) reserve(now time.Time, key cacheKey, why purpose) (r *result, found bool) {
	d.mu.Lock()
	defer d.mu.Unlock()
	if r = d.cache[key]; r != nil && !r.expired(now) && (r.admitted || why == forLogin) {
		return r, true
	}
	if len(d.cache) >= maxEntries {
		maps.DeleteFunc(d.cache, func(_ cacheKey, r *result) bool { return r.expired(now) })
		maps.DeleteFunc(d.cache, func(cacheKey, *result) bool { return len(d.cache) > maxEntries*9/10 })
	}
	r = &result{done: make(chan struct{}), admitted: why == forRecheck}
	d.cache[key] = r
	return r, false
}

// queryInTurn is query within the limits on logins.
func (d *Directory) queryInTurn(r *result, user string, password config.Secret) (identity, error) {
	ctx, cancel := context.WithCancel(context.Background())
	defer cancel()
	defer d.o.Env.Clock.AfterFunc(d.o.Servers.Timeout, cancel).Stop()
	release, err := d.admission.admitQuery(ctx, user)
	if err != nil {
		return identity{}, unavailable(fmt.Errorf("the query waited %v for others to end", d.o.Servers.Timeout))
	}
	defer release()
	d.mu.Lock()
	r.admitted = true
	d.mu.Unlock()
	return d.query(user, password)
}

// query authenticates a user at the directory.
func (d *Directory) query(user string, password config.Secret) (identity, error) {
	endAttempt, err := d.availability.beginAttempt()
	if err != nil {
		return identity{}, unavailable(err)
	}
	defer endAttempt()
	return d.queryAnyServer(user, password)
}

// queryAnyServer tries the servers until one accepts or rejects the user. A failure counts against a server only if it precedes the
// response to the service account's bind. Everything after that depends on the user, and counts against the user.
func (d *Directory) queryAnyServer(user string, password config.Secret) (identity, error) {
	var failures serverErrors
	var ofUser error
	for _, server := range d.availability.order() {
		var id identity
		bound, err := d.exchange(server, func(c *goldap.Conn) (err error) {
			id, err = d.o.Servers.authenticate(c, user, password)
			return err
		})
		if err == nil {
			d.admission.setFailing(user, false)
			d.availability.querySucceeded(server)
		}
		if err == nil || errors.Is(err, ErrRejected) {
			return id, err
		}
		failures = append(failures, fmt.Errorf("%s: %w", d.o.Servers.URLs[server].Host, err))
		if bound {
			ofUser = failures[len(failures)-1]
		}
	}
	if ofUser != nil {
		d.admission.setFailing(user, true)
		d.availability.queryFailed(d.o.Env.Clock.Now(), FoldName(user), ofUser)
	}
	return identity{}, unavailable(failures)
}

// exchange runs work at one server, and records whether the service account could bind. A success is recorded before work begins, so that
// a slow query does not prolong an outage.
func (d *Directory) exchange(server int, work func(*goldap.Conn) error) (bound bool, err error) {
	err = d.o.Servers.connect(d.closing, d.o.Env, d.o.Servers.URLs[server], func(c *goldap.Conn) error {
		bound = true
		d.availability.setBindError(server, nil)
		return work(c)
	})
	if !bound && d.closing.Err() == nil {
		d.availability.setBindError(server, err)
	}
	return bound, err
}

// Probe checks every server periodically until Close, so that Status shows an outage and its end even if nobody logs in.
func (d *Directory) Probe() {
	for {
		var probes sync.WaitGroup
		for server := range d.o.Servers.URLs {
			probes.Go(func() {
				if bound, err := d.exchange(server, d.o.Servers.probe); bound && d.closing.Err() == nil {
					d.availability.setSearchError(server, err)
				}
			})
		}
		probes.Wait()
		if !env.Sleep(d.closing, d.o.Env.Clock, retryInterval) {
			return
		}
	}
}

// Status returns the state that the latest queries and probes have found. It never blocks.
func (d *Directory) Status() Status { return d.availability.status(d.o.Env.Clock.Now()) }
