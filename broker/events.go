package broker

import "time"

// Events tells an observer (telemetry) what happens. Every func may be nil, is called from many goroutines and must not
// block.
type Events struct {
	ConnectionOpened func(listener string)
	ConnectionClosed func(listener string)
	// ConnectionRefused: reason is the name of the limit that was reached.
	ConnectionRefused func(listener, reason string)
	// ConnectionFailed: a bad frame, a request that can't be decoded, a bug in a handler.
	ConnectionFailed func(listener string, err error)
	// Login: a client has logged in by a SASL mechanism, or has failed to.
	Login func(listener, mechanism string, ok bool)
	// Request is called when an answer has been written (or given up).
	Request func(RequestEvent)
	// PartitionError counts errors inside Produce and Fetch answers by Kafka's code.
	PartitionError func(apiKey int16, code int16)
	// Produced and Fetched count record bytes per request.
	Produced func(bytes int)
	Fetched  func(bytes int)
	// TransactionEnded is called when a client has ended a transaction. version is that of its protocol: 1, or 2 if each end raises the epoch.
	TransactionEnded func(version int16, commit bool)
	// ClientMetrics is told of metrics that a client pushed. An error says that they can't be read. Without it, clients are not asked for any.
	ClientMetrics func(ClientMetricsEvent) error
	// ClientMetricsRefused counts requests for pushing metrics that were answered with one of Kafka's errors.
	ClientMetricsRefused func(code int16)
}

// RequestEvent is one answered request.
type RequestEvent struct {
	Received time.Time
	ClientID *string // nil if the client has none
	Remote   string  // the client's address
	Trace    *Trace  // nil unless the request is traced
	// FromFollower is set for a Fetch by a broker that replicates.
	FromFollower bool

	Listener string
	Key      int16
	Version  int16
	BytesIn  int           // the frame without its length
	BytesOut int           // 0 if there was no answer
	Local    time.Duration // from the frame's last byte to the end of the handler, or to the answer being ready if that came first
	Handling time.Duration // from the frame's last byte to the answer being ready
	Total    time.Duration // to the answer being written
}

// ClientMetricsEvent has the metrics that a client pushed (KIP-714).
type ClientMetricsEvent struct {
	Instance string // the client's instance id, as Kafka prints it
	ClientID string
	Software string        // "unknown" if the client didn't tell
	Expiry   time.Duration // for how long the metrics count if the client pushes no others
	OTLP     []byte        // MetricsData of OpenTelemetry's protocol in protobuf; valid during the call
}
