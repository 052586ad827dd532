package ownership

import (
	"context"
	"fmt"
	"time"

	"github.com/streambus/streambus/controller"
	"github.com/streambus/streambus/kafkaproto"
)

// candidacy is a node's progress towards the permission to write. It exists only in memory, so every process, including a
// clone's, must establish ownership again.
type candidacy struct {
	initial  string    // the ID of the cluster's token when the candidacy began; a clone may have it too
	owner    bool      // the store has been seen to hold a later token of this cluster
	sequence uint64    // of the store's token, as last read
	seenAt   time.Time // when that sequence number was first read

	challenged   storedToken // the stored token with the challenge whose timeout is running
	challengedAt time.Time
}

// maxSteps bounds the steps of one refresh, which repeat while nodes compete for the token.
const maxSteps = 8

// refresh runs steps until writes are permitted or denied, or the result depends on a pending challenge. A lease counts
// from before the step's read of the store, so a slow response cannot extend it past a challenger's timeout.
func (g *Guard) refresh() {
	g.stepping.Lock()
	defer g.stepping.Unlock()
	ctx, cancel := context.WithTimeout(g.ctx, requestTimeout)
	defer cancel()
	for range maxSteps {
		began := g.o.Env.Clock.Now()
		permitted, err := g.step(ctx, began)
		if permitted {
			g.last.Store(&outcome{leaseEnd: began.Add(leaseTime)})
			return
		}
		if err != nil {
			if err != errUndecided {
				g.candidacy.challenged.Challenge = "" // restarts the timeout: the owner may have been unable to respond
			}
			g.last.Store(&outcome{err: err})
			if err == errStale {
				g.markConflict(ctx)
			}
			return
		}
	}
	g.last.Store(&outcome{err: errUndecided})
}

// step compares the cluster's token (own) with the store's (stored), and makes at most one change. It returns true if
// the node may write, an error if it may not, and neither if the tokens must be compared again.
//
// After compare has succeeded, stored is missing, own, or a predecessor of own, unless own is Recovered. The node
// becomes an owner when the store holds own, and own is newer than the candidacy: no copy of the disks from before this
// startup can have that token. The first matching case then applies:
//
//  1. The store is behind the metadata, and this node may complete the advance. It may if it is an owner, or if the
//     advance is unfinished. The terms of unfinished are: own was issued to replace exactly this stored token; it was
//     issued after the candidacy began, and so by an owner or at the end of a challenge; and it is not left over from
//     before a recovery.
//  2. A new token is needed without waiting. Either the store has none or it was released, so there is no owner to
//     challenge. Or this node is an owner and must respond to a challenge. It gets no lease until it has.
//  3. The node is not an owner yet, so it challenges, even if the tokens match.
//  4. The token is due for its periodic advance. A failure to commit it does not block writes, because the node still
//     owns the current token.
//
// Otherwise the node is an owner and the token is current and unchallenged, so it may write.
func (g *Guard) step(ctx context.Context, now time.Time) (permitted bool, err error) {
	own, stored, err := g.compare(ctx)
	if err != nil {
		return false, err
	}
	c := &g.candidacy
	// A token never goes back, so this is another store, such as a mount that has returned. Ownership does not carry
	// over.
	if stored.exists() && stored.Sequence < c.sequence {
		*c = candidacy{initial: own.ID}
	}
	if stored.Sequence != c.sequence {
		c.sequence = stored.Sequence
		c.seenAt = now
	}
	current := stored.exists() && stored.ID == own.ID
	c.owner = c.owner || current && own.ID != c.initial
	// A token from before the candidacy needs a challenge even if it replaces the store's, because it may have been issued
	// for a copy of this store.
	unfinished := stored.ID == own.Replaces && own.ID != c.initial && !own.Recovered
	switch {
	case !current && (c.owner || unfinished):
		return false, g.write(ctx, stored.replacedBy(own))
	case !stored.exists(), stored.Released, c.owner && stored.Challenge != "":
		return false, g.issue(ctx, own, stored)
	case !c.owner:
		return false, g.challenge(ctx, now, own, stored)
	case now.Sub(c.seenAt) >= advanceInterval && g.polls():
		c.seenAt = now // without a quorum, writes continue with the current token
		ctx, cancel := context.WithTimeout(ctx, pollInterval)
		defer cancel()
		return g.issue(ctx, own, stored) != nil, nil
	}
	return true, nil
}

// compare reads both tokens. It returns errStale or errForked if the cluster does not own the guard's timeline.
//
// An unknown token in the store proves nothing yet: another node of this cluster may have issued it, and this node's
// image may lag. But every token is committed before it is stored. So compare waits for the committed metadata, and
// starts over if that has changed the cluster's token.
//
// A Recovered cluster is not stale, because it may have lost the record of its own tokens; challenge decides instead. A
// missing token leaves the previous result unchanged, so deleting it does not let a running stale node write.
func (g *Guard) compare(ctx context.Context) (own controller.WriterToken, stored storedToken, err error) {
	var foreign bool
	for {
		var history controller.TokenHistory
		own, history = g.tokenAndHistory()
		if g.forked() {
			return own, stored, errForked
		}
		if stored, err = g.read(ctx); err != nil {
			return own, stored, err
		}
		if foreign = stored.foreign(own, history); foreign { // unless this node's metadata lags
			if err := g.syncMetadata(ctx); err != nil {
				return own, stored, err
			}
		}
		if own == g.token() {
			break
		}
	}
	if stale := foreign && !own.Recovered; stored.exists() && !g.stale.Swap(stale) && stale {
		g.o.Logger.Error("timeline conflict", "timeline", g.timeline, "error", errStale)
	}
	if g.stale.Load() {
		return own, stored, errStale
	}
	return own, stored, nil
}

// challenge advances the challenge of a node that is not an owner yet. It returns errUndecided while the timeout is
// running. It first confirms that own is the committed token, because another node of the cluster may already have
// responded. The cases are:
//
//  1. The cluster is Recovered, and the stored token has changed since the challenge, to one that is not own. So the
//     cluster that was presumed lost is still running. Clearing Recovered makes this cluster stale.
//  2. The store has no challenge, so the node adds one.
//  3. The node reads this challenge for the first time, and starts the timeout. Only now is the challenge known to be
//     visible to an owner. It may be another node's: starting nodes share one challenge, since replacing it would
//     restart each other's timeouts.
//  4. The same challenge is still there after challengeTimeout, so no owner responds and all leases have expired. The
//     node issues the next token. now precedes the read, so that read was made after the timeout.
func (g *Guard) challenge(ctx context.Context, now time.Time, own controller.WriterToken, stored storedToken) error {
	if err := g.syncMetadata(ctx); err != nil || own != g.token() {
		return err
	}
	c := &g.candidacy
	switch {
	case own.Recovered && c.challenged.exists() && c.challenged.ID != stored.ID:
		conceded := own
		conceded.Recovered = false
		return g.submit(ctx, controller.SwapWriterToken{Old: own, New: conceded})
	case stored.Challenge == "":
		c.challenged = stored
		stored.Challenge = g.randomID()
		return g.write(ctx, stored)
	case stored.Challenge != c.challenged.Challenge:
		c.challenged = stored
		c.challengedAt = g.o.Env.Clock.Now()
	case now.Sub(c.challengedAt) >= challengeTimeout:
		return g.issue(ctx, own, stored)
	}
	return errUndecided
}

// issue commits the next token to the metadata, unless another node does so first. The next step writes it to the
// store.
func (g *Guard) issue(ctx context.Context, own controller.WriterToken, stored storedToken) error {
	return g.submit(ctx, controller.SwapWriterToken{Old: own, New: g.successor(own, stored)})
}

// successor returns the token that follows own. Only an owner continues the branch. Any other node may belong to a
// clone and begins a new one, so that two copies of a cluster never extend the same branch (controller.TokenHistory).
// The sequence number also exceeds the store's, which a recovered cluster may not have reached.
//
// The caller must hold g.stepping, unless stored is the zero value.
func (g *Guard) successor(own controller.WriterToken, stored storedToken) controller.WriterToken {
	branch := g.randomID()
	if stored.exists() && g.candidacy.owner {
		branch = own.Branch()
	}
	return controller.WriterToken{
		Sequence: max(own.Sequence, stored.Sequence) + 1, ID: branch + g.randomID(), Replaces: stored.ID,
		IssuedAt: kafkaproto.Timestamp(g.o.Env.Clock.Now().UnixMilli()),
	}
}

// Release advances the token when the cluster shuts down, after the guard's context has ended. That makes all earlier
// snapshots stale. It marks the stored token as released, so that the next startup needs no challenge.
func (g *Guard) Release(ctx context.Context) error {
	g.stepping.Lock()
	defer g.stepping.Unlock()
	if !g.candidacy.owner {
		return nil
	}
	own, stored, err := g.compare(ctx)
	if err != nil || stored.ID != own.ID {
		return err
	}
	next := g.successor(own, stored)
	if err := g.submit(ctx, controller.SwapWriterToken{Old: own, New: next}); err != nil || g.token() != next {
		return err
	}
	stored = stored.replacedBy(next)
	stored.Released = true
	return g.write(ctx, stored)
}

func (g *Guard) token() controller.WriterToken {
	own, _ := g.tokenAndHistory()
	return own
}

func (g *Guard) tokenAndHistory() (controller.WriterToken, controller.TokenHistory) {
	t := g.o.Image().Timeline()
	if g.o.Warehouse {
		return t.WarehouseToken, t.WarehouseTokenHistory
	}
	return t.Token, t.TokenHistory
}

func (g *Guard) randomID() string { return fmt.Sprintf("%016x", g.o.Env.Rand.Uint64()) }

// syncMetadata returns once this node has applied all committed metadata. It submits a swap that changes nothing as a
// barrier.
func (g *Guard) syncMetadata(ctx context.Context) error {
	return g.submit(ctx, controller.SwapWriterToken{})
}

func (g *Guard) submit(ctx context.Context, c controller.SwapWriterToken) error {
	var command controller.Command = c
	if g.o.Warehouse {
		command = controller.SwapWarehouseToken(c)
	}
	_, err := g.o.Submit(ctx, command)
	return err
}
