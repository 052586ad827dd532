package leader

import (
	"time"

	"github.com/streambus/streambus/coordinator/shares"
	"github.com/streambus/streambus/coordinator/shares/delivery"
	"github.com/streambus/streambus/internal/system/env"
	"github.com/streambus/streambus/kafkaproto"
	"github.com/streambus/streambus/partition"
)

// idleRetention is how long an idleShare outlives its longest backoff.
const idleRetention = 7 * 24 * time.Hour

// idleShare keeps the backoffs of a share partition after the group's last session has ended. Without it they would
// restart with each session, and a worker that connects only briefly would never get a retry. The same holds for the locks of
// an ordered group. Leader.mu guards it.
type idleShare struct {
	d          *delivery.Delivery
	part       *partition.Partition
	epoch      kafkaproto.LeaderEpoch
	stateEpoch int32
	expiry     env.Timer
}

// keepIdle is called just before a share partition is unloaded for lack of sessions. sp.mu is held.
func (sp *sharePartition) keepIdle() {
	l, k := sp.l, sp.key
	o := l.Options(k.Group)
	if o.Backoff == 0 && !(sp.d.Ordered() && sp.d.HasLocks()) {
		return
	}
	sp.d.Retire()
	idle := &idleShare{d: sp.d, part: sp.part, epoch: sp.epoch(), stateEpoch: sp.stateEpoch}
	keep := o.MaxBackoff + idleRetention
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

// takeIdle removes and returns the Delivery that keepIdle saved. It returns nil if there is none, or if another
// leader or an offset reset may have changed the state since.
func (sp *sharePartition) takeIdle() *delivery.Delivery {
	sp.l.mu.Lock()
	defer sp.l.mu.Unlock()
	idle := sp.l.idle[sp.key]
	if idle == nil {
		return nil
	}
	idle.expiry.Stop()
	delete(sp.l.idle, sp.key)
	if idle.epoch != sp.epoch() || idle.stateEpoch != sp.stateEpoch {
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

// inspect calls read with the state of a share partition, which may be idle. It returns false if this node does not know
// it. It may wait for the share coordinator.
func (l *Leader) inspect(k shares.Key, o *Options, read func(*delivery.Delivery)) bool {
	if l.inspectLoaded(k, o, read) {
		return true
	}
	if !l.revalidateIdle(k, o) {
		return false
	}
	return l.inspectIdle(k, o, read) || l.inspectLoaded(k, o, read) // a member may have fetched meanwhile
}

func (l *Leader) inspectLoaded(k shares.Key, o *Options, read func(*delivery.Delivery)) bool {
	sp := l.find(k)
	if sp == nil {
		return false
	}
	sp.mu.Lock()
	loaded := sp.d != nil && sp.closeErr == nil
	if loaded {
		sp.d.SetOptions(o.Options)
		read(sp.d)
	}
	sp.unlock(false)
	return loaded
}

func (l *Leader) inspectIdle(k shares.Key, o *Options, read func(*delivery.Delivery)) bool {
	l.mu.Lock()
	defer l.mu.Unlock()
	idle := l.idle[k]
	if idle != nil {
		idle.d.SetOptions(o.Options)
		read(idle.d)
	}
	return idle != nil
}

// revalidateIdle empties the saved backoffs if the group's offsets were reset or deleted, of which only the share
// coordinator is told. It returns false if it cannot tell whether they are current.
func (l *Leader) revalidateIdle(k shares.Key, o *Options) bool {
	var backlog int64
	l.mu.Lock()
	idle := l.idle[k]
	if idle != nil {
		backlog, _ = idle.d.Backlog()
	}
	l.mu.Unlock()
	if backlog == 0 {
		return true
	}
	var stored shares.Summary
	done := make(chan error, 1)
	l.State.Ask(k, shares.Summarize{Key: k}, func(value any, err error) {
		stored, _ = value.(shares.Summary)
		done <- err
	})
	if <-done != nil {
		return false
	}
	l.mu.Lock()
	defer l.mu.Unlock()
	switch {
	case l.idle[k] != idle: // the state was loaded again meanwhile
		return true
	case stored.StateEpoch != idle.stateEpoch || stored.Start == kafkaproto.NoOffset:
		idle.d = delivery.New(o.Options, &shares.State{})
		return true
	}
	return stored.Start == idle.d.Start() // a recreated group can have the same state epoch
}

// Waiting describes a share partition's records in redelivery backoff. It returns false if the group has no backoff. A
// new leader reports none until a member fetches. Like WaitingRanges, it may wait for the share coordinator.
func (l *Leader) Waiting(k shares.Key) (w kafkaproto.Waiting, ok bool) {
	o := l.Options(k.Group)
	if o.Backoff == 0 {
		return w, false
	}
	l.inspect(k, &o, func(d *delivery.Delivery) {
		records, next := d.Waiting(l.Clock.Now())
		_, full := d.Backlog()
		w = kafkaproto.Waiting{Records: records, NextDue: kafkaproto.Timestamp(next.UnixMilli()), AtLimit: full}
	})
	return w, true
}

// WaitingRanges returns up to limit ranges of a share partition's records in redelivery backoff, in offset order,
// starting at an offset. loaded is false if they are unknown, as when no member has fetched from this leader yet.
func (l *Leader) WaitingRanges(k shares.Key, from kafkaproto.Offset, limit int) (ranges []delivery.WaitingRange, loaded bool) {
	o := l.Options(k.Group)
	if o.Backoff == 0 {
		return nil, true
	}
	loaded = l.inspect(k, &o, func(d *delivery.Delivery) { ranges = d.WaitingRanges(l.Clock.Now(), from, limit) })
	return ranges, loaded
}

// dropDeleted removes deleted records from a full backlog or look-ahead. Otherwise a read does that, but there is none until a record
// is due. It is called with mu held, and releases it meanwhile.
func (sp *sharePartition) dropDeleted() {
	if _, full := sp.d.Backlog(); !full && !sp.d.LookAheadStopped() {
		return
	}
	sp.mu.Unlock()
	start, err := sp.logStart()
	sp.mu.Lock()
	if err == nil {
		sp.d.StartMoved(start)
	}
}

// pausePeriod is how long a full backlog is reported, and how often it is logged. A backlog at its limit is full only
// between retries, which a scrape could miss.
const pausePeriod = time.Minute

// noteBacklog records that a fetch has found the backlog full. mu is held.
func (sp *sharePartition) noteBacklog(o *Options) {
	records, full := sp.d.Backlog()
	if !full {
		return
	}
	sp.pausedAt = sp.l.Clock.Now()
	if sp.l.Logger != nil && sp.pausedAt.Sub(sp.warnedAt) >= pausePeriod {
		sp.warnedAt = sp.pausedAt
		sp.l.Logger.Warn("too many records in redelivery backoff, pausing new records",
			"group", sp.key.Group, "topic", sp.part.TopicName(), "partition", sp.key.Partition, "records", records, "limit", o.MaxWaiting)
	}
}

// Backlog returns the number of records that wait for a redelivery in the share partitions that have sessions, and the
// number of those partitions whose backlog was recently full.
func (l *Leader) Backlog() (records int64, paused int) {
	l.mu.Lock()
	all := l.sorted(func(*sharePartition) bool { return true })
	l.mu.Unlock()
	now := l.Clock.Now()
	for _, sp := range all {
		sp.mu.Lock()
		if sp.d != nil && sp.closeErr == nil {
			n, _ := sp.d.Backlog()
			records += n
			if now.Sub(sp.pausedAt) < pausePeriod {
				paused++
			}
		}
		sp.mu.Unlock()
	}
	return records, paused
}
