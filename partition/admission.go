package partition

// When a leader accepts a write
//
// decideWrite is the only rule. An append asks it before its batches are validated, and again under roleMu, just before the log gets them.
// The replica's state is the first of these that applies:
//
//	state          the replica                                      writes
//	notLeading     follows, has no leader, or has failed            are rejected
//	unconfirmed    may have been replaced (authority.go)            are rejected
//	awaitingStore  may lack tiered records (store_wait.go)          are rejected
//	rollingBack    is being returned to Apache Kafka                are rejected
//	handingOver    is choosing its successor (handover.go)          of producers that expect a response are held
//	resuming       has just been paused, with no lease (resume.go)  are accepted only if a follower has to confirm them
//	serving                                                         are accepted
//
// A write that the state permits must also suit the topic, and min.insync.replicas. A topic may accept only markers for a while.
//
// A held append is a rejection whose response waits in Partition.held until the state ends, and can then name the new leader. An earlier
// response would send the producer back here, and use up its retries. Other writes continue during a handover. Coordinators and mirrors
// repeat theirs safely. A batch with acks=0 would be lost if it were rejected, whereas it probably reaches the successor if it is appended.

import (
	"github.com/streambus/streambus/kafkaproto"
	"github.com/streambus/streambus/partition/replication"
)

type leaderState int8

const (
	serving leaderState = iota
	resuming
	handingOver
	rollingBack
	awaitingStore
	unconfirmed
	notLeading
)

// writeSource is the kind of writer.
type writeSource int8

const (
	fromProducer writeSource = iota
	// fromBroker is an append through Partition.Append that is not a producer's, such as a dead letter.
	fromBroker
	fromMarker
	fromCoordinator // includes the schema registry
	fromMirror
)

// write describes an append.
type write struct {
	source writeSource
	acks   int16
	epoch  kafkaproto.LeaderEpoch // that the writer expects, or -1
}

// leaderView is what decideWrite knows about a replica.
type leaderView struct {
	state       leaderState
	unavailable error // the reason for notLeading
	epoch       kafkaproto.LeaderEpoch
	// lacksLease is set in the state resuming, and in handingOver if the replica is resuming too.
	lacksLease    bool
	hasFollowers  bool  // in the ISR
	acksErr       error // of replication.Leader.Admit
	mirror        bool
	registryOwned bool
	onlyMarkers   error // see topicSettings
}

var (
	errUnconfirmedLeader error = kafkaproto.ErrNotLeaderOrFollower.With("this broker reaches neither the controller nor the partition's other replicas")

	errAwaitingTieredStorage error = kafkaproto.ErrNotEnoughReplicas.With("the object store may have committed records that this replica lacks, and has not responded yet")

	// errImportRollback is retriable, so producers continue if the rollback is cancelled.
	errImportRollback error = kafkaproto.ErrNotEnoughReplicas.With("the cluster rejects writes during streambus import back")

	// errHeld is the only error whose response waits.
	errHeld error = kafkaproto.ErrNotLeaderOrFollower.With("the leadership is being handed over")
)

// decideWrite returns nil to accept a write, errHeld to hold it, and any other error to reject it.
func decideWrite(v leaderView, w write) error {
	if w.acks < replication.AcksAll || w.acks > replication.AcksLeader {
		return v.acksErr // INVALID_REQUIRED_ACKS, even on a follower
	}
	if v.state == notLeading {
		return v.unavailable
	}
	if err := replication.CheckEpoch(w.epoch, v.epoch); err != nil {
		return err
	}
	// acks=all with followers is safe without authority (replication.Authority). Coordinators need that after a pause: their timers and
	// queued inputs do not pass AwaitResumed, and a rejected append would make them reload.
	confirmedByFollowers := w.acks == replication.AcksAll && v.hasFollowers
	switch {
	case v.state == unconfirmed, v.lacksLease && !confirmedByFollowers:
		return errUnconfirmedLeader
	case v.state == awaitingStore:
		return errAwaitingTieredStorage
	case v.state == rollingBack:
		return errImportRollback
	case v.onlyMarkers != nil && w.source != fromMarker:
		return v.onlyMarkers
	case v.state == handingOver && w.awaitsResponse():
		return errHeld
	case v.acksErr != nil:
		return v.acksErr
	case v.mirror && w.source != fromMirror:
		return ErrMirror
	case !v.mirror && w.source == fromMirror:
		return errEpochChanged
	case v.registryOwned && w.source <= fromBroker:
		return errRegistryOwned
	}
	return nil
}

// awaitsResponse reports whether a producer will learn of the result.
func (w write) awaitsResponse() bool {
	return w.source == fromProducer && w.acks != replication.AcksNone
}

// admit returns the decision for a write.
func (p *Partition) admit(w write) error {
	p.mu.Lock()
	defer p.mu.Unlock()
	return p.admitLocked(w)
}

// admitLocked is admit with p.mu held.
func (p *Partition) admitLocked(w write) error {
	t := p.topic.Load()
	v := leaderView{
		unavailable: p.unavailable, epoch: p.metadataLeader.epoch, acksErr: p.leader.Admit(w.acks), mirror: t.mirror, registryOwned: t.registryOwned,
		onlyMarkers:  t.onlyMarkers,
		hasFollowers: p.isrState != nil && len(p.isrState.isr.Members()) > 1,
		lacksLease:   p.manager.authority.evaluate(p) != replication.Confirmed,
	}
	switch {
	case p.unavailable != nil:
		v.state = notLeading
	case v.lacksLease && !p.manager.authority.resuming():
		v.state = unconfirmed
	case p.leader.Held():
		v.state = awaitingStore
	case t.writesBlocked:
		v.state = rollingBack
	case p.handover != nil:
		v.state = handingOver
	case v.lacksLease:
		v.state = resuming
	}
	return decideWrite(v, w)
}

// hold queues a rejected append if its response must wait, and reports whether it did. p.mu is held.
func (p *Partition) hold(pd *pendingAppend) bool {
	if pd.result.Err != errHeld || p.handover == nil || p.unavailable != nil {
		return false
	}
	p.held.add(pd)
	return true
}

// takeHeld returns the held appends that need wait no longer. p.mu is held.
func (p *Partition) takeHeld() (released completionList) {
	if p.held.first == nil || p.handover != nil && p.unavailable == nil {
		return released
	}
	released = p.held
	p.held = completionList{}
	for pd := released.first; pd != nil; pd = pd.succ {
		pd.result.LeaderID = p.metadataLeader.id
		pd.result.LeaderEpoch = p.metadataLeader.epoch
	}
	return released
}
