package partition

// The object store may have committed records that a new leader lacks, after an unclean election or the loss of its disk. Such a leader is
// held (replication.Leader.Held) until it has compared its log with the manifest:
//
//   - It appends nothing, not even markers, because new records would take the offsets of the tiered ones.
//   - Its high watermark stays, so that it can still discard an uncommitted end that contradicts them.
//   - Its ISR stays. A follower would lack the same records, and would not wait for the store if it were elected.

import (
	"math"
	"time"

	"github.com/streambus/streambus/kafkaproto"
	"github.com/streambus/streambus/log"
	"github.com/streambus/streambus/replication"
	"github.com/streambus/streambus/tier/carrier"
)

// storeTimeout is how long a new leader that may lack committed records, as after an unclean election, rejects appends
// while it waits for the object store. After that, it continues without those records.
//
// There is no timeout for the only in-sync replica if its log is empty and has no tiering state. Its disk may have been
// replaced, and appending at offset 0 would discard everything in the store.
//
// Nor is there one for the only in-sync replica of a diskless topic, which cannot be written without the store anyway.
const storeTimeout = 10 * time.Second

const noTimeout time.Duration = math.MaxInt64

var errAwaitingTieredStorage = kafkaproto.ErrNotEnoughReplicas.With("the object store may have committed records that this replica lacks, and has not responded yet")

// storeWait returns the max time for which a new leader is held, which may be 0.
func (p *Partition) storeWait(a replication.Assignment) time.Duration {
	if p.manager.carrier == nil || !p.topic.Load().config.Tiering.Enable {
		return 0
	}
	_, recorded := log.Carry(p.log()).Tiered()
	empty, alone := a.Epoch > 0 && p.log().Ends().Next == 0, len(a.ISR) == 1 && len(a.Replicas) > 1
	switch {
	case empty && len(a.ISR) == 1 && !recorded, alone && a.Epoch > 0 && p.Diskless():
		return noTimeout
	case empty, alone:
		return storeTimeout
	}
	return 0
}

func (t *tiering) beginWait(wait time.Duration) {
	if wait == 0 {
		return
	}
	t.waits.Store(true)
	t.p.manager.env.Clock.AfterFunc(storeTimeout, func() {
		if wait == noTimeout {
			t.overdue.Store(true)
		} else {
			t.endWait()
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

// Uncommitted implements carrier.WaitingSource. A mirror discards nothing, because its source decides which history counts.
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

// Adopt implements carrier.Source. After a crash between its two steps, the log is a prefix of the manifest, which the next leader adopts.
func (t *tiering) Adopt(s carrier.State) (err error) {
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
		return carrier.ErrMoved
	}
	if truncation != nil {
		defer p.restartEpoch()
		if err := p.truncate(truncation); err != nil {
			return err
		}
	}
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
)

// StoreFaultOf returns the fault of a partition that this node leads.
func StoreFaultOf(p *Partition) StoreFault {
	if _, err := p.Epoch(); err != nil {
		return NoStoreFault
	}
	topic := p.topic.Load()
	switch t := p.tiering.Load(); {
	case t != nil && t.waits.Load() && t.overdue.Load():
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
