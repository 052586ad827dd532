package ldap

import (
	"sync"

	"github.com/streambus/streambus/node/internal/auth/slots"
)

// Limits on concurrent queries. Each pool is in addition to the others.
const (
	maxQueries        = 16
	maxRechecks       = 4 // and as many for failing users
	maxQueriesPerUser = 2
	maxFailingQueries = 8
)

// admission limits the load on the directory, so that slow users do not use up the capacity of others. A user has few queries at a time,
// however many connections and passwords it tries. Once a query of a user has failed, the next ones use a separate pool until one succeeds.
// Rechecks of open connections share no limit with logins, with which a revoked user could otherwise postpone them.
type admission struct {
	userQueries, userRechecks *slots.PerKey[string]
	queries, failingQueries   chan struct{} // semaphores
	rechecks, failingRechecks chan struct{} // semaphores

	mu      sync.Mutex
	failing map[string]bool // by FoldName
}

func newAdmission() *admission {
	return &admission{
		userQueries: slots.New[string](maxQueriesPerUser), userRechecks: slots.New[string](1), failing: map[string]bool{},
		queries: make(chan struct{}, maxQueries), failingQueries: make(chan struct{}, maxFailingQueries),
		rechecks: make(chan struct{}, maxRechecks), failingRechecks: make(chan struct{}, maxRechecks),
	}
}

// admitQuery waits until the query for a login may begin, or cancel is closed.
func (a *admission) admitQuery(user string, cancel <-chan struct{}) (release func(), ok bool) {
	user = FoldName(user)
	if !a.userQueries.Acquire(user, cancel) {
		return nil, false
	}
	pool := a.queries
	if a.isFailing(user) {
		pool = a.failingQueries
	}
	select {
	case pool <- struct{}{}:
		return func() {
			<-pool
			a.userQueries.Release(user)
		}, true
	case <-cancel:
		a.userQueries.Release(user)
		return nil, false
	}
}

// admitRecheck waits until a connection of a user may be rechecked. Its other connections wait without a slot, and then find the result.
func (a *admission) admitRecheck(user string) (release func()) {
	user = FoldName(user)
	a.userRechecks.Acquire(user, nil)
	pool := a.rechecks
	if a.isFailing(user) {
		pool = a.failingRechecks
	}
	pool <- struct{}{}
	return func() {
		<-pool
		a.userRechecks.Release(user)
	}
}

func (a *admission) isFailing(folded string) bool {
	a.mu.Lock()
	defer a.mu.Unlock()
	return a.failing[folded]
}

func (a *admission) setFailing(user string, failing bool) {
	a.mu.Lock()
	defer a.mu.Unlock()
	if !failing {
		delete(a.failing, FoldName(user))
		return
	}
	if len(a.failing) >= maxEntries {
		clear(a.failing)
	}
	a.failing[FoldName(user)] = true
}
