package ldap

import (
	"cmp"
	"fmt"
	"log/slog"
	"net/url"
	"slices"
	"strings"
	"sync"
	"time"
)

// queryFailureTime is how long Status reports failed queries, unless one succeeds.
const queryFailureTime = time.Minute

// Status is the state of a directory.
type Status struct {
	Name string // the servers' URLs
	// Unavailable is set if every server fails.
	Unavailable bool
	// Err says why servers or queries fail, or is nil.
	Err error
}

// serverErrors has the failure of each server, on one line.
type serverErrors []error

func (e serverErrors) Error() string {
	texts := make([]string, len(e))
	for i, err := range e {
		texts[i] = err.Error()
	}
	return strings.Join(texts, "; ")
}

func (e serverErrors) Unwrap() []error { return e }

// availability tracks which servers work. Only steps that are the same for all users count against a server: the connection, the
// service account's bind, and the probe's searches.
type availability struct {
	urls []*url.URL
	log  *slog.Logger

	mu         sync.Mutex
	servers    []serverState
	preferred  int  // the server of the last successful query
	attempting bool // a query tries the servers although none can be bound to
	queries    queryFailures
}

type serverState struct{ bindErr, searchErr error }

func (s serverState) err() error { return cmp.Or(s.bindErr, s.searchErr) }

// queryFailures describes the failed queries since the last successful one. Those of a single user say nothing about the directory.
type queryFailures struct {
	firstUser    string
	severalUsers bool
	last         error
	at           time.Time
}

func newAvailability(urls []*url.URL, log *slog.Logger) *availability {
	return &availability{urls: urls, log: log, servers: make([]serverState, len(urls))}
}

// beginAttempt admits a query. While no server can be bound to, it admits one at a time, and returns the cause to the others, so that
// clients do not queue up behind timeouts.
func (a *availability) beginAttempt() (end func(), err error) {
	a.mu.Lock()
	defer a.mu.Unlock()
	if slices.ContainsFunc(a.servers, func(s serverState) bool { return s.bindErr == nil }) {
		return func() {}, nil
	}
	if a.attempting {
		return nil, a.failuresLocked()
	}
	a.attempting = true
	return func() {
		a.mu.Lock()
		defer a.mu.Unlock()
		a.attempting = false
	}, nil
}

// order returns the servers in the order in which to try them: the preferred one first, and failing ones last.
func (a *availability) order() []int {
	a.mu.Lock()
	defer a.mu.Unlock()
	var working, failing []int
	for i := range a.servers {
		if server := (a.preferred + i) % len(a.servers); a.servers[server].err() == nil {
			working = append(working, server)
		} else {
			failing = append(failing, server)
		}
	}
	return append(working, failing...)
}

func (a *availability) setBindError(server int, err error) {
	a.update(server, func(s *serverState) { s.bindErr = err })
}

func (a *availability) setSearchError(server int, err error) {
	a.update(server, func(s *serverState) { s.searchErr = err })
}

func (a *availability) update(server int, change func(*serverState)) {
	a.mu.Lock()
	before := a.servers[server].err()
	change(&a.servers[server])
	after := a.servers[server].err()
	a.mu.Unlock()
	switch {
	case before == nil && after != nil:
		a.log.Warn("LDAP server is unavailable", "server", a.urls[server].Host, "error", after)
	case before != nil && after == nil:
		a.log.Info("LDAP server recovered", "server", a.urls[server].Host)
	}
}

func (a *availability) querySucceeded(server int) {
	a.setSearchError(server, nil)
	a.mu.Lock()
	defer a.mu.Unlock()
	a.preferred = server
	a.queries = queryFailures{}
}

func (a *availability) queryFailed(now time.Time, user string, err error) {
	a.mu.Lock()
	defer a.mu.Unlock()
	q := &a.queries
	if now.Sub(q.at) >= queryFailureTime {
		*q = queryFailures{firstUser: user}
	}
	q.severalUsers = q.severalUsers || user != q.firstUser
	q.last = err
	q.at = now
}

func (a *availability) failuresLocked() (failures serverErrors) {
	for i, s := range a.servers {
		if err := s.err(); err != nil {
			failures = append(failures, fmt.Errorf("%s: %w", a.urls[i].Host, err))
		}
	}
	return failures
}

func (a *availability) status(now time.Time) Status {
	names := make([]string, len(a.urls))
	for i, u := range a.urls {
		names[i] = u.Scheme + "://" + u.Host
	}
	s := Status{Name: strings.Join(names, ",")}
	a.mu.Lock()
	defer a.mu.Unlock()
	if failures := a.failuresLocked(); len(failures) > 0 {
		s.Unavailable = len(failures) == len(a.servers)
		s.Err = failures
	} else if a.queries.severalUsers && now.Sub(a.queries.at) < queryFailureTime {
		s.Err = fmt.Errorf("the queries of several users fail: %w", a.queries.last)
	}
	return s
}
