package iceberg

import (
	"cmp"
	"time"

	"github.com/streambus/streambus/internal/extension/icebergstatus"
)

// overdueTime is how late a round may end before the table counts as behind. A round that hangs, or waits for its turn, reports no lag.
const overdueTime = time.Minute

// slowFailureTime is the duration from which one failed round is reported. If the store hangs, a second one would take as long again.
const slowFailureTime = 20 * time.Second

// publishedStatus is the immutable outcome of a committer's last round.
type publishedStatus struct {
	icebergstatus.Topic
	committed  int64 // the sum of the partitions' offsets
	caughtUpAt time.Time
	failedAt   time.Time // the first of the consecutive failed rounds
	recent     *recentLetters
}

func (c *committer) currentStatus(partitions bool) icebergstatus.Topic {
	last := c.status.Load()
	status := last.Topic
	now := c.s.o.Env.Clock.Now()
	interval := c.topic.Load().config.CommitInterval
	status.RecentDeadLetters = last.recent.report(status.Records, status.DeadLetters, interval, now)
	overdue := now.Sub(last.caughtUpAt) > interval+overdueTime
	if overdue || status.Lag > 0 || status.State != icebergstatus.Running {
		status.BehindSince = last.caughtUpAt
	}
	if !partitions {
		status.Partitions = nil
	}
	return status
}

// publish updates the status after a round. Figures that the round could not determine keep their values.
func (c *committer) publish(r *round) {
	status := *c.status.Load()
	status.CommitIntervalMs = r.topic.config.CommitInterval.Milliseconds()
	switch err := r.report.Err; {
	case err == nil && r.emptyCommit: // the catalog may still refuse records
	case err == nil:
		status.State = icebergstatus.Running
		status.Error = ""
		status.FailingSince = time.Time{}
		status.failedAt = time.Time{}
	case status.failedAt.IsZero() && r.report.Took < slowFailureTime: // any change of a leader can fail one round
		status.failedAt = r.began
	default:
		status.failedAt = cmp.Or(status.failedAt, r.began)
		status.State = icebergstatus.Failing
		status.Error = err.Error()
		status.FailingSince = status.failedAt
	}
	if c.rows.Table != nil {
		status.Location = c.s.o.Warehouse.tables.Location(r.topic.table)
		if committed, err := readProgress(c.rows.Table, len(r.topic.Partitions)); err == nil { // else the round has failed with it
			status.setProgress(committed, r.partitions)
			if id := r.topic.state.Replay; id != 0 && committed.DeadLetterFiles == 0 {
				status.Replay = &icebergstatus.Replay{ID: id, Done: true}
			}
		}
	}
	if status.Lag == 0 && r.report.Err == nil {
		status.caughtUpAt = r.began
	}
	c.publishTotals(&status)
}

func (s *publishedStatus) setProgress(committed progress, results map[int32]partitionResult) {
	previous := s.Partitions
	s.Partitions = make([]icebergstatus.Partition, len(committed.Positions))
	s.recent = committed.Recent
	s.Gaps = committed.Gaps
	s.MissingOffsets = committed.MissingOffsets
	s.Lag = 0
	s.committed = 0
	for i, at := range committed.Positions {
		result := results[int32(i)]
		end := int64(result.End)
		if end == 0 && i < len(previous) {
			end = max(previous[i].Offset, 0) + previous[i].Lag
		}
		lag := max(end-max(int64(at.Offset), 0), 0)
		s.Partitions[i] = icebergstatus.Partition{Partition: int32(i), Offset: int64(at.Offset), Lag: lag, Error: result.Error}
		s.Lag += lag
		s.committed += max(int64(at.Offset), 0)
	}
}

func (c *committer) publishMaintenance(err error) {
	status := *c.status.Load()
	status.MaintenanceError = ""
	if err != nil {
		status.MaintenanceError = err.Error()
	}
	c.publishTotals(&status)
}

func (c *committer) publishTotals(status *publishedStatus) {
	if c.rows.Table != nil {
		totals := c.rows.Totals()
		status.Table = c.rows.Name()
		status.Records = totals.Records
		status.Files = totals.Files
		status.Bytes = totals.Bytes
		status.LastCommit = totals.LastAppend
	}
	if c.deadLetters.current {
		status.DeadLetterTable = c.deadLetters.Name()
		status.DeadLetters = c.deadLetters.Totals().Records
		if state, err := readReplay(c.deadLetters.Table); err == nil && state.ID != 0 {
			status.Replay = new(state.Replay)
		}
	}
	c.status.Store(status)
}
