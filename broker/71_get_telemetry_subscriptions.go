package broker

// GetTelemetrySubscriptions (key 71): which metrics a client is to push, and how often (KIP-714)
//
// Versions: 0.
//
// Behaviour:
//   - A client without an id gets one.
//   - It gets the metrics of all subscriptions that match it, and the shortest of their intervals. Without any it has no metrics to push, and
//     asks again after 5 minutes.
//   - A client that asks again before the interval is over gets THROTTLING_QUOTA_EXCEEDED.
//   - Apache Kafka serves keys 71 and 72 only where a plugin takes the metrics. Here /metrics of the admin listener has them, so they are
//     served where there is one.
//   - Clients push cumulative values, as Prometheus expects. Kafka requests deltas.

import (
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/streambus/streambus/broker/internal/clientmetrics"
	"github.com/streambus/streambus/kafkaproto"
)

const keyGetTelemetrySubscriptions = 71

// telemetryCodecs are the compressions of pushed metrics, in the order in which Kafka prefers them.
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
		s.refusedMetrics(err)
		resp.ErrorCode = kafkaproto.Code(err)
		r.reply(resp)
		return
	}
	resp.ClientInstanceID, resp.SubscriptionID, resp.RequestedMetrics = id, c.SubscriptionID, c.Metrics
	resp.AcceptedCompressionTypes, resp.TelemetryMaxBytes = telemetryCodecs, int32(s.limits.telemetryBytes)
	resp.PushIntervalMillis, resp.DeltaTemporality = int32(c.Interval.Milliseconds()), false
	r.reply(resp)
}
