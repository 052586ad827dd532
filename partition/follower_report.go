package partition

// Follower reports
//
// Each fetch reports all three positions of the follower's log, and the leader counts the one that its own flush policy
// requires (flush.go). The leader's and the follower's policy may differ: during a rolling change of log.flush.policy,
// and while a topic's new configs have reached only one of them. The stricter policy then applies to the follower:
//
//   - If the follower's policy is "always", it reports its flushed position as its in-file position too. After a power
//     failure, its broker registers as having lost no acknowledged record (unflushed.go), and that must be true under
//     any leader.
//   - If only the leader's policy is "always", the follower would sync late or never, and writes would wait until it
//     has left the ISR. So the follower marks its report as relaxed (kafkaproto.TagRelaxed), and such a leader responds
//     that it requires syncs (kafkaproto.TagSyncRequired). The follower then behaves as in the first case, until a
//     response lacks that tag.
//
// The leader's guarantee depends on neither case, nor on the order of the changes: a follower never overstates a
// position, and the leader never counts the written one.

import (
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/streambus/streambus/internal/testing/planted"
	"github.com/streambus/streambus/kafkaproto"
	"github.com/streambus/streambus/partition/replication"
)

// syncsAtOnce reports whether the follower's own policy is "always" at present.
func (f *followerState) syncsAtOnce() bool { return f.p.topic.Load().rules.Durable && !f.relies.Load() }

// countsDurable reports whether records count for this follower only when they are durable. p.mu is held.
func (f *followerState) countsDurable() bool { return f.syncRequired || f.syncsAtOnce() }

// reportFor returns the report for the fetch next. inFile is the log's current in-file position. p.mu is held.
func (f *followerState) reportFor(next replication.Fetch, inFile kafkaproto.InFileOffset) kafkaproto.FollowerReport {
	r := kafkaproto.FollowerReport{Relaxed: !f.syncsAtOnce()}
	r.Queued = kafkaproto.QueuedOffset(next.Offset)
	r.Durable = kafkaproto.DurableOffset(next.FlushedEnd)
	r.InFile = kafkaproto.InFileOffset(r.Durable)
	if !f.countsDurable() {
		r.InFile = max(r.InFile, inFile)
	}
	if planted.Is(planted.FollowerReportsQueued) {
		r.InFile = kafkaproto.InFileOffset(r.Queued)
	}
	r.Positions = r.Ordered()
	return r
}

// reportIsDue reports whether the leader may be waiting for a new report: the flushed position has advanced since the
// last one, and either that position counts, or the last report had records that were not yet in the file. Under
// "adaptive", the leader also times each sync. p.mu is held.
func (f *followerState) reportIsDue(durable kafkaproto.DurableOffset) bool {
	return durable > f.reported.Durable && (f.countsDurable() || f.relies.Load() || !f.reported.AllInFile())
}

// noteReported records the report of a request that is about to be sent. A relaxed follower does not sync promptly by
// itself, so if the leader must wait for its records, noteReported requests a sync, whose completion triggers another
// report. The caller holds fetchCycle.mu.
func (f *followerState) noteReported(r kafkaproto.FollowerReport) {
	p := f.p
	p.mu.Lock()
	f.reported = r
	required := f.syncRequired
	p.mu.Unlock()
	if !r.Relaxed || r.AllInFile() && !required {
		return
	}
	p.log().RequestSync()
	p.onLogUpdate() // in case a sync ended after r was built, when no report appeared to be due
}

// noteSyncRequired records whether the leader's response for the partition requires syncs.
func (f *followerState) noteSyncRequired(tags *kmsg.Tags) {
	required := tags.Len() > 0 && kafkaproto.HasTag(tags, kafkaproto.TagSyncRequired)
	if required == f.syncRequired {
		return
	}
	f.p.mu.Lock()
	defer f.p.mu.Unlock()
	f.syncRequired = required
}

// setReportTags encodes the parts of a report that replication.Fetch lacks as tagged fields of a request's partition.
func setReportTags(tags *kmsg.Tags, r kafkaproto.FollowerReport) {
	if !r.AllInFile() {
		tags.Set(kafkaproto.TagInFileEnd, be64(int64(r.InFile)))
	}
	if r.Relaxed {
		tags.Set(kafkaproto.TagRelaxed, nil)
	}
}
