package ownership

import (
	"context"
	"errors"
	"log/slog"
	"sync/atomic"
	"time"

	"github.com/streambus/streambus/controller"
	"github.com/streambus/streambus/internal/concurrency/coalesce"
	"github.com/streambus/streambus/internal/concurrency/fifolock"
	"github.com/streambus/streambus/internal/system/env"
	"github.com/streambus/streambus/objstore"
	"github.com/streambus/streambus/objstore/timeline"
)

const (
	// challengeTimeout is how long a running owner has to respond to a challenge. It delays the first write after a
	// crash of all nodes.
	challengeTimeout = 5 * time.Second
	// leaseTime is how long one read of the token permits writes. It must be shorter than challengeTimeout, so that all
	// leases have expired before a challenger takes over.
	leaseTime = 2 * time.Second
	// The active controller and the pollingBrokers active brokers with the lowest IDs check for challenges every
	// pollInterval. The other nodes only refresh their status, every slowPollInterval, which saves requests to the
	// store.
	pollInterval     = time.Second
	pollingBrokers   = 2
	slowPollInterval = 15 * time.Second
	// advanceInterval is how often an owner advances the token. An older snapshot of the disks is stale, even if the
	// original has crashed since.
	advanceInterval = time.Minute
	retryInterval   = 200 * time.Millisecond
	requestTimeout  = 30 * time.Second
)

var (
	errStale = errors.New("another cluster owns this timeline, so this one neither uploads to the object store nor deletes from it; " +
		"see `streambus cluster timeline --help`")
	errForked    = errors.New("the cluster has moved to a new timeline; restart this node to resume its uploads and backups")
	errUndecided = errors.New("waiting to see whether another cluster owns this timeline")
)

// Options configure a Guard. All are required.
type Options struct {
	Env              env.Env
	Logger           *slog.Logger
	Store            *objstore.Store // unguarded, so that the guard can write the token
	NodeID           int32
	Image            func() *controller.Image
	Submit           func(context.Context, controller.Command) (any, error)
	ActiveController func() bool
	// Warehouse selects the token of the Iceberg warehouse. Each store needs its own token, because a clone may be
	// configured with only one of the stores.
	Warehouse bool
}

// Guard decides whether a node may write to the timeline on which it started. It is safe for concurrent use. The
// package comment describes the protocol.
type Guard struct {
	o         Options
	ctx       context.Context
	timeline  string
	object    string
	refreshes coalesce.Group
	last      atomic.Pointer[outcome]
	stale     atomic.Bool // the result of the last comparison with an existing token

	conflicts conflicts

	// stepping serializes the steps of the protocol, and guards candidacy.
	stepping  fifolock.Mutex
	candidacy candidacy
}

// outcome is the result of a refresh.
type outcome struct {
	err      error
	leaseEnd time.Time
}

// New returns a guard. The node must already have the committed metadata, because the guard treats the current token as
// one that a clone may share. The guard permits nothing after ctx has ended.
func New(ctx context.Context, o Options) *Guard {
	image := o.Image()
	g := &Guard{o: o, ctx: ctx, timeline: image.Timeline().ID}
	g.candidacy.initial = g.token().ID
	g.object = tokenPrefix + timeline.Root(image.ClusterID(), g.timeline)
	if o.Warehouse {
		g.object = warehousePrefix + g.object
	}
	g.refreshes = coalesce.Group{Work: g.refresh, Go: func(f func()) { go f() }}
	g.last.Store(&outcome{err: errUndecided})
	return g
}

// Refresh compares the tokens now, and takes the steps of the protocol that need not wait for a challenge.
func (g *Guard) Refresh(ctx context.Context) { g.refreshes.Wait(ctx) }

// Run responds to challenges and advances the token until the guard's context ends.
func (g *Guard) Run() {
	var refreshed time.Time
	for env.Sleep(g.ctx, g.o.Env.Clock, pollInterval) {
		if now := g.o.Env.Clock.Now(); g.polls() || g.last.Load().err == errUndecided || now.Sub(refreshed) >= slowPollInterval {
			refreshed = now
			g.Refresh(g.ctx)
		}
	}
}

// polls reports whether this node is one of those that respond to challenges promptly and advance the token
// periodically.
func (g *Guard) polls() bool {
	lower := 0
	for b := range g.o.Image().Brokers() {
		if b.Active() && b.ID < g.o.NodeID {
			lower++
		}
	}
	return lower < pollingBrokers || g.o.ActiveController()
}

// forked reports whether the cluster has moved to another timeline since this node started.
func (g *Guard) forked() bool { return g.o.Image().Timeline().ID != g.timeline }

func (g *Guard) leased() bool {
	return g.o.Env.Clock.Now().Before(g.last.Load().leaseEnd) && !g.forked() && g.ctx.Err() == nil
}

// Permit returns nil if the node may write or delete now. It renews an expired lease, and waits for the outcome of a
// pending challenge.
func (g *Guard) Permit(ctx context.Context) error {
	deadline := g.o.Env.Clock.Now().Add(3 * challengeTimeout)
	for !g.leased() {
		g.Refresh(ctx)
		if ctx.Err() != nil {
			return ctx.Err()
		}
		err := g.last.Load().err
		if g.ctx.Err() != nil {
			err = errUndecided // the node is stopping, and will cancel ctx
		}
		if err != errUndecided || g.o.Env.Clock.Now().After(deadline) {
			return err
		}
		env.Sleep(ctx, g.o.Env.Clock, retryInterval)
	}
	return nil
}

// Stale reports whether another cluster may have written the objects that this node has read from its timeline so far.
// It never writes to the store.
func (g *Guard) Stale(ctx context.Context) (bool, error) {
	if g.leased() {
		return false, nil
	}
	_, _, err := g.compare(ctx)
	if err == errStale || err == errForked {
		return true, nil
	}
	return false, err
}

// Conflict returns the reason why the node cannot write until an operator intervenes, or "".
func (g *Guard) Conflict() string {
	switch {
	case g.forked():
		return errForked.Error()
	case g.stale.Load():
		return "another cluster holds the writer token of timeline " + g.timeline
	}
	return ""
}
