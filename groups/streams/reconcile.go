package streams

import (
	"slices"

	"github.com/streambus/streambus/groups/assign"
	"github.com/streambus/streambus/internal/machine"
)

// Reconciliation moves a member towards its target assignment, one step per heartbeat, like Kafka's CurrentAssignmentBuilder.
//
//	stable      it has its target's tasks, and the target's epoch
//	unrevoked   it still runs tasks that it must revoke. Until it confirms the revocation, it keeps its epoch
//	unreleased  it has the target's epoch, but others still run some of its tasks
//
// So an active task never has two members, and no process has two copies of a task's state. Where a member has a standby task that is to be active, or the other
// way round, it changes in one step, so that the state can stay where it is.

// isReconciledTo tells whether the member has all that the target of an epoch gives it.
func (x *current) isReconciledTo(epoch int32) bool { return x.state == stable && x.epoch == epoch }

// reconcile takes a member one step towards its target. owned is what it says that it runs; tells is false if it says nothing.
func (g *Group) reconcile(s *machine.Step, mb *member, owned *Tasks, tells bool) {
	if mb.isReconciledTo(g.targetEpoch) {
		return
	}
	x := &step{Group: g, mb: mb, owned: owned, tells: tells}
	next := x.next()
	if next == nil || next.equal(&mb.current) {
		return
	}
	g.writeCurrent(s, mb, next)
	if next.state == unrevoked {
		g.beginRebalance(s, mb)
	} else {
		mb.rebalance.Stop(s)
	}
}

// step is one step of a member.
type step struct {
	*Group
	mb    *member
	owned *Tasks
	tells bool
	peers []*member // other threads of its process
}

// next returns what the member is to be now; nil if it has to stay as it is.
func (x *step) next() *current {
	switch epoch := x.mb.epoch; x.mb.state {
	case stable, unreleased:
		return x.towardsTarget(epoch)
	case unrevoked:
		if x.runs(&x.mb.revoking) {
			return nil
		}
		return x.towardsTarget(epoch + 1)
	}
	return x.towardsTarget(x.targetEpoch) // a state of a later version of Kafka; the member has nothing
}

// runs tells whether the member may still run one of these tasks.
func (x *step) runs(tasks *Tasks) bool { return !tasks.isEmpty() && (!x.tells || x.owned.meets(tasks)) }

// towardsTarget compares what the member runs with its target. epoch is that of the member as long as it has to give up tasks.
func (x *step) towardsTarget(epoch int32) *current {
	has, target := &x.mb.assigned, &x.mb.target
	for _, mb := range x.order {
		if mb != x.mb && mb.process == x.mb.process {
			x.peers = append(x.peers, mb)
		}
	}
	active, standby, warmup := split(has.Active, target.Active), split(has.Standby, target.Standby), split(has.Warmup, target.Warmup)
	waits := active.wait(x.isActiveTaken)
	waits = standby.wait(x.isStandbyTaken) || waits
	waits = warmup.wait(x.isWarmupTaken) || waits

	// What changes its role on this member is not given up before. A copy that is to become active stays one until it can.
	standby.keep(has.Active)
	warmup.take(&standby, has.Standby)
	standby.take(&warmup, has.Warmup)
	_, standby.gone = standby.gone.Split(target.Active)
	_, warmup.gone = warmup.gone.Split(target.Active)
	revoking := Tasks{active.gone, standby.gone, warmup.gone}
	mustRevoke := x.runs(&revoking)
	becomesActive := func(t assign.Task) bool { return !mustRevoke && active.free.Has(t) }
	standby.promote(has.Standby, target.Active, becomesActive)
	warmup.promote(has.Warmup, target.Active, becomesActive)

	if mustRevoke {
		return x.with(epoch, unrevoked, Tasks{active.kept, standby.kept, warmup.kept}, revoking)
	}
	state := stable
	if waits {
		state = unreleased
	}
	return x.with(x.targetEpoch, state, Tasks{active.all(), standby.all(), warmup.all()}, Tasks{})
}

// with returns the member's next state.
func (x *step) with(epoch int32, state memberState, assigned, revoking Tasks) *current {
	next := &current{epoch: epoch, previous: x.mb.epoch, state: state, assigned: assigned, revoking: revoking, since: map[assign.Task]int32{}}
	if epoch == x.mb.epoch {
		next.previous = x.mb.previous
	}
	for _, t := range slices.Concat(assigned.Active, revoking.Active) {
		if next.since[t] = x.targetEpoch; x.mb.assigned.Active.Has(t) {
			next.since[t] = x.mb.since[t]
		}
	}
	return next
}

// isActiveTaken tells whether somebody has yet to give up a task before the member can run it.
func (x *step) isActiveTaken(t assign.Task) bool {
	owner := x.owners[t]
	return owner != nil && owner != x.mb || x.hasCopyNearby(t)
}

func (x *step) isStandbyTaken(t assign.Task) bool {
	owner := x.owners[t]
	return owner != nil && owner != x.mb && owner.process == x.mb.process || x.hasCopyNearby(t)
}

func (x *step) isWarmupTaken(t assign.Task) bool {
	owner := x.owners[t]
	return owner != nil && owner.process == x.mb.process || x.hasCopyNearby(t)
}

// hasCopyNearby tells whether another thread of the process has a copy of the task's state.
func (x *step) hasCopyNearby(t assign.Task) bool {
	return slices.ContainsFunc(x.peers, func(mb *member) bool { return mb.assigned.copies(t) || mb.revoking.copies(t) })
}

// difference is what the target changes for one role.
type difference struct {
	kept assign.Tasks // has, and is to have
	gone assign.Tasks // has, and is not to have
	free assign.Tasks // is to have, and can have now
}

func split(has, target assign.Tasks) (d difference) {
	d.kept, d.gone = has.Split(target)
	_, d.free = target.Split(has)
	return d
}

// all are the tasks that the member has if it need not give up any.
func (d *difference) all() assign.Tasks { return assign.NewTasks(slices.Concat(d.kept, d.free)) }

// wait leaves out the tasks that others still have, and tells whether there are any.
func (d *difference) wait(isTaken func(assign.Task) bool) bool {
	n := len(d.free)
	d.free = slices.DeleteFunc(d.free, isTaken)
	return len(d.free) < n
}

// keep gives the member those of the tasks at once that it is to have.
func (d *difference) keep(tasks assign.Tasks) {
	var now assign.Tasks
	now, d.free = d.free.Split(tasks)
	d.kept = assign.NewTasks(slices.Concat(d.kept, now))
}

// take is keep for tasks that the member has in another role, which then need not be given up.
func (d *difference) take(from *difference, tasks assign.Tasks) {
	now, _ := d.free.Split(tasks)
	_, from.gone = from.gone.Split(now)
	d.keep(tasks)
}

// promote keeps the copies that are to become active, but for those that do so now.
func (d *difference) promote(tasks, active assign.Tasks, now func(assign.Task) bool) {
	tasks, _ = tasks.Split(active)
	d.kept = assign.NewTasks(slices.Concat(d.kept, slices.DeleteFunc(tasks, now)))
}
