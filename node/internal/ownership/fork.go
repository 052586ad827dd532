package ownership

import (
	"context"
	"errors"

	"github.com/streambus/streambus/controller"
	"github.com/streambus/streambus/kafkaproto"
)

// revocationLead is added to the sequence number of a revoking token. That puts it ahead of any token that the previous
// owner has issued and not yet stored, which matters to release 0.4.0, because it compares only sequence numbers.
const revocationLead = 1 << 32

var errNoConflict = errors.New("no other cluster owns timeline")

// Fork moves a stale cluster to a new child timeline, to which each node writes after its next restart. The cluster
// cannot simply resume the old timeline, whose manifests and backup describe the other cluster's history by now.
//
// With revoke, it first makes the other cluster stale too, so that no cluster deletes the inherited objects.
func (g *Guard) Fork(revoke bool) (controller.Timeline, error) {
	ctx, cancel := context.WithTimeout(g.ctx, requestTimeout)
	defer cancel()
	own, _, err := g.compare(ctx)
	switch err {
	case nil:
		err = kafkaproto.ErrInvalidRequest.With("%w %s; run the command on the cluster that reports timeline_conflict", errNoConflict, g.timeline)
	case errStale, errForked:
		err = g.syncMetadata(ctx) // without a controller, the command must fail before it has any effect
	}
	marker := g.markerName()
	if err == nil && revoke {
		err = g.revoke(ctx)
	}
	if err == nil && !g.forked() {
		err = g.submit(ctx, controller.SwapWriterToken{Old: own, New: g.successor(own, storedToken{}), Fork: max(g.o.Env.Rand.Uint64(), 1)})
	}
	if err == nil && !g.forked() {
		err = kafkaproto.ErrInvalidRequest.With("the writer token has changed meanwhile; run the command again")
	}
	forked := g.o.Image().Timeline()
	if err == nil {
		_ = g.o.Store.Delete(ctx, marker) // or it expires
		g.o.Logger.Warn("timeline forked, restart all nodes", "timeline", forked.ID, "parent", g.timeline, "takeOver", revoke)
	}
	return forked, err
}

// revoke stores a random token that no cluster has issued, which makes every cluster on the timeline stale.
func (g *Guard) revoke(ctx context.Context) error {
	id := g.randomID()
	for {
		stored, err := g.read(ctx)
		if err != nil || stored.ID == id {
			return err
		}
		if err := g.write(ctx, stored.replacedBy(controller.WriterToken{Sequence: stored.Sequence + revocationLead, ID: id})); err != nil {
			return err
		}
	}
}
