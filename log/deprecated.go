package log

// Deprecated: Use [MaxInline].
const MaxHeld = MaxInline

// Deprecated: Use [Log.WriteInline].
func (l *Log) WriteHeld(p Publisher) { l.WriteInline(p) }

// Deprecated: Use [Log.LeaveForSync].
func (l *Log) LeaveHeld(p Publisher) { l.LeaveForSync(p) }
