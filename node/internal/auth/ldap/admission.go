package ldap

import (
	"context"
	"sync"

	"github.com/streambus/streambus/internal/system/resources"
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
	userQueries, userRechecks *resources.Semaphore[string]
	queries, failingQueries   chan struct{} // semaphores
	rechecks, failingRechecks chan struct{} // semaphores

	mu      sync.Mutex
	failing map[string]bool // by FoldName
}

func newAdmission() *admission {
	return &admission{
		userQueries:  resources.NewSemaphore[string](resources.SemaphoreLimits{SlotsPerKey: maxQueriesPerUser}),
		userRechecks: resources.NewSemaphore[string](resources.SemaphoreLimits{SlotsPerKey: 1}),
		failing:      map[string]bool{},
		queries:      make(chan struct{}, maxQueries), failingQueries: make(chan struct{}, maxFailingQueries),
		rechecks: make(chan struct{}, maxRechecks), failingRechecks: make(chan struct{}, maxRechecks),
	}
}

// admitQuery waits until the query for a login may begin, or ctx ends.
func (a *admission) admitQuery(ctx context.Context, user string) (release func(), err error) {
	return a.admit(ctx, FoldName(user), a.userQueries, a.queries, a.failingQueries)
}

// admitRecheck waits until a connection of a user may be rechecked. Its other connections wait without a slot, and then find the result.
func (a *admission) admitRecheck(user string) (release func()) {
	release, _ = a.admit(context.Background(), FoldName(user), a.userRechecks, a.rechecks, a.failingRechecks) // fails only if ctx ends
	return release
}

// admit takes one of the user's own slots, and then one of a pool.
func (a *admission) admit(ctx context.Context, folded string, own *resources.Semaphore[string], pool, failingPool chan struct{}) (func(), error) {
	releaseOwn, err := own.Acquire(ctx, folded)
	if err != nil {
		return nil, err
	}
	if a.isFailing(folded) {
		pool = failingPool
	}
	select {
	case pool <- struct{}{}:
		return func() {
			<-pool
			releaseOwn()
		}, nil
	case <-ctx.Done():
		releaseOwn()
		return nil, ctx.Err()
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
