package streams

import (
	"slices"

	"github.com/streambus/streambus/groups/assign"
	"github.com/streambus/streambus/internal/machine"
)

// This file implements reconciliation, which moves a member towards its target assignment by at most one transition per
// heartbeat (Kafka: CurrentAssignmentBuilder). The epochs and states are those that reconcile.go in package consumer
// explains:
//
//	stable      It owns exactly its target tasks for its member epoch.
//	unrevoked   It must revoke tasks. It does not reach the assignment epoch, or get new tasks, until it confirms that.
//	unreleased  It has reached the assignment epoch, but other members still own some of its target tasks.
//
// There are two invariants: an active task never has two owners, and no two members of a process have the same task in
// any role. If a task only changes its role on the same member, such as from standby to active, it does so without
// being revoked first, so that its state can stay in place.

// isReconciledTo reports whether the member is stable at the given assignment epoch.
func (x *current) isReconciledTo(epoch int32) bool { return x.state == stable && x.epoch == epoch }

// reconcile moves a member one transition towards its target assignment. owned lists the tasks that the member reports,
// and is only valid if reportsOwned is set.
func (g *Group) reconcile(s *machine.Step, mb *member, owned *Tasks, reportsOwned bool) {
	if mb.isReconciledTo(g.targetEpoch) {
		return
	}
	x := &reconciler{Group: g, mb: mb, owned: owned, reportsOwned: reportsOwned}
	next := x.next()
	if next == nil || next.equal(&mb.current) {
		return
	}
	g.writeCurrent(s, mb, next)
	if next.state == unrevoked {
		g.startRevocationTimer(s, mb)
	} else {
		mb.rebalance.Stop(s)
	}
}

// reconciler computes one transition of one member.
type reconciler struct {
	*Group
	mb           *member
	owned        *Tasks
	reportsOwned bool
	peers        []*member // the other members in the same process
}

// next returns the member's next state, or nil if it cannot advance.
func (x *reconciler) next() *current {
	switch epoch := x.mb.epoch; x.mb.state {
	case stable, unreleased:
		return x.computeNextAssignment(epoch)
	case unrevoked:
		if x.ownsAny(&x.mb.revoking) {
			return nil
		}
		return x.computeNextAssignment(epoch + 1)
	}
	return x.computeNextAssignment(x.targetEpoch) // a state from a later Kafka version; the member owns nothing
}

// ownsAny reports whether the member may still own any of the tasks. A heartbeat without owned tasks does not confirm a
// revocation.
func (x *reconciler) ownsAny(tasks *Tasks) bool {
	return !tasks.isEmpty() && (!x.reportsOwned || x.owned.intersects(tasks))
}

// computeNextAssignment compares the member's assignment with its target. If the member must revoke tasks that it may
// still own, it becomes unrevoked at the given epoch. Otherwise it advances to the assignment epoch, and receives its
// free target tasks.
func (x *reconciler) computeNextAssignment(epoch int32) *current {
	assigned, target := &x.mb.assigned, &x.mb.target
	for _, mb := range x.order {
		if mb != x.mb && mb.process == x.mb.process {
			x.peers = append(x.peers, mb)
		}
	}
	active, standby, warmup := split(assigned.Active, target.Active), split(assigned.Standby, target.Standby), split(assigned.Warmup, target.Warmup)
	hasUnreleased := active.withhold(x.isActiveTaken)
	hasUnreleased = standby.withhold(x.isStandbyTaken) || hasUnreleased
	hasUnreleased = warmup.withhold(x.isWarmupTaken) || hasUnreleased

	// A task that changes its role on this member is not revoked first. A standby or warm-up task that is to become
	// active keeps its role until the active task is free.
	standby.keep(assigned.Active)
	warmup.convertFrom(&standby, assigned.Standby)
	standby.convertFrom(&warmup, assigned.Warmup)
	_, standby.revoked = standby.revoked.Split(target.Active)
	_, warmup.revoked = warmup.revoked.Split(target.Active)
	revoking := Tasks{active.revoked, standby.revoked, warmup.revoked}
	mustRevoke := x.ownsAny(&revoking)
	becomesActive := func(t assign.Task) bool { return !mustRevoke && active.free.Has(t) }
	standby.keepUntilPromoted(assigned.Standby, target.Active, becomesActive)
	warmup.keepUntilPromoted(assigned.Warmup, target.Active, becomesActive)

	if mustRevoke {
		return x.newState(epoch, unrevoked, Tasks{active.kept, standby.kept, warmup.kept}, revoking)
	}
	state := stable
	if hasUnreleased {
		state = unreleased
	}
	return x.newState(x.targetEpoch, state, Tasks{active.all(), standby.all(), warmup.all()}, Tasks{})
}

// newState builds the member's next state. Active tasks that it already had retain the epoch in which they were
// assigned.
func (x *reconciler) newState(epoch int32, state memberState, assigned, revoking Tasks) *current {
	next := &current{epoch: epoch, previous: x.mb.epoch, state: state, assigned: assigned, revoking: revoking, assignedEpochs: map[assign.Task]int32{}}
	if epoch == x.mb.epoch {
		next.previous = x.mb.previous
	}
	for _, t := range slices.Concat(assigned.Active, revoking.Active) {
		if next.assignedEpochs[t] = x.targetEpoch; x.mb.assigned.Active.Has(t) {
			next.assignedEpochs[t] = x.mb.assignedEpochs[t]
		}
	}
	return next
}

// isActiveTaken reports whether another member must release the task before this member can run it as an active task.
func (x *reconciler) isActiveTaken(t assign.Task) bool {
	owner := x.owners[t]
	return owner != nil && owner != x.mb || x.peerHasReplica(t)
}

// isStandbyTaken reports whether another member of the same process has the task in any role.
func (x *reconciler) isStandbyTaken(t assign.Task) bool {
	owner := x.owners[t]
	return owner != nil && owner != x.mb && owner.process == x.mb.process || x.peerHasReplica(t)
}

// isWarmupTaken is like isStandbyTaken, but also reports true if this member itself has the active task.
func (x *reconciler) isWarmupTaken(t assign.Task) bool {
	owner := x.owners[t]
	return owner != nil && owner.process == x.mb.process || x.peerHasReplica(t)
}

// peerHasReplica reports whether another member of the same process has the task as a standby or warm-up task.
func (x *reconciler) peerHasReplica(t assign.Task) bool {
	return slices.ContainsFunc(x.peers, func(mb *member) bool { return mb.assigned.hasReplica(t) || mb.revoking.hasReplica(t) })
}

// difference is the result of comparing a member's tasks in one role with its target.
type difference struct {
	kept    assign.Tasks // assigned, and in the target
	revoked assign.Tasks // assigned, but not in the target
	free    assign.Tasks // in the target, and not assigned yet
}

func split(assigned, target assign.Tasks) (d difference) {
	d.kept, d.revoked = assigned.Split(target)
	_, d.free = target.Split(assigned)
	return d
}

// all returns the tasks that the member gets if it has nothing to revoke.
func (d *difference) all() assign.Tasks { return assign.NewTasks(slices.Concat(d.kept, d.free)) }

// withhold removes the tasks that other members still have from free, and reports whether there were any.
func (d *difference) withhold(isTaken func(assign.Task) bool) bool {
	n := len(d.free)
	d.free = slices.DeleteFunc(d.free, isTaken)
	return len(d.free) < n
}

// keep moves those of the tasks that are in free to kept, so that they are assigned even during a revocation.
func (d *difference) keep(tasks assign.Tasks) {
	var moved assign.Tasks
	moved, d.free = d.free.Split(tasks)
	d.kept = assign.NewTasks(slices.Concat(d.kept, moved))
}

// convertFrom is like keep for tasks that the member has in another role, and also cancels their revocation in that
// role.
func (d *difference) convertFrom(from *difference, tasks assign.Tasks) {
	moved, _ := d.free.Split(tasks)
	_, from.revoked = from.revoked.Split(moved)
	d.keep(tasks)
}

// keepUntilPromoted keeps the tasks that are to become active, except those that are promoted in this transition.
func (d *difference) keepUntilPromoted(tasks, active assign.Tasks, promoted func(assign.Task) bool) {
	tasks, _ = tasks.Split(active)
	d.kept = assign.NewTasks(slices.Concat(d.kept, slices.DeleteFunc(tasks, promoted)))
}
