package partition

import (
	"errors"
	"time"

	"github.com/streambus/streambus/kafkaproto"
)

// Tombstones and transaction markers expire once all replicas have them (tombstones.go). A replica that returns from a disk snapshot has
// lost them again, and would keep deleted keys and open transactions for ever. It cannot tell a snapshot from a crash. So after either, it
// starts over if its log is old enough for that and the leader has compacted the range that it fetches. A repair that reopens a
// transaction is treated alike: without the marker, the transaction would stay open, or end with its producer's next one.

var errMissesTombstones = errors.New("the replica may have missed tombstones that have expired, so it is replicated again")

// missesTombstones reports whether the log must be replaced instead of being continued with these records.
func (f *following) missesTombstones(records []byte, leaderHigh kafkaproto.Offset, now time.Time) bool {
	p := f.p
	config := &p.topic.Load().log
	if !p.unproven.Load() || !config.Compact || f.sent.Offset >= leaderHigh || !isCompacted(records, f.sent.Offset) {
		return false
	}
	if ends := p.log().Ends(); ends.Start < ends.Written {
		newest, found, err := p.log().FindMaxTimestamp(ends.Written)
		age := now.Sub(time.UnixMilli(int64(newest.Timestamp)))
		if err != nil || !found || age.Abs() >= config.DeleteRetention/2 { // the other half allows for the producers' clocks
			return true
		}
	}
	p.unproven.Store(false) // nothing more expires until this replica is in sync
	return false
}

// isCompacted reports whether validated batches lack any offset from the given one on.
func isCompacted(records []byte, next kafkaproto.Offset) bool {
	for len(records) > 0 {
		b, rest, err := kafkaproto.NextBatch(records)
		if err != nil || b.BaseOffset() > next || b.NumRecords() <= b.LastOffsetDelta() {
			return true
		}
		next = b.NextOffset()
		records = rest
	}
	return false
}
