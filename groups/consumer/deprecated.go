package consumer

// Deprecated: Use [HeartbeatResponse].
type HeartbeatAnswer = HeartbeatResponse
