package partition

import (
	"errors"
	"time"

	"github.com/streambus/streambus/kafkaproto"
)

// Tombstones and transaction markers expire once all replicas have them (holds.go). A replica that is restored
// from a disk snapshot has lost them again, and would keep deleted keys and open transactions forever. It cannot
// distinguish a snapshot from a crash. So after either, it replicates from the start if its log is old enough to have
// missed an expiry, and the leader has compacted the range that it fetches.
//
// A repair that reopens a transaction is treated the same way. Without the marker, the transaction would stay open, or
// would end together with its producer's next one.
//
// The check uses the current delete.retention.ms and cleanup.policy, and its result is not stored across a restart.

var errMissesTombstones = errors.New("the replica may have missed tombstones that have expired, so it is replicated again")

// missesTombstones reports whether the log must be replaced instead of being extended with these records. That is the
// case if all of the following hold:
//
//   - The log may have been rolled back (mayLackTombstones), and the topic is compacted.
//   - The fetch offset is below the leader's high watermark. Compaction never touches records above it.
//   - The fetched batches skip offsets, so the leader has compacted this range.
//   - The log is not empty, and its newest record may be old enough for a later tombstone to have expired.
func (f *followerState) missesTombstones(records []byte, leaderHigh kafkaproto.Offset, now time.Time) bool {
	p := f.p
	config := &p.topic.Load().log
	if !p.mayLackTombstones.Load() || !config.Compact || f.sent.Offset >= leaderHigh || !isCompacted(records, f.sent.Offset) {
		return false
	}
	if ends := p.log().Ends(); ends.Start < ends.Written {
		newest, found, err := p.log().FindMaxTimestamp(ends.Written)
		age := now.Sub(time.UnixMilli(int64(newest.Timestamp)))
		if err != nil || !found || age.Abs() >= config.DeleteRetention/2 { // the other half allows for the producers' clocks
			return true
		}
	}
	p.mayLackTombstones.Store(false) // nothing more expires until this replica is in sync
	return false
}

// isCompacted reports whether validated batches skip any offset, starting at next.
func isCompacted(records []byte, next kafkaproto.Offset) bool {
	for len(records) > 0 {
		b, remaining, err := kafkaproto.NextBatch(records)
		if err != nil || b.BaseOffset() > next || b.NumRecords() <= b.LastOffsetDelta() {
			return true
		}
		next = b.NextOffset()
		records = remaining
	}
	return false
}
