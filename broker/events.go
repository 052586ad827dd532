package broker

import "time"

// Events has the callbacks through which the server reports to telemetry. Each may be nil. They are called
// concurrently, and must not block.
type Events struct {
	ConnectionOpened func(listener string)
	ConnectionClosed func(listener string)
	// ConnectionRefused is called when a connection is rejected. reason names the limit that was reached.
	ConnectionRefused func(listener, reason string)
	// ConnectionFailed is called when an error closes a connection, such as an invalid frame, an undecodable request or
	// a handler panic.
	ConnectionFailed func(listener string, err error)
	// Login is called after each successful or failed SASL authentication.
	Login func(listener, mechanism string, ok bool)
	// LoginUnavailable is called instead of Login if the credential could not be verified (security.ErrProviderUnavailable).
	LoginUnavailable func(listener, mechanism string)
	// Request is called when a response has been written, or its write has failed.
	Request func(RequestEvent)
	// PartitionError is called for each partition-level error code in a Produce or Fetch response.
	PartitionError func(apiKey int16, code int16)
	// Produced and Fetched count record bytes per request.
	Produced func(bytes int)
	Fetched  func(bytes int)
	// TransactionEnded is called when a client has committed or aborted a transaction. version is the transaction
	// protocol version: 1, or 2 if every transaction bumps the producer epoch.
	TransactionEnded func(version int16, commit bool)
	// ClientMetrics receives the metrics that a client has pushed, and returns an error if it cannot decode them. If it
	// is nil, the client telemetry APIs are not served.
	ClientMetrics func(ClientMetricsEvent) error
	// ClientMetricsRefused is called when a client telemetry request is rejected with a Kafka error code.
	ClientMetricsRefused func(code int16)
}

// RequestEvent describes one completed request.
type RequestEvent struct {
	Received time.Time
	ClientID *string // nil if the client has none
	Remote   string  // the client's address
	Trace    *Trace  // nil unless the request is traced
	// FromFollower is set for a replica fetch.
	FromFollower bool

	Listener string
	Key      int16
	Version  int16
	BytesIn  int           // excluding the size prefix
	BytesOut int           // 0 if there was no response
	Local    time.Duration // from the request's last byte until the handler returned or the response was ready, whichever came first
	Handling time.Duration // from the request's last byte until the response was ready
	Total    time.Duration // from the request's last byte until the response was written
}

// ClientMetricsEvent has the metrics that a client pushed (KIP-714).
type ClientMetricsEvent struct {
	Instance string // the client's instance id, as Kafka prints it
	ClientID string
	Software string        // "unknown" if the client did not report it
	Expiry   time.Duration // how long the metrics stay valid without another push
	OTLP     []byte        // MetricsData of OpenTelemetry's protocol in protobuf; valid during the call
}
