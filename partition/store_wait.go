package partition

// The object store may have committed records that a new leader lacks, after an unclean election or the loss of its disk. Such a leader is
// held (replication.Leader.Held) until it has compared its log with the manifest:
//
//   - It appends nothing, not even markers, because new records would take the offsets of the tiered ones.
//   - Its high watermark stays, so that it can still discard an uncommitted end that contradicts them.
//   - Its ISR stays. A follower would lack the same records, and would not wait for the store if it were elected.
//
// In a timeline conflict, the derived manifest ends the hold (remotelog/foreign.go). Waiting would gain nothing: the further records may be the
// other cluster's, so not even the next timeline adopts them. They stay in the old one.

import (
	"time"

	"github.com/streambus/streambus/controller"
	"github.com/streambus/streambus/kafkaproto"
	"github.com/streambus/streambus/log"
	"github.com/streambus/streambus/objstore/tier/remotelog"
	"github.com/streambus/streambus/partition/replication"
)

// storeTimeout is the time after which a held leader continues without the store, or else reports AwaitsStore.
const storeTimeout = 10 * time.Second

// storeHold says how long a new leader is held if the store does not respond.
type storeHold int8

const (
	notHeld storeHold = iota
	// heldBriefly ends after storeTimeout. The election was clean, so an outage of the store must not stop the producers.
	heldBriefly
	// heldWhileCopying follows an unclean election. The operator can end it with remote.log.copy.disable, and so give up the tiered
	// records that the leader lacks.
	heldWhileCopying
	// heldIndefinitely is for the only in-sync replica of a diskless topic, which cannot be written without the store anyway.
	heldIndefinitely
	// heldUntilCompared is for that replica after an unclean election. It also applies to any sole in-sync replica whose log is empty and
	// has no tiering state: its disk may have been replaced, and appending at offset 0 would discard everything in the store.
	heldUntilCompared
)

// needsManifest reports whether the hold outlasts a manifest that the leader rejects, such as a foreign or fenced one.
func (h storeHold) needsManifest() bool { return h == heldWhileCopying || h == heldUntilCompared }

// storeWait returns the hold of a new leader.
func (p *Partition) storeWait(a replication.Assignment) storeHold {
	if p.manager.carrier == nil || !p.topic.Load().config.Tiering.Enable {
		return notHeld
	}
	_, recorded := log.Carry(p.log()).Tiered()
	empty, alone := a.Epoch > 0 && p.log().Ends().Next == 0, len(a.ISR) == 1 && len(a.Replicas) > 1
	switch {
	case empty && len(a.ISR) == 1 && !recorded, alone && p.Diskless() && p.followsUncleanElection():
		return heldUntilCompared
	case alone && a.Epoch > 0 && p.Diskless():
		return heldIndefinitely
	case len(a.ISR) == 1 && !p.topic.Load().config.Tiering.CopyDisable && p.followsUncleanElection():
		return heldWhileCopying
	case empty, alone:
		return heldBriefly
	}
	return notHeld
}

// followsUncleanElection reports whether the log has no record from after the partition's latest unclean election. That outlasts a
// restart of a held leader, whose next election is clean. A mirror can copy displaced records again.
func (p *Partition) followsUncleanElection() bool {
	unclean := controller.UncleanEpoch(p.manager.image.Load(), p.id)
	return unclean > 0 && !p.topic.Load().mirror && p.EpochBelow(p.log().Ends().Next) < unclean
}

func (t *tiering) beginWait() {
	if t.hold == notHeld {
		return
	}
	t.waits.Store(true)
	t.p.manager.env.Clock.AfterFunc(storeTimeout, func() {
		if t.hold == heldBriefly {
			t.endWait()
		} else {
			t.overdue.Store(true)
		}
	})
}

// endWait releases the leader in the background, because that may wait for the disk.
func (t *tiering) endWait() {
	if t.waits.CompareAndSwap(true, false) {
		go t.release()
	}
}

func (t *tiering) release() {
	p := t.p
	p.roleMu.Lock()
	if epoch, err := p.Epoch(); err != nil || epoch != t.epoch {
		p.roleMu.Unlock()
		return
	}
	p.beginEpoch(t.epoch, false)
	p.mu.Lock()
	p.leader.Release()
	n := p.collectNotifications(true, true) // the followers' next fetches let them join the ISR
	p.mu.Unlock()
	p.roleMu.Unlock()
	n.notify()
}

// Uncommitted implements remotelog.WaitingSource. A mirror discards nothing, because its source decides which history counts.
func (t *tiering) Uncommitted() kafkaproto.Offset {
	p := t.p
	end := p.log().Ends().Next
	p.mu.Lock()
	defer p.mu.Unlock()
	if !p.leader.Held() || p.topic.Load().mirror {
		return 0
	}
	return max(end-p.leader.HighWatermark(), 0)
}

// Adopt implements remotelog.Source. After a crash between its two steps, the log is a prefix of the manifest, which the next leader adopts.
func (t *tiering) Adopt(s remotelog.State) (err error) {
	p := t.p
	var truncation *log.Truncation
	if s.Diverged > 0 {
		if truncation, err = p.log().PlanTruncation(s.Behind-s.Diverged, p.manager.ctx.Err); err != nil {
			return err
		}
		defer p.onLogUpdate() // for Restart
	}
	p.roleMu.Lock() // excludes appends and release
	defer p.roleMu.Unlock()
	if epoch, err := p.Epoch(); err != nil || epoch != t.epoch {
		return errNotLeader
	}
	if p.log().Ends().Next != s.Behind || t.Uncommitted() < s.Diverged {
		return remotelog.ErrMoved
	}
	if truncation != nil {
		defer p.restartEpoch()
		if err := p.truncate(truncation); err != nil {
			return err
		}
	}
	p.unvalidated.Store(true)
	return log.Carry(p.log()).Adopt(s.Tiered, s.Epochs, s.Producers)
}

func (p *Partition) restartEpoch() {
	end := p.log().Ends().Next
	p.mu.Lock()
	defer p.mu.Unlock()
	p.leader.Restart(end)
}

// StoreFault is a reason for which a leader cannot use its records in the object store.
type StoreFault int8

// The values of StoreFault.
const (
	NoStoreFault StoreFault = iota
	// AwaitsStore means that the only in-sync replica has been held for longer than storeTimeout.
	AwaitsStore
	// LacksDiskless means that the log has references, but the metadata has an ordinary topic (stray_references.go).
	LacksDiskless
	// LacksTiering means that records are only in tiered storage, which is not enabled for the topic.
	LacksTiering
	// AwaitsStoreUnclean is AwaitsStore after an unclean election, which remote.log.copy.disable ends.
	AwaitsStoreUnclean
)

// StoreFaultOf returns the fault of a partition that this node leads.
func StoreFaultOf(p *Partition) StoreFault {
	if _, err := p.Epoch(); err != nil {
		return NoStoreFault
	}
	topic := p.topic.Load()
	switch t := p.tiering.Load(); {
	case t != nil && t.waits.Load() && t.overdue.Load():
		if t.hold == heldWhileCopying {
			return AwaitsStoreUnclean
		}
		return AwaitsStore
	case topic.strayReferences() && p.foundReferences.Load():
		return LacksDiskless
	case !topic.config.Tiering.Enable && !topic.config.Tiering.DeleteOnDisable:
		if ends := p.log().Ends(); ends.Start < ends.Local {
			return LacksTiering
		}
	}
	return NoStoreFault
}
