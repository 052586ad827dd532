package classic

type (
	// Deprecated: Use [JoinGroupResponse].
	JoinGroupAnswer = JoinGroupResponse
	// Deprecated: Use [SyncGroupResponse].
	SyncGroupAnswer = SyncGroupResponse
	// Deprecated: Use [LeaveResult].
	LeaveAnswer = LeaveResult
)
