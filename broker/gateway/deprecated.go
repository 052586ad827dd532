package gateway

// Deprecated: Use [Response].
type Answer = Response
