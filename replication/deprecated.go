package replication

// Deprecated: Use [Leader.CountToo].
func (l *Leader) Hold(ids []int32) bool { return l.CountToo(ids) }

// Deprecated: Use [ISR.CountedToo].
func (s *ISR) Counted(v View) []int32 { return s.CountedToo(v) }
