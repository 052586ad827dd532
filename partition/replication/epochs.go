package replication

import "github.com/streambus/streambus/kafkaproto"

// EpochEnd is a leader epoch and the offset at which it ends in a log: the start offset of the next epoch or, for the
// latest epoch, the log end offset. Both are -1 if the log does not know the epoch (KIP-101).
type EpochEnd struct {
	Epoch kafkaproto.LeaderEpoch
	End   kafkaproto.Offset
}

// Known reports whether the log knows the epoch.
func (e EpochEnd) Known() bool {
	return e.Epoch != kafkaproto.NoLeaderEpoch && e.End != kafkaproto.NoOffset
}

// CheckEpoch compares the leader epoch of a request with the current one (KIP-320). It returns FENCED_LEADER_EPOCH if
// the request's epoch is older, and UNKNOWN_LEADER_EPOCH if it is newer. A request without an epoch (-1) passes.
func CheckEpoch(requested, current kafkaproto.LeaderEpoch) error {
	switch {
	case requested == kafkaproto.NoLeaderEpoch || requested == current:
		return nil
	case requested < current:
		return kafkaproto.ErrFencedLeaderEpoch
	default:
		return kafkaproto.ErrUnknownLeaderEpoch
	}
}

// Diverges reports whether a follower's log has records that the leader's log lacks (KIP-595). The leader calls it for
// each fetch. offset is the fetch offset, and last is the leader epoch of the follower's last record. local is the
// largest epoch at or below last in the leader's log, with its end offset. If the logs diverge, the leader responds
// with local instead of records.
//
// One epoch has only one leader, so two logs that have a record of the same epoch at the same offset are identical up
// to that record. The follower's last record is therefore all that needs checking. The leader lacks it in two cases:
//
//   - local.Epoch < last: the leader's log has no record of that epoch.
//   - local.End < offset: the leader's log has the epoch, but fewer of its records.
//
// Comparing offsets alone would not work, because a new leader assigns the offsets of the lost records again. See
// Truncation for an example.
func Diverges(last kafkaproto.LeaderEpoch, offset kafkaproto.Offset, local EpochEnd) bool {
	return local.Epoch < last || local.End < offset
}

// Truncation returns the offset to which a follower truncates its log after the leader has reported a diverging epoch.
// It corresponds to Kafka's AbstractFetcherThread.getOffsetTruncationState. leader is the epoch and end offset in the
// response. local is the largest epoch at or below leader.Epoch in the follower's log, with its end offset. end and
// high are the follower's log end offset and high watermark.
//
//   - If the leader knows no such epoch, the follower keeps only the records that it knows to be committed.
//   - If the follower knows no such epoch, it uses the leader's end offset.
//   - If both logs have the epoch, they are identical up to the lower of its two end offsets.
//   - Otherwise the follower lacks the leader's epoch, and the leader lacks all of the follower's epochs after
//     local.Epoch. The follower removes those. The logs may diverge even earlier, so done is false: the next fetch
//     repeats the comparison with an older epoch (KIP-101, KIP-279).
//
// For example:
//
//	offsets    0-4   5-9   10-14   15-19
//	leader     e1    e2    e2      e4
//	follower   e1    e1    e3      e3
//
// The follower fetches at offset 20 with last epoch 3. The leader has no epoch 3, and responds that epoch 2 ends at 15.
// The follower has no epoch 2, so it truncates to 10, where its epoch 1 ends. It fetches at 10 with last epoch 1, and
// the leader responds that epoch 1 ends at 5. Both logs have that epoch, so the follower truncates to 5, and its next
// fetch returns records.
func Truncation(leader, local EpochEnd, end, high kafkaproto.Offset) (to kafkaproto.Offset, done bool) {
	switch {
	case !leader.Known():
		return min(high, end), true
	case !local.Known():
		return min(leader.End, end), true
	case local.Epoch == leader.Epoch:
		return min(local.End, leader.End, end), true
	default:
		return min(local.End, end), false
	}
}
