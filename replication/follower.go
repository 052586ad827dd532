package replication

import (
	"cmp"
	"errors"
	"time"

	"github.com/streambus/streambus/internal/backoff"
	"github.com/streambus/streambus/kafkaproto"
)

// LocalLog describes a follower's own log.
type LocalLog struct {
	Ends
	Start kafkaproto.Offset
	// LastEpoch is the leader epoch of the last record, -1 if there is none. A later epoch that has no record yet does not count.
	LastEpoch kafkaproto.LeaderEpoch
}

// Fetch has the values of a follower's fetch request.
type Fetch struct {
	Leader       int32
	CurrentEpoch kafkaproto.LeaderEpoch // the leader epoch that the follower knows (KIP-320)
	Offset       kafkaproto.Offset      // its queued position
	LastEpoch    kafkaproto.LeaderEpoch // of its last record (KIP-595)
	FlushedEnd   kafkaproto.Offset
	LogStart     kafkaproto.Offset
}

// FetchAnswer is the leader's answer for the partition, without the records.
type FetchAnswer struct {
	Err error
	// Diverging is set if the logs diverge: the largest epoch at or below the follower's last one in the leader's log, with its end. Mine
	// is then the largest epoch at or below Diverging.Epoch in the follower's log, with its end.
	Diverging *EpochEnd
	Mine      EpochEnd
	Records   bool // the answer has records
	// HighWatermark and LogStart are the leader's.
	HighWatermark kafkaproto.Offset
	LogStart      kafkaproto.Offset
}

// Do is what the caller has to do after an answer.
type Do uint8

const (
	// DoNothing: the answer is outdated, or has nothing to act on. Call Next for the next fetch.
	DoNothing Do = iota
	// DoAppend: append the records, then call Appended.
	DoAppend
	// DoTruncate: truncate the log to Action.To, remove the leader epochs that begin at or after it, then call Truncated.
	DoTruncate
	// DoReset: delete all records, begin an empty log at Action.To, then call Truncated.
	DoReset
	// DoAskOffsets: ask the leader for its log start and end (ListOffsets), then call LeaderOffsets.
	DoAskOffsets
	// DoAdopt: the leader's disk has the log only from a later offset on, and an object store the rest. Ask the leader where (ListOffsets, -4), have
	// the log go on there, then call Truncated.
	DoAdopt
	// DoStop: the leader is in a later epoch. Fetch nothing until the metadata names that epoch.
	DoStop
)

// Action is a decision that the caller has to carry out.
type Action struct {
	Do Do
	To kafkaproto.Offset // of DoTruncate and DoReset
}

// Backoff is how long a follower pauses after an error: Min at first, twice as long after each further error in a row, at most Max.
type Backoff struct{ Min, Max time.Duration }

// Follower is the state of a follower of one partition in one leader epoch. The zero value follows no leader. While the caller carries out
// an action, Next returns nothing to fetch. It is not safe for concurrent use.
type Follower struct {
	leader      int32
	epoch       kafkaproto.LeaderEpoch
	log         LocalLog
	high        kafkaproto.Offset
	leaderHigh  kafkaproto.Offset // the leader's high watermark in its last answer
	leaderStart kafkaproto.Offset // the leader's log start offset, likewise
	doing       Do
	backoff     Backoff
	failures    int
	retryAt     time.Time
}

// Follow returns the state for following a leader in an epoch. high is the last high watermark that the replica knows, or -1.
func Follow(leader int32, epoch kafkaproto.LeaderEpoch, log LocalLog, high kafkaproto.Offset, b Backoff) Follower {
	return Follower{
		leader: leader, epoch: epoch, log: log, backoff: b,
		high:       max(min(high, log.Written), log.Start),
		leaderHigh: kafkaproto.NoOffset, leaderStart: kafkaproto.NoOffset,
	}
}

// Epoch returns the leader epoch.
func (f *Follower) Epoch() kafkaproto.LeaderEpoch { return f.epoch }

// HighWatermark returns the follower's high watermark: the leader's, or the end of the follower's log if that is lower. It falls only if
// the log is truncated below it, which happens only after an unclean election.
func (f *Follower) HighWatermark() kafkaproto.Offset { return f.high }

// Behind returns whether the log lacks records that the follower knows to be committed.
func (f *Follower) Behind() bool { return f.leaderHigh > f.log.Written }

// LogStart returns the log start offset that the follower's log should have: the leader's, but not above the high watermark. The caller
// moves the log start offset there.
func (f *Follower) LogStart() kafkaproto.Offset { return max(f.log.Start, min(f.leaderStart, f.high)) }

// RetryAt returns the end of the pause after an error. It is in the past if there was no error.
func (f *Follower) RetryAt() time.Time { return f.retryAt }

// Next returns the next fetch. It returns false while an action is being carried out, during the pause after an error, and after DoStop.
func (f *Follower) Next(now time.Time) (Fetch, bool) {
	if f.doing != DoNothing || now.Before(f.retryAt) || f.epoch == kafkaproto.NoLeaderEpoch {
		return Fetch{}, false
	}
	return f.fetch(), true
}

func (f *Follower) fetch() Fetch {
	return Fetch{
		Leader: f.leader, CurrentEpoch: f.epoch, Offset: f.log.Written, LastEpoch: f.log.LastEpoch,
		FlushedEnd: f.log.Flushed, LogStart: f.log.Start,
	}
}

// Flushed records a new flushed end, and returns whether it has risen. The caller should then fetch, even if it expects no new records,
// because only a fetch reports the flushed end to the leader.
func (f *Follower) Flushed(end kafkaproto.Offset) bool {
	end = min(end, f.log.Written)
	if end <= f.log.Flushed {
		return false
	}
	f.log.Flushed = end
	return true
}

// Answered handles the answer to a fetch. It ignores the answer if the leader epoch or the end of the log has changed since the fetch.
func (f *Follower) Answered(now time.Time, asked Fetch, a FetchAnswer) Action {
	if f.doing != DoNothing || asked.Leader != f.leader || asked.CurrentEpoch != f.epoch ||
		asked.Offset != f.log.Written || asked.LastEpoch != f.log.LastEpoch {
		return Action{}
	}
	if a.Err != nil {
		return f.handleError(now, a.Err)
	}
	f.failures, f.retryAt = 0, time.Time{}
	if a.Diverging != nil {
		return f.diverged(*a.Diverging, a.Mine)
	}
	f.leaderHigh, f.leaderStart = a.HighWatermark, max(f.leaderStart, a.LogStart)
	if a.Records {
		return f.beginAction(Action{Do: DoAppend})
	}
	f.raiseHighWatermark()
	return Action{}
}

// handleError decides what to do after an error.
func (f *Follower) handleError(now time.Time, err error) Action {
	switch {
	case errors.Is(err, kafkaproto.ErrFencedLeaderEpoch):
		return f.beginAction(Action{Do: DoStop})
	case errors.Is(err, kafkaproto.ErrOffsetOutOfRange):
		return f.beginAction(Action{Do: DoAskOffsets})
	case errors.Is(err, kafkaproto.ErrOffsetMovedToTieredStorage):
		return f.beginAction(Action{Do: DoAdopt})
	default: // for example: the node does not lead, its disk has failed, a batch was corrupt, the connection was closed
		f.Failed(now)
		return Action{}
	}
}

// Failed records that a fetch or an action has failed. Next returns nothing until RetryAt. After that it fetches from the end that the log
// then has (Restored).
func (f *Follower) Failed(now time.Time) {
	f.retryAt = now.Add(backoff.Delay(cmp.Or(f.backoff.Min, f.backoff.Max), f.backoff.Max, f.failures))
	f.failures++
	if f.doing != DoStop {
		f.doing = DoNothing
	}
}

// diverged truncates the log to where it is equal to the leader's. This can take several steps: if the logs still differ, the answer to the
// next fetch names an older epoch.
func (f *Follower) diverged(leader, mine EpochEnd) Action {
	to, _ := Truncation(leader, mine, f.log.Written, f.high)
	if leader.Known() && !mine.Known() && leader.Epoch < f.log.LastEpoch {
		to = f.log.Start // the leader has none of the epochs in this log
	}
	if to < f.log.Start {
		return f.beginAction(Action{Do: DoReset, To: to})
	}
	return f.beginAction(Action{Do: DoTruncate, To: to})
}

// LeaderOffsets handles the leader's log start offset and log end offset, for a follower whose fetch was out of range. If the leader's log
// ends below the follower's, records were lost in an unclean election, and the follower truncates its log. If the leader's log starts above
// the follower's end, the records between were deleted, and the follower begins an empty log.
func (f *Follower) LeaderOffsets(now time.Time, epoch kafkaproto.LeaderEpoch, start, end kafkaproto.Offset) Action {
	if f.doing != DoAskOffsets || epoch != f.epoch {
		return Action{}
	}
	f.doing = DoNothing
	switch {
	case start > f.log.Written:
		f.leaderStart = max(f.leaderStart, start)
		return f.beginAction(Action{Do: DoReset, To: start})
	case end < f.log.Start:
		return f.beginAction(Action{Do: DoReset, To: end})
	case end < f.log.Written:
		return f.beginAction(Action{Do: DoTruncate, To: end})
	default: // the offset is in range now, so the same fetch is tried again
		f.Failed(now)
		return Action{}
	}
}

func (f *Follower) beginAction(a Action) Action {
	f.doing = a.Do
	return a
}

// Appended is called with the new state of the log after DoAppend. The high watermark rises to the leader's.
func (f *Follower) Appended(log LocalLog) {
	if f.doing == DoAppend {
		f.doing, f.log = DoNothing, log
		f.raiseHighWatermark()
	}
}

// Cutting is called before the log is truncated to an offset, so that the high watermark is never above what the log has. Truncated or Restored
// follows.
func (f *Follower) Cutting(to kafkaproto.Offset) { f.high = max(min(f.high, to), f.log.Start) }

// Truncated is called with the new state of the log after DoTruncate, DoReset or DoAdopt. LastEpoch must be the epoch of the record that is now the
// last one. With a wrong epoch the leader might not notice that the logs still differ.
func (f *Follower) Truncated(log LocalLog) {
	if f.doing != DoTruncate && f.doing != DoReset && f.doing != DoAdopt {
		return
	}
	f.doing = DoNothing
	f.Restored(log)
}

// Restored is called with the new state of the log after any other change: damaged records were truncated, or its start has moved.
func (f *Follower) Restored(log LocalLog) {
	log.Flushed = max(log.Flushed, log.Start) // records below the start need no flush
	f.log = log
	f.high = max(min(f.high, log.Written), log.Start)
}

// raiseHighWatermark raises the high watermark to the leader's, but not above the end of the log.
func (f *Follower) raiseHighWatermark() { f.high = max(f.high, min(f.leaderHigh, f.log.Written)) }
