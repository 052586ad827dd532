package partition

// What a follower reports
//
// Each fetch reports all three positions of the follower's log, and the leader counts the one that its own policy needs (flush.go). The
// policies of the two may differ: during a rolling change of log.flush.policy, and while a topic's new configs have reached only one of
// them. A follower then counts at the stricter of the two:
//
//   - If its own policy is "always", it reports no more as in the file than is durable. After a power failure its broker registers as one
//     that has lost no acknowledged record (unflushed.go), and that must be true under any leader.
//   - If only the leader's policy is "always", the follower would sync late or never, and writes would wait until it has left the ISR. So
//     it says that it is relaxed (kafkaproto.TagRelaxed), and such a leader responds that it requires syncs (kafkaproto.TagSyncRequired).
//     The follower then behaves as in the first case, until a response no longer says so.
//
// Safety needs neither case, nor any order of the changes: a position is never overstated, and the leader never counts the queued one.

import (
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/streambus/streambus/internal/planted"
	"github.com/streambus/streambus/kafkaproto"
	"github.com/streambus/streambus/replication"
)

// countsDurable reports whether records count for this follower only when they are durable. p.mu is held.
func (f *following) countsDurable() bool { return f.syncRequired || f.p.topic.Load().rules.Durable }

// reportFor returns the report that goes with a fetch. inFile is the log's current position. p.mu is held.
func (f *following) reportFor(next replication.Fetch, inFile kafkaproto.InFileOffset) kafkaproto.FollowerReport {
	r := kafkaproto.FollowerReport{Relaxed: !f.p.topic.Load().rules.Durable}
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

// reportIsDue reports whether the leader may be waiting to learn of a sync. p.mu is held.
func (f *following) reportIsDue(durable kafkaproto.DurableOffset) bool {
	return durable > f.reported.Durable && (f.countsDurable() || !f.reported.AllInFile())
}

// noteReported records the report of a request that is about to be sent, and makes sure that another one follows if the leader has to wait
// for it. The caller holds round.mu.
func (f *following) noteReported(r kafkaproto.FollowerReport) {
	p := f.p
	p.mu.Lock()
	f.reported = r
	required := f.syncRequired
	p.mu.Unlock()
	if !r.Relaxed || r.AllInFile() && !required {
		return
	}
	p.log().RequestSync()
	p.logMoved() // a sync that ended after r was read found no report due
}

// noteSyncRequired records whether the leader's response for the partition requires syncs.
func (f *following) noteSyncRequired(tags *kmsg.Tags) {
	required := tags.Len() > 0 && kafkaproto.HasTag(tags, kafkaproto.TagSyncRequired)
	if required == f.syncRequired {
		return
	}
	f.p.mu.Lock()
	defer f.p.mu.Unlock()
	f.syncRequired = required
}

// setReportTags adds the parts of a report that replication.Fetch does not have to a partition of a request.
func setReportTags(tags *kmsg.Tags, r kafkaproto.FollowerReport) {
	if !r.AllInFile() {
		tags.Set(kafkaproto.TagInFileEnd, be64(int64(r.InFile)))
	}
	if r.Relaxed {
		tags.Set(kafkaproto.TagRelaxed, nil)
	}
}
