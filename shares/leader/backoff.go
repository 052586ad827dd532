package leader

import (
	"time"

	"github.com/streambus/streambus/internal/env"
	"github.com/streambus/streambus/kafkaproto"
	"github.com/streambus/streambus/partition"
	"github.com/streambus/streambus/shares"
	"github.com/streambus/streambus/shares/delivery"
)

// idleRetention is how long an idleShare outlives its longest backoff.
const idleRetention = 7 * 24 * time.Hour

// idleShare keeps the backoffs of a share partition after the group's last session has ended. Without it they would
// restart with each session, and a worker that connects only briefly would never get a retry. Leader.mu guards it.
type idleShare struct {
	d          *delivery.Delivery
	part       *partition.Partition
	epoch      kafkaproto.LeaderEpoch
	stateEpoch int32
	expiry     env.Timer
}

// keepBackoffs is called just before a share partition is unloaded for lack of sessions. sp.mu is held.
func (sp *sharePartition) keepBackoffs() {
	if !sp.d.Resumable() {
		return
	}
	l, k := sp.l, sp.key
	idle := &idleShare{d: sp.d, part: sp.part, epoch: sp.epoch, stateEpoch: sp.stateEpoch}
	keep := l.Options(k.Group).MaxBackoff + idleRetention
	l.mu.Lock()
	defer l.mu.Unlock()
	if l.idle == nil {
		l.idle = map[shares.Key]*idleShare{}
	}
	l.idle[k] = idle
	idle.expiry = l.Clock.AfterFunc(keep, func() {
		l.mu.Lock()
		defer l.mu.Unlock()
		if l.idle[k] == idle {
			delete(l.idle, k)
		}
	})
}

// takeBackoffs removes and returns the Delivery that keepBackoffs saved. It returns nil if there is none, or if another
// leader or an offset reset may have changed the state since.
func (sp *sharePartition) takeBackoffs() *delivery.Delivery {
	sp.l.mu.Lock()
	defer sp.l.mu.Unlock()
	idle := sp.l.idle[sp.key]
	if idle == nil {
		return nil
	}
	idle.expiry.Stop()
	delete(sp.l.idle, sp.key)
	if idle.epoch != sp.epoch || idle.stateEpoch != sp.stateEpoch {
		return nil
	}
	return idle.d
}

// dropIdle discards all saved backoffs, or only those of partitions whose leader epoch has ended.
func (l *Leader) dropIdle(all bool) {
	l.mu.Lock()
	defer l.mu.Unlock()
	for k, idle := range l.idle {
		if epoch, err := idle.part.Epoch(); all || err != nil || epoch != idle.epoch {
			idle.expiry.Stop()
			delete(l.idle, k)
		}
	}
}

// Waiting describes a share partition's records in redelivery backoff. It returns false if the group has no backoff. A
// new leader reports none until a member fetches.
func (l *Leader) Waiting(k shares.Key) (w kafkaproto.Waiting, ok bool) {
	o := l.Options(k.Group)
	if o.Backoff == 0 {
		return w, false
	}
	count := func(d *delivery.Delivery) {
		records, next := d.Waiting(l.Clock.Now())
		w = kafkaproto.Waiting{Records: records, NextDue: kafkaproto.Timestamp(next.UnixMilli())}
	}
	if sp := l.find(k); sp != nil {
		sp.mu.Lock()
		defer sp.mu.Unlock()
		if sp.d != nil && sp.closeErr == nil {
			count(sp.d)
		}
	}
	l.mu.Lock()
	defer l.mu.Unlock()
	if idle := l.idle[k]; idle != nil {
		idle.d.SetOptions(o.Options)
		count(idle.d)
	}
	return w, true
}
