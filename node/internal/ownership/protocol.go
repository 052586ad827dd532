package ownership

import (
	"context"
	"errors"
	"fmt"
	"time"

	"github.com/streambus/streambus/controller"
	"github.com/streambus/streambus/kafkaproto"
)

// claim is a node's progress towards the permission to write.
type claim struct {
	initial  string    // ID of the cluster's token when the claim began; a clone may have it too
	owner    bool      // the store has taken a later token
	sequence uint64    // of the store's token, as last read
	seenAt   time.Time // when that sequence number was first read

	challenged   storedToken // with the challenge whose timeout is running
	challengedAt time.Time
}

// maxSteps bounds the retries of nodes that compete for the token.
const maxSteps = 8

// refresh takes steps until the permission is decided or depends on a challenge.
func (g *Guard) refresh() {
	g.mu.Lock()
	defer g.mu.Unlock()
	ctx, cancel := context.WithTimeout(g.ctx, requestTimeout)
	defer cancel()
	for range maxSteps {
		began := g.o.Env.Clock.Now()
		permitted, err := g.step(ctx, began)
		if permitted || olderController(err) {
			g.last.Store(&outcome{leaseEnd: began.Add(leaseTime)})
			return
		}
		if err != nil {
			if err != errUndecided {
				g.claim.challenged.Challenge = "" // restarts the timeout: the owner may have been unable to respond
			}
			g.last.Store(&outcome{err: err})
			return
		}
	}
	g.last.Store(&outcome{err: errUndecided})
}

// olderController reports whether the active controller cannot issue tokens. A cluster that is not stale then writes as that release does.
func olderController(err error) bool { return errors.Is(err, kafkaproto.ErrUnsupportedVersion) }

// step permits writes, fails, or makes one change after which the tokens must be compared again.
func (g *Guard) step(ctx context.Context, now time.Time) (permitted bool, err error) {
	own, stored, err := g.compare(ctx)
	if err != nil {
		return false, err
	}
	c := &g.claim
	if stored.exists() && stored.Sequence < c.sequence { // another store, such as a mount that has come back
		*c = claim{initial: own.ID}
	}
	if stored.Sequence != c.sequence {
		c.sequence = stored.Sequence
		c.seenAt = now
	}
	current := stored.exists() && stored.ID == own.ID
	c.owner = c.owner || current && own.ID != c.initial
	// A token from before the start needs a challenge, even if it replaces the store's: it may have been issued for a copy of this store.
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
		if foreign = stored.foreign(own, history); foreign { // or this node's metadata lags
			if err := g.syncMetadata(ctx); err != nil && !olderController(err) {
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

// challenge gives a running owner time to advance the token, and advances it otherwise.
func (g *Guard) challenge(ctx context.Context, now time.Time, own controller.WriterToken, stored storedToken) error {
	if err := g.syncMetadata(ctx); err != nil || own != g.token() {
		return err
	}
	c := &g.claim
	switch {
	case own.Recovered && c.challenged.exists() && c.challenged.ID != stored.ID: // the cluster that was thought lost has responded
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

// issue commits the next token, unless another node does so first. The next step writes it to the store.
func (g *Guard) issue(ctx context.Context, own controller.WriterToken, stored storedToken) error {
	return g.submit(ctx, controller.SwapWriterToken{Old: own, New: g.successor(own, stored)})
}

// successor returns the token that follows own. Only a node that owns the timeline continues the branch: any other may be a clone's.
// The caller holds g.mu, unless it passes no stored token.
func (g *Guard) successor(own controller.WriterToken, stored storedToken) controller.WriterToken {
	branch := g.randomID()
	if stored.exists() && g.claim.owner {
		branch = own.Branch()
	}
	return controller.WriterToken{
		Sequence: max(own.Sequence, stored.Sequence) + 1, ID: branch + g.randomID(), Replaces: stored.ID,
		IssuedAt: kafkaproto.Timestamp(g.o.Env.Clock.Now().UnixMilli()),
	}
}

// Release advances the token at the cluster's shutdown, after the guard's context has ended. That makes all earlier snapshots stale, and
// spares the next start a challenge.
func (g *Guard) Release(ctx context.Context) error {
	g.mu.Lock()
	defer g.mu.Unlock()
	if !g.claim.owner {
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
