package consumer

import (
	"slices"

	"github.com/streambus/streambus/groups/assign"
	"github.com/streambus/streambus/internal/machine"
	"github.com/streambus/streambus/kafkaproto"
)

// Reconciliation moves a member towards its target assignment, one step per heartbeat, like Kafka's CurrentAssignmentBuilder.
//
//	stable      it has its target's partitions, and the target's epoch
//	unrevoked   it still has partitions that it must revoke. Until it confirms the revocation, it keeps its epoch
//	unreleased  it has the target's epoch, but others still have some of its partitions
//
// A partition therefore never has two owners: it is reassigned only after its owner has revoked it or been removed.

// isReconciledTo tells whether the member has all that the target of an epoch gives it.
func (x *current) isReconciledTo(epoch int32) bool { return x.state == stable && x.epoch == epoch }

// reconcile takes a member one step towards its target. changed tells that it is subscribed to other topics now: then it loses partitions of the
// others at once. owned is what it says that it has; tells is false if it says nothing.
func (g *Group) reconcile(s *machine.Step, mb *member, changed bool, owned assign.Partitions, tells bool) {
	if !changed && mb.isReconciledTo(g.targetEpoch) {
		return
	}
	x := &step{Group: g, mb: mb, owned: owned, tells: tells}
	next := x.next(changed)
	if next == nil || next.equal(&mb.current) {
		return
	}
	g.writeCurrent(s, mb, next)
	switch {
	case mb.classic != nil: // it has other timers
	case next.state == unrevoked:
		g.extend(s, &mb.rebalance, rebalanceTimer, mb, mb.rebalanceTime())
	default:
		mb.rebalance.Stop(s)
	}
}

func (x *current) equal(y *current) bool {
	return x.epoch == y.epoch && x.previous == y.previous && x.state == y.state && x.assigned.equal(y.assigned) && x.revoking.equal(y.revoking)
}

// step is one step of a member.
type step struct {
	*Group
	mb    *member
	owned assign.Partitions
	tells bool
}

// next returns what the member is to be now; nil if it has to stay as it is.
func (x *step) next(changed bool) *current {
	mb := x.mb
	switch mb.state {
	case stable:
		if mb.epoch == x.targetEpoch {
			return x.withoutUnsubscribed()
		}
	case unrevoked:
		if x.owns(mb.revoking) {
			if changed {
				return x.withoutUnsubscribed()
			}
			return nil
		}
	case unreleased:
	default: // a state of a later version of Kafka; the member has nothing
		return x.towardsTarget(x.targetEpoch)
	}
	return x.towardsTarget(mb.epoch)
}

// owns tells whether the member may still have one of these partitions.
func (x *step) owns(revoking holding) bool {
	if !x.tells {
		return true
	}
	for _, t := range x.owned {
		of := revoking.of(t.Topic)
		if slices.ContainsFunc(t.Partitions, func(p int32) bool { return slices.Contains(of.partitions, p) }) {
			return true
		}
	}
	return false
}

// isSubscribed tells whether the member is subscribed to a topic that exists.
func (x *step) isSubscribed(id kafkaproto.TopicID) bool {
	topic, ok := x.cluster.Topics.TopicByID(id)
	if !ok {
		return false
	}
	_, named := slices.BinarySearch(x.mb.topics, topic.Name)
	return named || x.mb.pattern != "" && x.isMatch(x.mb.pattern, topic.Name)
}

// withoutUnsubscribed takes away the topics that the member is not subscribed to any more.
func (x *step) withoutUnsubscribed() *current {
	mb := x.mb
	next := current{epoch: mb.epoch, previous: mb.previous, state: mb.state, revoking: mb.revoking}
	for _, t := range mb.assigned {
		if x.isSubscribed(t.topic) {
			next.assigned = append(next.assigned, t)
		} else {
			next.revoking = next.revoking.union(t)
		}
	}
	switch {
	case len(next.assigned) == len(mb.assigned):
		return nil
	case x.owns(next.revoking):
		next.state = unrevoked
	default:
		next.revoking = mb.revoking // it does not have them any more
	}
	return &next
}

// union adds a topic, or partitions of one that is there.
func (h holding) union(t held) holding {
	i, ok := slices.BinarySearchFunc(h, t.topic, func(a held, id kafkaproto.TopicID) int { return assign.Compare(a.topic, id) })
	if !ok {
		return slices.Insert(slices.Clone(h), i, t)
	}
	out := slices.Clone(h)
	out[i] = held{topic: t.topic, partitions: slices.Concat(h[i].partitions, t.partitions), epochs: slices.Concat(h[i].epochs, t.epochs)}
	out[i : i+1].sort()
	return out
}

// towardsTarget compares what the member has with its target. epoch is that of the member, which it keeps as long as it has to give up partitions.
func (x *step) towardsTarget(epoch int32) *current {
	d := x.difference()
	if len(d.revoking) > 0 && x.owns(d.revoking) {
		return &current{epoch: epoch, previous: x.mb.before(epoch), state: unrevoked, assigned: d.kept, revoking: d.revoking}
	}
	next := &current{epoch: x.targetEpoch, previous: x.mb.before(x.targetEpoch), state: stable, assigned: d.all}
	if d.waits {
		next.state = unreleased
	}
	return next
}

// before returns the epoch that the member had before it gets to another one.
func (x *current) before(epoch int32) int32 {
	if epoch == x.epoch {
		return x.previous
	}
	return x.epoch
}

// difference is what a member's target changes for it.
type difference struct {
	kept     holding // has, and is to have
	all      holding // the same, and what of the target is free
	revoking holding // has, and is not to have
	waits    bool    // others have some of the target
}

func (x *step) difference() (d difference) {
	has, target := x.mb.assigned, x.mb.target
	for len(has) > 0 || len(target) > 0 {
		var had held
		var wanted []int32
		order := 0
		switch {
		case len(has) == 0:
			order = 1
		case len(target) == 0:
			order = -1
		default:
			order = assign.Compare(has[0].topic, target[0].Topic)
		}
		if order <= 0 {
			had, has = has[0], has[1:]
		}
		if order >= 0 {
			had.topic, wanted, target = target[0].Topic, target[0].Partitions, target[1:]
		}
		if !x.isSubscribed(had.topic) {
			wanted = nil
		}
		d.addTopic(x, had, wanted)
	}
	return d
}

func (d *difference) addTopic(x *step, had held, wanted []int32) {
	kept, all, revoking := held{topic: had.topic}, held{topic: had.topic}, held{topic: had.topic}
	i := 0
	for _, p := range wanted {
		for ; i < len(had.partitions) && had.partitions[i] < p; i++ {
			revoking.add(had.partitions[i], had.epochs[i])
		}
		switch {
		case i < len(had.partitions) && had.partitions[i] == p:
			kept.add(p, had.epochs[i])
			all.add(p, had.epochs[i])
			i++
		case x.isFree(had.topic, p, x.mb):
			all.add(p, x.targetEpoch)
		default:
			d.waits = true
		}
	}
	for ; i < len(had.partitions); i++ {
		revoking.add(had.partitions[i], had.epochs[i])
	}
	d.kept, d.all, d.revoking = d.kept.with(kept), d.all.with(all), d.revoking.with(revoking)
}
