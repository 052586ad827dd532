package share

// Deprecated: Use [HeartbeatResponse].
type HeartbeatAnswer = HeartbeatResponse
