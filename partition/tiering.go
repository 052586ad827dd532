package partition

import (
	"errors"
	"sync/atomic"

	"github.com/streambus/streambus/internal/system/env"
	"github.com/streambus/streambus/kafkaproto"
	"github.com/streambus/streambus/log"
	"github.com/streambus/streambus/objstore/tier"
	"github.com/streambus/streambus/objstore/tier/remotelog"
	"github.com/streambus/streambus/objstore/timeline"
)

// tiering is the tiered storage state of a partition that this node leads. It implements remotelog.Source, the remote log
// manager's view of the log.
type tiering struct {
	p     *Partition
	epoch kafkaproto.LeaderEpoch
	lead  *remotelog.Lead
	hold  storeHold
	// segments and stopMerging are nil unless the log may have references. Manager.applyMu guards them.
	segments    remotelog.Segmenter
	stopMerging func()
	waits       atomic.Bool // the leader is held until lead is ready (store_wait.go)
	overdue     atomic.Bool // storeTimeout has passed
}

// maxTieredSegmentBytes limits the segment size of tiered logs, because a segment is the unit of upload and deletion.
const maxTieredSegmentBytes = 64 << 20

// updateTiering starts, reconfigures or stops uploading after a change of leadership or topic settings. hold is the result of
// storeWait if this node has just been elected, and otherwise notHeld.
// Manager.applyMu is held.
func (p *Partition) updateTiering(hold storeHold) {
	c, settings := p.manager.carrier, p.topic.Load().tiering()
	epoch, err := p.Epoch()
	wanted := c != nil && err == nil && settings != nil
	old := p.tiering.Load()
	switch {
	case wanted && old != nil && old.epoch == epoch:
		settings.Segmenter = old.updateSegments(p.HasReferences())
		old.lead.Configure(*settings)
		if old.hold == heldWhileCopying && !settings.Copy {
			old.endWait()
		}
		return
	case old != nil:
		p.tiering.Store(nil)
		old.lead.Close()
		old.updateSegments(false)
		if err == nil && old.epoch == epoch { // tiering was disabled
			old.endWait()
		}
		old.waits.Store(false)
	}
	if !wanted {
		if _, ok := log.Carry(p.log()).Tiered(); ok && p.topic.Load().config.Tiering.DeleteOnDisable && settings == nil {
			p.untier(err == nil)
		}
		return
	}
	t := &tiering{p: p, epoch: epoch, hold: hold}
	settings.Segmenter = t.updateSegments(p.HasReferences())
	t.lead = c.Lead(t, epoch, *settings)
	p.tiering.Store(t)
	t.beginWait()
	t.Arrived() // the store may have responded already
}

// updateSegments starts or stops the division of a log with references into segments, and returns t.segments.
func (t *tiering) updateSegments(wanted bool) remotelog.Segmenter {
	switch p := t.p; {
	case wanted && t.segments == nil:
		segments := p.manager.diskless.NewSegments(p.log().Ends().Next, p.segmentLimits)
		t.segments, t.stopMerging = segments, segments.Merge(p.id)
	case !wanted && t.segments != nil:
		t.stopMerging()
		t.segments, t.stopMerging = nil, nil
	}
	return t.segments
}

// untier discards the tiered data of a log whose topic is no longer tiered. The leader also deletes the objects.
func (p *Partition) untier(leads bool) {
	if epoch, _ := p.Epoch(); leads && p.manager.carrier != nil {
		p.manager.carrier.Forget(p.storageID(), epoch) // synchronously, because Carrier.Lead must see it if tiering is enabled again
	}
	go func() { // it waits for the disk
		p.roleMu.RLock()
		defer p.roleMu.RUnlock()
		_ = log.Carry(p.log()).Forget() // it fails only if the disk does
	}()
}

// tiering returns the topic's settings for the remote log manager, or nil if the topic is not tiered.
func (t *topicSettings) tiering() *remotelog.Settings {
	c := &t.config
	if !c.Tiering.Enable {
		return nil
	}
	s := &remotelog.Settings{Copy: !c.Tiering.CopyDisable, Retention: tier.Retention{Time: -1, Bytes: -1}, LocalRetention: -1, Generation: t.generation}
	if c.CleanupDelete {
		s.LocalRetention = c.Tiering.LocalRetention
		if !t.mirror { // see withOrigin
			s.Retention = tier.Retention{Time: c.Retention, Bytes: c.RetentionBytes, MinAge: t.minAge()}
		}
	}
	s.CopyLag, s.CopyLagBytes = c.Tiering.CopyLag, c.Tiering.CopyLagBytes
	return s
}

// Log implements remotelog.Source, as do the following methods.
func (t *tiering) Log() *log.Log { return t.p.log() }

// Stable returns the last stable offset, or 0 if this node no longer leads in t.epoch. Under the flush policy "adaptive" it stops
// at the synced records. The others could still be lost, and the store would then have different records at their offsets.
func (t *tiering) Stable() kafkaproto.Offset {
	v := t.p.snapshot(kafkaproto.NoLeaderEpoch)
	if v.err != nil || v.metadataLeader.epoch != t.epoch {
		return 0
	}
	if t.p.topic.Load().rules.Durable {
		v.high = min(v.high, t.p.log().Ends().Flushed)
	}
	return t.p.lastStable(v.high)
}

// MoveStart implements remotelog.Source.
func (t *tiering) MoveStart(to kafkaproto.Offset) error {
	return t.mutateLog(func(l *log.Log) error { return l.FollowStart(to) })
}

// Tiered implements remotelog.Source.
func (t *tiering) Tiered(end kafkaproto.Offset) error {
	return t.mutateLog(func(l *log.Log) error { return log.Carry(l).SetEnd(end) })
}

// mutateLog calls do if this node leads in t.epoch, and prevents a change of role meanwhile.
func (t *tiering) mutateLog(do func(*log.Log) error) error {
	t.p.roleMu.RLock()
	defer t.p.roleMu.RUnlock()
	if epoch, err := t.p.Epoch(); err != nil || epoch != t.epoch {
		return errNotLeader
	}
	return do(t.p.log())
}

// Arrived implements remotelog.Source.
func (t *tiering) Arrived() {
	// A lead that has stopped before its comparison is ready too, but has no manifest.
	if t.waits.Load() && t.lead.Ready() && (!t.hold.needsManifest() || t.lead.Manifest() != nil) {
		t.endWait()
	}
	downloadWaiter{t.p}.Arrived()
}

// Traffic implements remotelog.Source.
func (t *tiering) Traffic() *remotelog.Traffic { return &t.p.topic.Load().traffic.store }

// storeChecker has the remote log manager verify objects before local retention deletes their records. Only the leader
// reads the whole objects, and it keeps its records until then.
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

// readTiered reads records that are only in tiered storage. While they are being downloaded, the result is empty, and
// the waiters fire when they have arrived.
func (p *Partition) readTiered(r *ReadRequest, bound kafkaproto.Offset, res *ReadResult) {
	t := p.tiering.Load()
	if t == nil {
		res.Err = storageError(errNoStore)
		return
	}
	var location *remotelog.Location
	if r.References != ResolveReferences && p.HasReferences() {
		location = new(remotelog.Location)
	}
	read, aborted, err := t.lead.Read(remotelog.ReadRequest{
		Offset: r.Offset, UpTo: bound, MaxBytes: r.MaxBytes, MinOneBatch: r.MinOneBatch, Committed: r.ReadCommitted,
		Location: location, Download: r.download(), PackedMaxBytes: p.packing.storedLimit(r.maxUnpacked()),
	})
	if errors.Is(err, kafkaproto.ErrOffsetOutOfRange) { // no record exists between this offset and the local log start offset
		local := *r
		local.Offset = max(r.Offset, p.log().Ends().Local)
		p.readUpTo(&local, bound, res)
		return
	}
	switch {
	case err != nil:
		res.Err = p.readError(err)
	case read == nil:
		res.Read = &log.Read{Next: r.Offset}
		res.Postponed = true
	default:
		res.Aborted = aborted
		p.packing.setConsumerRead(r, read, res)
		res.Postponed = read.Bytes == 0
		if location != nil && !read.MayBePacked { // a gateway would not unpack them
			res.referTo(*location)
		}
	}
}

// maxOverbooked is the number of partitions that a fetch downloads for later responses.
const maxOverbooked = 16

func (r *ReadRequest) download() remotelog.Download {
	switch {
	case r.Overbooked == 0:
		return remotelog.DownloadNow
	case r.Overbooked <= maxOverbooked:
		return remotelog.DownloadAhead
	}
	return remotelog.DownloadNothing
}

var errNoStore = kafkaproto.ErrKafkaStorageError.With("these records are only in tiered storage, which is not configured on this node: set remote.log.storage.url")

// tieredEnd returns the offset after the last record in tiered storage, or -1 if there is none.
func tieredEnd(l *log.Log) kafkaproto.Offset {
	if t, ok := log.Carry(l).Tiered(); ok && t.End > t.Start {
		return t.End
	}
	return kafkaproto.NoOffset
}

// noteTieredEnd records the end offset of tiered storage that the leader has reported. It writes the offset
// asynchronously. Until then, this replica only retains more local records than necessary.
func (f *followerState) noteTieredEnd(end kafkaproto.Offset) {
	if end < 0 {
		return
	}
	f.leaderTieredEnd.Store(int64(end))
	if end != tieredEnd(f.p.log()) && f.writingTieredEnd.CompareAndSwap(false, true) {
		go f.writeTieredEnd()
	}
}

// writeTieredEnd writes the leader's tiered end offset until the log has the latest one. It must retry by itself,
// because the leader does not repeat the offset for an idle partition.
func (f *followerState) writeTieredEnd() {
	m := f.p.manager
	for {
		end := f.leaderTieredEnd.Load()
		err := f.mutateLog(func() error { return log.Carry(f.p.log()).SetEnd(kafkaproto.Offset(end)) })
		f.reportError(err)
		if errors.Is(err, log.ErrFull) && m.ctx.Err() == nil {
			env.Sleep(m.ctx, m.env.Clock, retryAfter)
			continue
		}
		f.writingTieredEnd.Store(false)
		if f.leaderTieredEnd.Load() == end || !f.writingTieredEnd.CompareAndSwap(false, true) {
			return
		}
	}
}

// HeldFrom implements remotelog.HeldSource.
func (t *tiering) HeldFrom() (from kafkaproto.Offset, maxBytes int64) {
	topic := t.p.topic.Load()
	if !topic.iceberg {
		return 0, 0
	}
	return t.p.Holds.Table.FirstHeld(t.Log()), topic.log.HoldBytes
}
