package log

import "github.com/streambus/streambus/kafkaproto"

// DefaultCompactRate was the default of Options.CompactBytesPerSecond.
//
// Deprecated: There is no limit by default.
const DefaultCompactRate = 64 << 20

// Deprecated: Use [MaxInline].
const MaxHeld = MaxInline

// Deprecated: Use [Log.WriteInline].
func (l *Log) WriteHeld(p Publisher) { l.WriteInline(p) }

// Deprecated: Use [Log.LeaveForSync].
func (l *Log) LeaveHeld(p Publisher) { l.LeaveForSync(p) }

// Rollback is a truncation that reopens transactions.
//
// Deprecated: Every truncation does. Use [Log.Truncate] or [Log.PlanTruncation].
type Rollback struct {
	Log *Log
	To  kafkaproto.Offset
}

// Prepare returns the lowest offset whose visibility may change.
//
// Deprecated: Use [Log.PlanTruncation] and [Truncation.Lowest].
func (r *Rollback) Prepare() (kafkaproto.Offset, error) {
	t, err := r.Log.PlanTruncation(r.To, nil)
	if err != nil {
		return r.To, err
	}
	return t.Lowest(), nil
}

// Deprecated: Use [Log.Truncate].
func (r *Rollback) Truncate() error { return r.Log.Truncate(r.To) }

// Deprecated: Use [Log.PauseCompaction].
func (r *Rollback) PauseCompaction() (resume func(), err error) { return r.Log.PauseCompaction() }

// Deprecated: Use [Log.CleanedEnd].
func CleanedEnd(l *Log, from, upTo kafkaproto.Offset) (kafkaproto.Offset, error) {
	return l.CleanedEnd(from, upTo)
}

// Deprecated: Use [Log.ImportedEnd].
func ImportedEnd(l *Log) (kafkaproto.Offset, bool) { return l.ImportedEnd() }

// Deprecated: Use [Engine.CheckLinked].
func CheckLinked(e *Engine, progress func(bytes int64)) error { return e.CheckLinked(progress) }

// Deprecated: Use [Engine.Linked].
func Linked(e *Engine) (_ LinkedStats, kafkaHoldsSpace bool) { return e.Linked() }

// Repair is RepairOnce that also reads the transaction markers that have been checked before.
//
// Deprecated: Use [Log.RepairOnce].
func Repair(l *Log) { l.repairTransactions(true) }

// Deprecated: Use [CorruptLogs].
func Damaged(err error) (logs []kafkaproto.TopicPartition, all bool) { return CorruptLogs(err) }
