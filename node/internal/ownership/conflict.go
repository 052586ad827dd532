package ownership

// The owner of a timeline may be a clone, to which the objects of the original look expired. So a stale cluster leaves a conflict marker
// beside the token, and renews it while it runs. The owner deletes nothing while there is a recent one.

import (
	"context"
	"fmt"
	"strings"
	"sync"
	"time"

	"github.com/streambus/streambus/objstore"
	"github.com/streambus/streambus/objstore/timeline"
)

const (
	markInterval = time.Minute
	// markerLifetime lets a stale cluster restart, and ends the wait for one that has been discarded.
	markerLifetime = time.Hour
	// forgottenAge is the age from which a marker that a node has never seen delays nothing. Otherwise it would after every restart.
	forgottenAge = 24 * time.Hour
	// deletionLease is how long one listing of the markers decides.
	deletionLease = 15 * time.Second
	// deniedPeriod is how long health shows a denied deletion.
	deniedPeriod = 10 * time.Minute
)

// conflicts is a Guard's knowledge of the markers.
type conflicts struct {
	markedAt time.Time // by this node; guarded by Guard.stepping

	mu       sync.Mutex
	listedAt time.Time
	recent   string // the name of a marker, or ""

	modified  time.Time // of the newest marker in the last listing, by the store's clock
	changedAt time.Time // when this node first saw that value
}

// markerName is the same on all nodes of a stale cluster, because such a cluster issues no token.
func (g *Guard) markerName() string { return g.object + timeline.ConflictInfix + g.token().Branch() }

// markConflict is called by each refresh that finds the cluster stale. The next one repeats a write that has failed.
func (g *Guard) markConflict(ctx context.Context) {
	now := g.o.Env.Clock.Now()
	if !g.polls() || now.Sub(g.conflicts.markedAt) < markInterval {
		return
	}
	if _, err := g.o.Store.Put(ctx, g.markerName(), strings.NewReader("\n"), objstore.Any); err == nil {
		g.conflicts.markedAt = now
	}
}

// PermitDeletion returns an error while a stale cluster may need the timeline's objects. A deletion also needs Permit.
func (g *Guard) PermitDeletion(ctx context.Context) error {
	c, now := &g.conflicts, g.o.Env.Clock.Now()
	c.mu.Lock()
	recent, known := c.recent, now.Sub(c.listedAt) < deletionLease
	c.mu.Unlock()
	if !known {
		var err error
		recent, err = g.recentMarker(ctx)
		if err != nil {
			return err
		}
		c.mu.Lock()
		c.recent = recent
		c.listedAt = now
		c.mu.Unlock()
	}
	if recent != "" {
		return fmt.Errorf("deletions wait while a copy of this cluster reports timeline_conflict: resolve it there, or stop that copy and delete %s", recent)
	}
	return nil
}

// recentMarker needs both the store's clock and the monotonic one to show that a marker has expired, because the former may step. The token
// shows the store's time: the owner has rewritten it within advanceInterval.
func (g *Guard) recentMarker(ctx context.Context) (string, error) {
	var token, newest objstore.Object
	for o, err := range g.o.Store.List(ctx, g.object) {
		switch {
		case err != nil:
			return "", err
		case o.Name == g.object:
			token = o
		case strings.HasPrefix(o.Name, g.object+timeline.ConflictInfix) && o.Modified.After(newest.Modified):
			newest = o
		}
	}
	age := token.Modified.Sub(newest.Modified)
	unchanged := g.conflicts.unchangedFor(newest.Modified, age, g.o.Env.Clock.Now())
	if min(age, unchanged) > markerLifetime {
		return "", nil
	}
	return newest.Name, nil
}

// unchangedFor records a listing of the newest marker, whose age is by the store's clock, and returns the time since its last change.
func (c *conflicts) unchangedFor(modified time.Time, age time.Duration, now time.Time) time.Duration {
	c.mu.Lock()
	defer c.mu.Unlock()
	forgotten := c.listedAt.IsZero() && min(age, now.Sub(modified)) > forgottenAge
	if !modified.Equal(c.modified) && !forgotten {
		c.changedAt = now
	}
	c.modified = modified
	return now.Sub(c.changedAt)
}

// DeletionsWait returns the marker for which a deletion has recently been denied, or "".
func (gs Guards) DeletionsWait() string {
	for _, g := range gs {
		c := &g.conflicts
		c.mu.Lock()
		recent, age := c.recent, g.o.Env.Clock.Now().Sub(c.listedAt)
		c.mu.Unlock()
		if recent != "" && age < deniedPeriod {
			return recent
		}
	}
	return ""
}
