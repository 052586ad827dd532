package broker

// GetTelemetrySubscriptions (key 71): returns the metrics that a client should push, and the push interval (KIP-714)
//
// Versions: 0.
//
// Behaviour:
//   - A client without an instance id is assigned one.
//   - The client gets the metrics of all matching subscriptions, and the shortest of their intervals. If none matches,
//     it pushes nothing and repeats the request after 5 minutes.
//   - A client that repeats the request before the interval has passed gets THROTTLING_QUOTA_EXCEEDED.
//   - Kafka serves keys 71 and 72 only if a plugin receives the metrics. StreamBus serves them if it has an admin
//     listener, whose /metrics endpoint exposes them.
//   - Clients push cumulative values, as Prometheus expects. Kafka requests deltas.

import (
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/streambus/streambus/broker/internal/clientmetrics"
	"github.com/streambus/streambus/kafkaproto"
)

const keyGetTelemetrySubscriptions = 71

// telemetryCodecs are the accepted compression types for pushed metrics, in Kafka's order of preference.
var telemetryCodecs = []int8{
	int8(kafkaproto.CodecZstd), int8(kafkaproto.CodecLZ4), int8(kafkaproto.CodecGzip), int8(kafkaproto.CodecSnappy),
}

func handleGetTelemetrySubscriptions(s *Server, r *request) {
	id := clientmetrics.InstanceID(r.req.(*kmsg.GetTelemetrySubscriptionsRequest).ClientInstanceID)
	if id == (clientmetrics.InstanceID{}) {
		id = clientmetrics.NewInstanceID(s.env.Rand)
	}
	resp := kmsg.NewPtrGetTelemetrySubscriptionsResponse()
	c, err := s.clientMetrics.Subscription(metricsRequest(r, id))
	if err != nil {
		s.noteMetricsRejected(err)
		resp.ErrorCode = kafkaproto.Code(err)
		r.reply(resp)
		return
	}
	resp.ClientInstanceID, resp.SubscriptionID, resp.RequestedMetrics = id, c.SubscriptionID, c.Metrics
	resp.AcceptedCompressionTypes, resp.TelemetryMaxBytes = telemetryCodecs, int32(s.limits.telemetryBytes)
	resp.PushIntervalMillis, resp.DeltaTemporality = int32(c.Interval.Milliseconds()), false
	r.reply(resp)
}
