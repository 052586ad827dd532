package resources

import (
	"cmp"
	"context"
	"fmt"
	"log/slog"
	"maps"
	"slices"
	"time"

	corev1 "k8s.io/api/core/v1"
	apierrors "k8s.io/apimachinery/pkg/api/errors"
	"sigs.k8s.io/controller-runtime/pkg/client"
)

const (
	sweepInterval = 2 * time.Second
	sweepTimeout  = 2 * time.Minute
)

// runSweeps sweeps until ctx ends.
func (c *reconciler) runSweeps(ctx context.Context) error {
	for interval := sweepInterval; sleep(ctx, interval); {
		err := c.sweep(ctx)
		if ctx.Err() != nil || apierrors.IsConflict(err) {
			continue
		}
		c.sweepErr.Store(&err)
		interval = sweepInterval
		if err != nil {
			slog.Warn("deletion failed, retrying", "kind", c.kind, "error", err)
			interval = unavailableInterval
		}
	}
	return nil
}

// sweep cancels the scheduled deletions that have a successor, and runs those that are due. One that fails does not hold up the others.
func (c *reconciler) sweep(ctx context.Context) (failure error) {
	ctx, cancel := context.WithTimeout(ctx, sweepTimeout)
	defer cancel()
	for uid, r := range c.gone.Range {
		if err := c.finalize(ctx, r.(*resource)); hasReason(err, reasonDeletionQueued) {
			break
		} else if err != nil {
			failure = err
			continue
		}
		c.gone.Delete(uid)
	}
	service, err := c.readService(ctx)
	if err != nil {
		return err
	}
	failure = cmp.Or(failure, c.migrateSchedule(ctx, service))
	stored, pending, err := c.readSchedule(ctx)
	if err != nil || len(pending) == 0 {
		return cmp.Or(err, failure)
	}
	if stored.text == "" { // a restart would lose the schedule
		failure = cmp.Or(failure, c.updateSchedule(ctx, func(schedule) error { return nil }))
	}
	return cmp.Or(failure, c.runSchedule(ctx, service, pending))
}

// runSchedule settles or postpones the pending deletions, and stores the result.
func (c *reconciler) runSchedule(ctx context.Context, service *corev1.Service, pending schedule) (failure error) {
	// The cache can lack a resource that was just created, so the API server confirms that a deletion has no successor. One that is created
	// after the list is applied only when the deletion is complete.
	reader, now := c.cache, c.now()
	if slices.ContainsFunc(slices.Collect(maps.Values(pending)), func(d deletion) bool { return !now.Before(d.Due) }) {
		c.applying.Lock()
		defer c.applying.Unlock()
		reader = c.api
	}
	candidates, err := c.byTarget(ctx, reader)
	if err != nil {
		return err
	}
	changes := map[string]*deletion{} // nil: settled
	for _, id := range slices.Sorted(maps.Keys(pending)) {
		d := pending[id]
		next := c.successor(d, candidates[d.Target])
		if next == nil {
			d = c.postpone(service, d, candidates[d.Target], now)
		}
		if !d.Due.Equal(pending[id].Due) {
			changes[id] = &d
		}
		if next == nil && now.Before(d.Due) || next != nil && next.deleting() && next.ownedID() == id {
			continue // in the second case, finalize has yet to decide
		}
		if err := c.settle(ctx, service, id, d, next); err != nil {
			failure = cmp.Or(failure, fmt.Errorf("%s %s: %w", c.kind, d.Target, err))
			continue
		}
		changes[id] = nil
	}
	if len(changes) == 0 {
		return failure
	}
	return cmp.Or(failure, c.updateSchedule(ctx, func(current schedule) error {
		for id, d := range changes {
			switch {
			case !current[id].Due.Equal(pending[id].Due): // it was cancelled or scheduled again
			case d == nil:
				delete(current, id)
			default:
				current[id] = *d
			}
		}
		return nil
	}))
}

// byTarget returns the resources that name each topic or user, in order of precedence.
func (c *reconciler) byTarget(ctx context.Context, reader client.Reader) (map[string][]*resource, error) {
	all, err := c.list(ctx, reader)
	slices.SortFunc(all, c.precedence)
	groups := map[string][]*resource{}
	for _, r := range all {
		target := c.handler.target(r)
		groups[target] = append(groups[target], r)
	}
	return groups, err
}

// successor returns the resource that cancels a deletion, or nil. One that is unmanaged or lacks its label does so too, except that a
// forgotten copy from before the deletion must not keep a user's access.
func (c *reconciler) successor(d deletion, candidates []*resource) *resource {
	if i := slices.IndexFunc(candidates, c.contends); i >= 0 {
		return candidates[i]
	}
	for _, r := range candidates {
		forgotten := c.kind == userKind && r.GetCreationTimestamp().Unix() < d.Began.Unix()
		unlabelled := r.GetLabels()[clusterLabel] == "" && r.GetLabels()[strimziClusterLabel] == ""
		if (c.serves(r) || unlabelled) && !r.deleting() && !forgotten {
			return r
		}
	}
	return nil
}

// settle hands a topic or user over to the next resource if there is one, and otherwise deletes it.
func (c *reconciler) settle(ctx context.Context, service *corev1.Service, id string, d deletion, next *resource) error {
	var retained string
	var err error
	if next != nil {
		retained = next.describe() + " names it"
		if c.contends(next) {
			err = c.handler.handOver(ctx, id, next)
		}
	} else if retained, err = c.unintended(service, d); err == nil && retained == "" {
		err = c.kafka.do(ctx, func(s *session) (err error) {
			retained, err = c.handler.remove(ctx, s, id, d)
			return err
		})
	}
	if err != nil {
		return err
	}
	reason, message := "Deleted", d.Target+" was deleted."
	if retained != "" {
		reason = "Retained"
		message = fmt.Sprintf("%s was not deleted, because %s.", d.Target, retained)
	}
	slog.Info("scheduled deletion ended", "kind", c.kind, "outcome", message)
	c.deletionEvent(service, d, corev1.EventTypeNormal, reason, message)
	return nil
}

// deletionEvent records an event on the Service, because the resource is gone.
func (c *reconciler) deletionEvent(service *corev1.Service, d deletion, severity, reason, message string) {
	// Without the related object, the recorder would merge the events of different targets.
	related := &corev1.ObjectReference{APIVersion: d.APIVersion, Kind: c.kind, Namespace: c.Namespace, Name: d.Target}
	c.events.Eventf(service, related, severity, reason, "Delete", "%s: %s", c.kind, message)
}
