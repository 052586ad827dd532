package partition

import (
	"context"
	"errors"
	"math"
	"time"

	"github.com/streambus/streambus/internal/env"
	"github.com/streambus/streambus/kafkaproto"
	"github.com/streambus/streambus/log"
	"github.com/streambus/streambus/replication"
	"github.com/streambus/streambus/tier"
	"github.com/streambus/streambus/tier/carrier"
	"github.com/streambus/streambus/tier/timeline"
)

// tiering is what a partition has while this node leads it and an object store gets its log. It is the carrier's view of the log.
type tiering struct {
	p     *Partition
	epoch kafkaproto.LeaderEpoch
	lead  *carrier.Lead
	// deadline is until when appends wait for the store; 0: they don't. See storeTimeout.
	deadline time.Duration
}

// storeTimeout is how long appends wait for the store on a new leader that may lack committed records, as after an unclean election. The leader
// then continues without those records. There is no limit for the only in-sync replica if its log is empty and has no tiering state: its disk
// may have been replaced, and appending at offset 0 would discard everything in the store.
const storeTimeout = 10 * time.Second

// tieredSegment bounds the segments of tiered logs, which are what is uploaded and deleted as one.
const tieredSegment = 64 << 20

// carry starts, reconfigures or stops uploading after a change of leadership or topic settings. inSync and replicas are the sizes of the ISR and
// the replica set if this node has just been elected, else 0. Manager.applying is held.
func (p *Partition) carry(inSync, replicas int) {
	c, settings := p.manager.carrier, p.topic.Load().tiering()
	epoch, err := p.Epoch()
	wanted := c != nil && err == nil && settings != nil
	old := p.tiering.Load()
	switch {
	case wanted && old != nil && old.epoch == epoch:
		old.lead.Configure(*settings)
		return
	case old != nil:
		p.tiering.Store(nil)
		old.lead.Close()
	}
	if !wanted {
		if _, ok := log.Carry(p.log()).Tiered(); ok && p.topic.Load().config.Tiering.DeleteOnDisable && settings == nil {
			p.untier(err == nil)
		}
		return
	}
	t := &tiering{p: p, epoch: epoch}
	_, recorded := log.Carry(p.log()).Tiered()
	switch empty := epoch > 0 && p.log().Ends().Next == 0; {
	case empty && inSync == 1 && !recorded:
		t.deadline = math.MaxInt64
	case empty, inSync == 1 && replicas > 1:
		t.deadline = p.manager.elapsed() + storeTimeout
	}
	t.lead = c.Lead(t, epoch, *settings)
	p.tiering.Store(t)
	t.Arrived() // the store may have answered before
}

// untier gives up what the store has of a log whose topic is not tiered any more. The leader deletes it.
func (p *Partition) untier(leads bool) {
	if epoch, _ := p.Epoch(); leads && p.manager.carrier != nil {
		p.manager.carrier.Forget(p.storageID(), epoch) // at once: if the topic is tiered again, Carrier.Lead has to know of it
	}
	go func() { // it waits for the disk
		p.role.RLock()
		defer p.role.RUnlock()
		_ = log.Carry(p.log()).Forget() // it fails only if the disk does
	}()
}

// tiering returns what the carrier has to know of a topic, nil if the topic is not tiered.
func (t *topic) tiering() *carrier.Settings {
	c := &t.config
	if !c.Tiering.Enable {
		return nil
	}
	s := &carrier.Settings{Copy: !c.Tiering.CopyDisable, Retention: tier.Retention{Time: -1, Bytes: -1}, LocalRetention: -1, Generation: t.generation}
	if c.CleanupDelete {
		s.LocalRetention = c.Tiering.LocalRetention
		if !t.mirror { // see withOrigin
			s.Retention = tier.Retention{Time: c.Retention, Bytes: c.RetentionBytes, MinAge: t.minAge()}
		}
	}
	s.CopyLag, s.CopyLagBytes = c.Tiering.CopyLag, c.Tiering.CopyLagBytes
	return s
}

// mustWait returns whether the store may still have committed records that this replica lacks.
func (t *tiering) mustWait() bool {
	return t != nil && t.deadline != 0 && !t.lead.Ready() && t.p.manager.elapsed() < t.deadline
}

var errStoreFirst = kafkaproto.ErrNotEnoughReplicas.With("the object store may have committed records that this replica lacks, and has not responded yet")

// Log implements carrier.Source, as do the next ones.
func (t *tiering) Log() *log.Log { return t.p.log() }

// Stable is the last stable offset.
func (t *tiering) Stable() kafkaproto.Offset {
	v := t.p.snapshot(kafkaproto.NoLeaderEpoch)
	if v.err != nil || v.metadataLeader.epoch != t.epoch {
		return 0
	}
	return t.p.lastStable(v.high)
}

// MoveStart implements carrier.Source.
func (t *tiering) MoveStart(to kafkaproto.Offset) error {
	return t.change(func(l *log.Log) error { return l.FollowStart(to) })
}

// Tiered implements carrier.Source.
func (t *tiering) Tiered(end kafkaproto.Offset) error {
	return t.change(func(l *log.Log) error { return log.Carry(l).SetEnd(end) })
}

// Adopt implements carrier.Source.
func (t *tiering) Adopt(s carrier.State) error {
	t.p.role.Lock() // no append comes in between
	defer t.p.role.Unlock()
	if epoch, err := t.p.Epoch(); err != nil || epoch != t.epoch {
		return notLeader
	}
	l := t.p.log()
	if l.Ends().Next != s.Behind {
		return carrier.ErrMoved
	}
	return log.Carry(l).Adopt(s.Tiered, s.Epochs, s.Producers)
}

// change changes the log while this node leads in that epoch.
func (t *tiering) change(do func(*log.Log) error) error {
	t.p.role.RLock()
	defer t.p.role.RUnlock()
	if epoch, err := t.p.Epoch(); err != nil || epoch != t.epoch {
		return notLeader
	}
	return do(t.p.log())
}

// Arrived wakes the fetches that wait for records from the store.
func (t *tiering) Arrived() {
	t.p.mu.Lock()
	t.p.unlockAndNotify(true)
}

// Traffic implements carrier.Source.
func (t *tiering) Traffic() *carrier.Traffic { return &t.p.topic.Load().traffic.store }

// storeChecker has the carrier check objects before retention deletes their records here. Only the leader reads them whole: it keeps its records until then.
type storeChecker struct{ m *Manager }

// CheckStored implements log.StoreChecker.
func (s storeChecker) CheckStored(l *log.Log, from, to kafkaproto.Offset, done func(passed kafkaproto.Offset)) {
	p, err := s.m.Partition(l.ID())
	if err != nil {
		done(from)
		return
	}
	t := p.tiering.Load()
	if t != nil && t.lead.Err() != nil {
		done(from)
		return
	}
	s.m.carrier.CheckAs(l, p.storageID(), from, to, t != nil, done)
}

// storageID returns the id under which the partition is tiered.
func (p *Partition) storageID() kafkaproto.TopicPartition {
	return timeline.StorageID(p.id, p.topic.Load().generation)
}

// readCold reads what only the store has. If that is on its way, the answer is empty, and the waiters fire when it has come.
func (p *Partition) readCold(r *ReadRequest, bound kafkaproto.Offset, res *ReadResult) {
	t := p.tiering.Load()
	if t == nil {
		res.Err = storageError(errNoStore)
		return
	}
	read, aborted, err := t.lead.Read(carrier.ReadRequest{
		Offset: r.Offset, UpTo: bound, MaxBytes: r.MaxBytes, MinOneBatch: r.MinOneBatch, Committed: r.ReadCommitted,
	})
	if errors.Is(err, kafkaproto.ErrOffsetOutOfRange) { // between the last record in the store and the first on the disk are offsets without one
		local := *r
		local.Offset = p.log().Ends().Local
		p.readUpTo(&local, bound, res)
		return
	}
	switch {
	case err != nil:
		res.Err = p.readError(err)
	case read == nil:
		res.Read = &log.Read{Next: r.Offset}
	default:
		res.Read, res.Aborted = read, aborted
	}
}

var errNoStore = kafkaproto.ErrKafkaStorageError.With("these records are only in tiered storage, which is not configured on this node: set remote.log.storage.url")

// findCold looks for a record by its time in what only the store has. It waits for the store.
func (p *Partition) findCold(at kafkaproto.Timestamp, below kafkaproto.Offset) (log.TimestampOffset, bool, error) {
	t := p.tiering.Load()
	if t == nil {
		return log.TimestampOffset{}, false, errNoStore
	}
	ctx, cancel := context.WithTimeout(p.manager.ctx, p.manager.config.Duration("remote.list.offsets.request.timeout.ms"))
	defer cancel()
	found, ok, err := t.lead.FindTime(ctx, at, below)
	if ctx.Err() != nil && err != nil {
		err = kafkaproto.ErrRequestTimedOut.With("%w", err)
	}
	return found, ok, err
}

// tieredEnd is up to where the store has the log, -1 if it has nothing.
func tieredEnd(l *log.Log) kafkaproto.Offset {
	if t, ok := log.Carry(l).Tiered(); ok && t.End > t.Start {
		return t.End
	}
	return kafkaproto.NoOffset
}

// tieredTo notes what the leader says of the store. It does not wait for the disk: until the note is written, this replica keeps more than it has to.
func (f *following) tieredTo(end kafkaproto.Offset) {
	if end < 0 {
		return
	}
	f.leaderTieredEnd.Store(int64(end))
	if end != tieredEnd(f.p.log()) && f.noting.CompareAndSwap(false, true) {
		go f.writeTieredEnd()
	}
}

// writeTieredEnd writes the leader's tiered end until the log has the latest one. The leader does not repeat it for an idle partition.
func (f *following) writeTieredEnd() {
	m := f.p.manager
	for {
		end := f.leaderTieredEnd.Load()
		err := f.change(func() error { return log.Carry(f.p.log()).SetEnd(kafkaproto.Offset(end)) })
		f.report(err)
		if errors.Is(err, log.ErrFull) && m.ctx.Err() == nil {
			env.Sleep(m.ctx, m.env.Clock, retryAfter)
			continue
		}
		f.noting.Store(false)
		if f.leaderTieredEnd.Load() == end || !f.noting.CompareAndSwap(false, true) {
			return
		}
	}
}

// adopt has the log go on where the leader's begins on its disk, as only the store has what is before.
func (r *round) adopt(now time.Time, f *following) {
	c := r.m.carrier
	if c == nil {
		f.failed(now, errNoStore)
		return
	}
	at, err := r.askOffset(f, EarliestLocalTimestamp)
	var s carrier.State
	if err == nil {
		s, err = c.StateAt(r.ctx, f.p.storageID(), at)
	}
	if err == nil {
		err = f.change(func() error {
			if ends := f.p.log().Ends(); ends.Next > ends.Local {
				if err := f.truncateAll(); err != nil { // it is older than what the store has, and the same
					return err
				}
			}
			return log.Carry(f.p.log()).Adopt(s.Tiered, s.Epochs, s.Producers)
		})
	}
	if err != nil {
		f.failed(now, err)
		return
	}
	local := f.p.localLog()
	f.update(func(rf *replication.Follower) { rf.Truncated(local) })
}
