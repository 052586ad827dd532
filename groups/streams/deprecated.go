package streams

// Deprecated: Use [HeartbeatResponse].
type HeartbeatAnswer = HeartbeatResponse
