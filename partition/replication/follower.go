package replication

import (
	"cmp"
	"errors"
	"time"

	"github.com/streambus/streambus/internal/concurrency/backoff"
	"github.com/streambus/streambus/kafkaproto"
)

// LocalLog describes a follower's own log.
type LocalLog struct {
	Ends
	Start kafkaproto.Offset
	// LastEpoch is the leader epoch of the last record, or -1 if there is none. A later epoch without records does not
	// count.
	LastEpoch kafkaproto.LeaderEpoch
}

// Fetch holds the fields of a follower's fetch request for one partition.
type Fetch struct {
	Leader       int32
	CurrentEpoch kafkaproto.LeaderEpoch // the leader epoch that the follower knows (KIP-320)
	Offset       kafkaproto.Offset      // the fetch offset, which is the follower's written position
	LastEpoch    kafkaproto.LeaderEpoch // the leader epoch of the follower's last record (KIP-595)
	FlushedEnd   kafkaproto.Offset
	LogStart     kafkaproto.Offset
}

// FetchResponse is the leader's fetch response for one partition, without the records.
type FetchResponse struct {
	Err error
	// Diverging is set if the logs diverge. It is the largest epoch in the leader's log at or below the follower's last
	// epoch, with its end offset. The caller then sets Mine to the largest epoch in the follower's log at or below
	// Diverging.Epoch, with its end offset.
	Diverging *EpochEnd
	Mine      EpochEnd
	Records   bool // the response contains records
	// HighWatermark and LogStart are the leader's.
	HighWatermark kafkaproto.Offset
	LogStart      kafkaproto.Offset
}

// Do is the kind of action that the caller must perform after a fetch response.
type Do uint8

const (
	// DoNothing means that the response is stale or requires no action. Call Next for the next fetch.
	DoNothing Do = iota
	// DoAppend means that the caller appends the records, and then calls Appended.
	DoAppend
	// DoTruncate means that the caller truncates the log to Action.To, removes the leader epochs that begin at or after
	// that offset, and then calls Truncated.
	DoTruncate
	// DoReset means that the caller deletes all records, starts an empty log at Action.To, and then calls Truncated.
	// This is Kafka's truncateFullyAndStartAt.
	DoReset
	// DoListOffsets means that the caller requests the leader's log start offset and log end offset (ListOffsets), and
	// then calls LeaderOffsets.
	DoListOffsets
	// DoAdopt means that the fetch offset is only in tiered storage. The caller requests the leader's local log start
	// offset (ListOffsets with timestamp -4), continues the log at that offset, and then calls Truncated.
	DoAdopt
	// DoStop means that the leader is in a later epoch and has fenced this follower. The caller fetches nothing until
	// the metadata has that epoch.
	DoStop
)

// Action is a decision that the caller must execute.
type Action struct {
	Do Do
	To kafkaproto.Offset // the target offset of DoTruncate and DoReset
}

// Backoff specifies how long a follower pauses after an error. The pause starts at Min, and doubles with each
// consecutive error up to Max.
type Backoff struct{ Min, Max time.Duration }

// Follower is the state machine of a follower of one partition in one leader epoch. The caller gets a request from
// Next, passes the response to HandleResponse, executes the returned Action, and reports its completion as the Do
// constants describe. Next returns no request while an action is in progress.
//
// A new follower does not truncate to its high watermark, which lags behind the leader's and could cut off committed
// records (KIP-101). It fetches from its log end offset, and truncates only if the leader reports that the logs
// diverge.
//
// The zero value follows no leader. A Follower is not safe for concurrent use.
type Follower struct {
	leader        int32
	epoch         kafkaproto.LeaderEpoch
	log           LocalLog
	highWatermark kafkaproto.Offset
	leaderHigh    kafkaproto.Offset // the high watermark in the leader's last response
	leaderStart   kafkaproto.Offset // the highest log start offset in the leader's responses
	// action is the action that the caller is executing, or DoNothing.
	action   Do
	backoff  Backoff
	failures int
	retryAt  time.Time
}

// Follow returns the state for following a leader in an epoch. high is the last high watermark that the replica knows,
// or -1.
func Follow(leader int32, epoch kafkaproto.LeaderEpoch, log LocalLog, high kafkaproto.Offset, b Backoff) Follower {
	return Follower{
		leader: leader, epoch: epoch, log: log, backoff: b,
		highWatermark: max(min(high, log.Written), log.Start),
		leaderHigh:    kafkaproto.NoOffset, leaderStart: kafkaproto.NoOffset,
	}
}

// HighWatermark returns the follower's high watermark: the lower of the leader's high watermark and the follower's log
// end offset. It falls only if the log is truncated below it, which no clean election causes.
func (f *Follower) HighWatermark() kafkaproto.Offset { return f.highWatermark }

// Behind reports whether the log lacks records that the follower knows to be committed.
func (f *Follower) Behind() bool { return f.leaderHigh > f.log.Written }

// LogStart returns the offset to which the caller should advance the follower's log start offset: the leader's log
// start offset, capped at the follower's high watermark.
func (f *Follower) LogStart() kafkaproto.Offset {
	return max(f.log.Start, min(f.leaderStart, f.highWatermark))
}

// RetryAt returns the time at which the backoff after an error ends. It is in the past if there was no error.
func (f *Follower) RetryAt() time.Time { return f.retryAt }

// Next returns the next fetch request. It returns false while an action is in progress, during the backoff after an
// error, and after DoStop.
func (f *Follower) Next(now time.Time) (Fetch, bool) {
	if f.action != DoNothing || now.Before(f.retryAt) || f.epoch == kafkaproto.NoLeaderEpoch {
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

// Flushed records a new flushed position, and reports whether it has advanced. If so, the caller should fetch even if
// it expects no new records, because only a fetch reports that position to the leader.
func (f *Follower) Flushed(end kafkaproto.Offset) bool {
	end = min(end, f.log.Written)
	if end <= f.log.Flushed {
		return false
	}
	f.log.Flushed = end
	return true
}

// HandleResponse handles the response to the fetch request req, and returns the action that the caller must execute.
//
// It ignores a stale response. If the leader or its epoch has changed, the records come from a former leader. If the
// log end offset or the last epoch has changed, the leader compared its log with one that no longer exists, so
// appending could leave a gap or hide a divergence. During an action, the log is about to change in the same way.
func (f *Follower) HandleResponse(now time.Time, req Fetch, resp FetchResponse) Action {
	if f.action != DoNothing || req.Leader != f.leader || req.CurrentEpoch != f.epoch ||
		req.Offset != f.log.Written || req.LastEpoch != f.log.LastEpoch {
		return Action{}
	}
	if resp.Err != nil {
		return f.handleError(now, resp.Err)
	}
	f.failures, f.retryAt = 0, time.Time{}
	if resp.Diverging != nil {
		return f.diverged(*resp.Diverging, resp.Mine)
	}
	f.leaderHigh, f.leaderStart = resp.HighWatermark, max(f.leaderStart, resp.LogStart)
	if resp.Records {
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
		return f.beginAction(Action{Do: DoListOffsets})
	case errors.Is(err, kafkaproto.ErrOffsetMovedToTieredStorage):
		return f.beginAction(Action{Do: DoAdopt})
	default: // for example NOT_LEADER_OR_FOLLOWER, a failed disk, a corrupt batch or a closed connection
		f.Failed(now)
		return Action{}
	}
}

// Failed records that a fetch or an action has failed. Next returns nothing until RetryAt. If the failure may have
// changed the log, the caller must also call Restored.
func (f *Follower) Failed(now time.Time) {
	f.retryAt = now.Add(backoff.Delay(cmp.Or(f.backoff.Min, f.backoff.Max), f.backoff.Max, f.failures))
	f.failures++
	if f.action != DoStop {
		f.action = DoNothing
	}
}

// Postpone sets RetryAt without counting a failure.
func (f *Follower) Postpone(until time.Time) { f.retryAt = until }

// diverged returns the truncation for a response with a diverging epoch. Several steps may be needed: if the logs still
// differ, the next response has an older epoch (see Truncation).
//
// One case overrides Truncation. If the leader's epoch is older than every epoch in the follower's log, the leader has
// none of the follower's records, so the follower removes them all. For example, the follower has only epoch 2, at
// offsets 0 to 5, and the leader responds that epoch 1 ends at 2. Truncating to 2 would keep two records of epoch 2
// where the leader has records of epoch 1.
func (f *Follower) diverged(leader, local EpochEnd) Action {
	to, _ := Truncation(leader, local, f.log.Written, f.highWatermark) // the next fetch detects any remaining divergence
	if leader.Known() && !local.Known() && leader.Epoch < f.log.LastEpoch {
		to = f.log.Start // the leader has none of the epochs in this log
	}
	if to < f.log.Start {
		return f.beginAction(Action{Do: DoReset, To: to})
	}
	return f.beginAction(Action{Do: DoTruncate, To: to})
}

// LeaderOffsets handles the leader's log start offset and log end offset after a fetch has failed with
// OFFSET_OUT_OF_RANGE. It corresponds to Kafka's AbstractFetcherThread.fetchOffsetAndTruncate.
//
//   - If the leader's log starts above the follower's log end offset, the records in between were deleted. The follower
//     starts an empty log at the leader's log start offset.
//   - If the leader's log ends below the follower's, an unclean election has lost records. The follower truncates to
//     the leader's log end offset, or starts an empty log there if that is below its own log start offset.
func (f *Follower) LeaderOffsets(now time.Time, epoch kafkaproto.LeaderEpoch, start, end kafkaproto.Offset) Action {
	if f.action != DoListOffsets || epoch != f.epoch {
		return Action{}
	}
	f.action = DoNothing
	switch {
	case start > f.log.Written:
		f.leaderStart = max(f.leaderStart, start)
		return f.beginAction(Action{Do: DoReset, To: start})
	case end < f.log.Start:
		return f.beginAction(Action{Do: DoReset, To: end})
	case end < f.log.Written:
		return f.beginAction(Action{Do: DoTruncate, To: end})
	default: // the offset is in range now, so retry the same fetch
		f.Failed(now)
		return Action{}
	}
}

func (f *Follower) beginAction(a Action) Action {
	f.action = a.Do
	return a
}

// Appended completes DoAppend with the new state of the log. The high watermark advances to the leader's, up to the log
// end offset.
func (f *Follower) Appended(log LocalLog) {
	if f.action == DoAppend {
		f.action, f.log = DoNothing, log
		f.raiseHighWatermark()
	}
}

// Cutting must be called before the log is truncated to an offset. It lowers the high watermark, so that it never
// exceeds the log end offset. The caller then calls Truncated or Restored.
func (f *Follower) Cutting(to kafkaproto.Offset) {
	f.highWatermark = max(min(f.highWatermark, to), f.log.Start)
}

// Truncated completes DoTruncate, DoReset or DoAdopt with the new state of the log. LastEpoch must be the epoch of the
// record that is now the last one. With a wrong epoch, the leader might not detect that the logs still diverge.
func (f *Follower) Truncated(log LocalLog) {
	if f.action != DoTruncate && f.action != DoReset && f.action != DoAdopt {
		return
	}
	f.action = DoNothing
	f.Restored(log)
}

// Restored records the state of the log after any other change, such as the truncation of corrupt records or a new log
// start offset.
func (f *Follower) Restored(log LocalLog) {
	log.Flushed = max(log.Flushed, log.Start) // records below the log start offset need no flush
	f.log = log
	f.highWatermark = max(min(f.highWatermark, log.Written), log.Start)
}

// raiseHighWatermark advances the high watermark to the leader's, but not beyond the log end offset.
func (f *Follower) raiseHighWatermark() {
	f.highWatermark = max(f.highWatermark, min(f.leaderHigh, f.log.Written))
}
