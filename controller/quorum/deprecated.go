package quorum

// Deprecated: Use [Quorum.Members].
func Members(q *Quorum) map[int32]bool { return q.Members() }

// Deprecated: Use [Quorum.CountMembers].
func CountMembers(q *Quorum) (members, voters int) { return q.CountMembers() }
