package log

import (
	"cmp"
	"math"
	"time"
	"unique"

	"github.com/streambus/streambus/kafkaproto"
	"github.com/streambus/streambus/log/internal/catalog"
	"github.com/streambus/streambus/log/internal/stored"
)

// Expiry and deletion: when the bytes of a removed record must leave the disk.
//
// A file is shared by many logs, whose segments expire at different times. If each expiry started the deletion
// deadline, the file's other records would be copied shortly before they expire too. But a record expires at most
// retention.ms + segment.ms after it was written, as in Kafka, and so does the whole file unless one of its logs has
// longer limits. So there are two rules:
//
//   - A record that has merely expired starts the deadline after Options.ExpiryDelay. By default both together are
//     Kafka's segment.ms, so by then most of the file has expired too, and little is copied.
//   - Every other removal starts the deadline at once: a deleted log, AdvanceStart, truncation, compaction by key, and
//     the expiry of records that the log had when its retention was lowered, which is how operators purge a topic.
//     The records of a deleted log usually leave much sooner (expiry_logs.go).
//
// An explicit deletion also ends the delay of the log's expired records, or a deleted topic could stay on the disk for
// days. The index no longer has their locations, so each file records their topics (catalog.Stats.ExpiredTopics).
//
// In a tiered log, expiry removes only the local copy of a record. The record itself is deleted when the log start
// offset passes it, and a follower does not know the reason for that. So every such advance ends the delay, but only
// for the files that held those very offsets. After ordinary retention there are rarely any, because local retention is
// shorter. These files keep the disk budget of expired ones. If both retentions are equal (LogConfig.SameLimits), the
// local expiry was that of the record itself, and the delay still applies.
//
// An advance of the log start offset counts as an expiry only if this process has classified it as one. The WAL does
// not store the reason, so everything that is replayed after a crash or in an index rebuild counts as deleted.
// Uncertainty thus costs a copy, but never violates the deadline.

// expiryState distinguishes a log's expired records from its deleted ones. Log.mu guards it.
type expiryState struct {
	stored unique.Handle[stored.Retention] // interned, because most logs have equal values
	upTo   offset                          // advancing the log start offset up to this offset is an expiry
}

var unlimitedRetention = unique.Make(stored.Retention{Time: math.MaxInt64, Bytes: math.MaxInt64})

// configure records the limits of a new configuration. end is the log end offset.
func (x *expiryState) configure(c *LogConfig, end offset) (changed bool) {
	last, next := x.stored.Value(), unlimitedRetention.Value()
	if c.Delete && c.RetentionTime >= 0 {
		next.Time = c.RetentionTime.Milliseconds()
	}
	if c.Delete && c.RetentionBytes >= 0 {
		next.Bytes = c.RetentionBytes
	}
	if c.Tiered && !c.SameLimits { // so that lowering the store's limits to the local ones counts as lowering
		next.Time, next.Bytes = min(next.Time, math.MaxInt64-1)+1, min(next.Bytes, math.MaxInt64-1)+1
	}
	next.LoweredAt = last.LoweredAt
	if next.Time < last.Time || next.Bytes < last.Bytes {
		next.LoweredAt = end
	}
	x.stored = unique.Make(next)
	return next != last
}

// covers reports whether an advance of the log start offset is an ordinary expiry.
func (x *expiryState) covers(from, to offset) bool {
	return from >= x.stored.Value().LoweredAt && to <= x.upTo
}

// expiryDelayDeadlines is the default of Options.ExpiryDelay in deletion deadlines, so that a shorter deadline shortens both.
const expiryDelayDeadlines = 6

func defaultExpiryDelay(deadline time.Duration) time.Duration {
	return min(deadline, math.MaxInt64/expiryDelayDeadlines) * expiryDelayDeadlines
}

// FollowStart is AdvanceStart for a log that copies its start offset from another one, such as the leader's. The reason
// for the advance is then unknown. It counts as an expiry if the log's own retention is about to delete exactly the
// same segments.
func (l *Log) FollowStart(to kafkaproto.Offset) error { return l.moveLogStart(to, l.expiresUpTo(to)) }

// The leader's retention may be this far ahead of a follower's, because their clocks differ and the leader has more records.
const (
	maxExpiryLead     = time.Minute
	expiryLeadDivisor = 64 // of the limit
)

// expiresUpTo reports whether a segment ends at the offset to, and whether it and all earlier segments are due for
// retention. If that is uncertain, it returns false.
func (l *Log) expiresUpTo(to offset) (expires bool) {
	l.mu.Lock()
	if !l.cfg.Delete || to <= l.start || to > l.next || l.usable() != nil {
		l.mu.Unlock()
		return false
	}
	w := newSegmentWalk(l)
	l.mu.Unlock()
	now, cfg := l.e.env.Clock.Now().UnixMilli(), *w.cfg
	if cfg.RetentionTime > 0 {
		cfg.RetentionTime -= min(cfg.RetentionTime/expiryLeadDivisor, maxExpiryLead)
	}
	cfg.RetentionBytes -= cfg.RetentionBytes / expiryLeadDivisor
	w.added = func() bool { return w.next <= to }
	w.ended = func() bool {
		age := now - stored.Millis(w.segment.MaxTime)
		due := cfg.exceeded(age, 0)
		if !due && cfg.RetentionBytes >= 0 {
			following, err := w.following()
			due = err == nil && cfg.exceeded(age, following)
		}
		expires = due && w.next == to
		return due && w.next < to
	}
	return w.run() == nil && expires
}

func (b *indexChange) now() uint32 { return uint32(max(catalog.Seconds(b.s.e.env.Clock.Now()), 1)) }

// exempt reports whether a log has no deletion deadline. Internal topics have none: nearly every WAL file has an outdated offset commit,
// so all data would be written twice.
func (b *indexChange) exempt(id tp) bool {
	l := b.s.e.lookup(id)
	return l != nil && l.isInternal()
}

// markRemoved records that a file still holds the bytes of records that a captured change has removed.
func (b *indexChange) markRemoved(c *capture, file uint32) {
	if c.changes.deleted {
		b.holdsDeleted[file] = true
	}
	if c.changes.deleted || c.changes.erased || c.changes.truncated >= 0 {
		b.markDeleted(c.log.id, file)
	} else {
		b.markExpired(c.log.id, file)
	}
}

// markDeleted starts the deletion deadline of a file that holds bytes of a log to which the index no longer points.
func (b *indexChange) markDeleted(id tp, file uint32) {
	if info := b.Info(file); info != nil && (info.DeletedAt == 0 || info.OnlyExpired()) && !b.exempt(id) {
		b.startDeadline(info)
	}
}

func (b *indexChange) startDeadline(info *catalog.File) {
	start := b.now()
	if info.DeletedAt != 0 {
		b.s.mu.Lock()
		start = min(start, b.s.catalog.DeadlineStart(info))
		b.s.mu.Unlock()
	}
	info.DeletedAt = start
	info.ExpiredTopics, info.UntieredAt, info.UnerasedAt = 0, 0, 0
}

// markExpired starts the deletion deadline of a file after the delay, unless it starts earlier anyway.
func (b *indexChange) markExpired(id tp, file uint32) {
	info := b.Info(file)
	if info == nil || info.DeletedAt != 0 && !info.OnlyExpired() || b.exempt(id) {
		return
	}
	if info.DeletedAt == 0 {
		info.DeletedAt = b.now()
	}
	info.ExpiredTopics |= catalog.TopicSetOf(id)
	info.UnerasedAt = cmp.Or(info.UnerasedAt, b.now())
}

// endDelays starts the deletion deadline of the files with expired records of the topics in which the change deletes explicitly.
func (b *indexChange) endDelays() {
	if b.erased == 0 {
		return
	}
	var ids []uint32
	b.s.mu.Lock()
	for f := range b.s.catalog.FilesWithDeletions() {
		if f.ExpiredTopics&b.erased != 0 {
			ids = append(ids, f.ID)
		}
	}
	b.s.mu.Unlock()
	for _, id := range ids {
		b.startDeadline(b.Info(id))
	}
}

// noteTiered collects the inputs of endTieredDelays from a capture.
func (b *indexChange) noteTiered(c *capture) error {
	id := c.log.id
	if c.changes.untiered {
		b.untiered[id] = c.start
		if c.tiered != nil {
			b.untiered[id] = c.tiered.Start
		}
	}
	if !c.changes.dropped || c.tiered == nil && !c.changes.untiered {
		return nil
	}
	// Records that expired before their file was sealed are in no run, but its contents must cover them.
	first, err := b.s.e.index.LogStart(id)
	if first < c.start {
		b.contents = stored.Extent{Log: id, First: first, Last: c.start - 1}.Append(b.contents)
	}
	return err
}

// endTieredDelays starts the deletion deadline of the files with expired records that have now left the object store too.
func (b *indexChange) endTieredDelays() error {
	if len(b.untiered) == 0 {
		return nil
	}
	var topics catalog.TopicSet
	for id := range b.untiered {
		topics |= catalog.TopicSetOf(id)
	}
	files := map[uint32]bool{}
	consider := func(f *catalog.File) { files[f.ID] = f.ExpiredTopics&topics != 0 && f.UntieredAt == 0 }
	b.s.mu.Lock()
	for f := range b.s.catalog.FilesWithDeletions() {
		consider(f)
	}
	b.s.mu.Unlock()
	for _, f := range b.Infos {
		consider(f)
	}
	for id, candidate := range files {
		if !candidate {
			continue
		}
		held, err := b.wasWrittenWith(id, func(x stored.Extent) bool { return x.First < b.untiered[x.Log] })
		if err != nil {
			return err
		}
		if held {
			b.Info(id).UntieredAt = b.now()
		}
	}
	return nil
}

// wasWrittenWith reports whether a file was written with an extent that matches.
func (b *indexChange) wasWrittenWith(file uint32, matches func(stored.Extent) bool) (held bool, err error) {
	contents := b.contents
	if b.f == nil || file != b.f.id {
		if contents, err = b.s.e.index.Contents(file); contents == nil {
			return true, err // an older release has written it
		}
	}
	err = stored.DecodeExtents(contents, func(x stored.Extent) { held = held || matches(x) })
	return held, err
}

// noteSkipped records that an index rebuild has skipped records in a file, because they belong to an earlier
// incarnation of their log, or because they are in the erasure list. Their bytes may still be on the disk.
func (s *sealer) noteSkipped(file uint32) {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.skipped[file] = true
}

// markSkipped starts the deletion deadline of a file for which noteSkipped was called.
func (b *indexChange) markSkipped(file uint32) {
	b.s.mu.Lock()
	skipped := b.s.skipped[file]
	b.s.mu.Unlock()
	if skipped {
		b.startDeadline(b.Info(file))
	}
}
