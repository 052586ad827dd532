package broker

// PushTelemetry (key 72): receives a client's metrics (KIP-714)
//
// Versions: 0.
//
// Behaviour:
//   - The admin listener's /metrics endpoint exposes them until the client has been silent for three intervals, or
//     until a minute after its terminating push.
//   - A client may push once per interval, and otherwise gets THROTTLING_QUOTA_EXCEEDED. Its terminating push is
//     allowed at any time.
//   - After its subscription has changed, it gets UNKNOWN_SUBSCRIPTION_ID and requests the new one.
//   - A payload above telemetry.max.bytes gets TELEMETRY_TOO_LARGE. One that is malformed, or exceeds the limit after
//     decompression, gets INVALID_RECORD, after which Java clients stop pushing.

import (
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/streambus/streambus/broker/internal/clientmetrics"
	"github.com/streambus/streambus/kafkaproto"
)

const keyPushTelemetry = 72

func handlePushTelemetry(s *Server, r *request) {
	resp := kmsg.NewPtrPushTelemetryResponse()
	if err := s.pushTelemetry(r, r.req.(*kmsg.PushTelemetryRequest)); err != nil {
		s.noteMetricsRejected(err)
		resp.ErrorCode = kafkaproto.Code(err)
	}
	r.reply(resp)
}

func (s *Server) pushTelemetry(r *request, req *kmsg.PushTelemetryRequest) error {
	id := clientmetrics.InstanceID(req.ClientInstanceID)
	if !id.Valid() {
		return kafkaproto.ErrInvalidRequest
	}
	p := clientmetrics.Push{
		SubscriptionID: req.SubscriptionID,
		Terminating:    req.Terminating,
		Codec:          kafkaproto.Codec(req.CompressionType),
		TooLarge:       len(req.Metrics) > s.limits.telemetryBytes,
	}
	c, err := s.clientMetrics.Push(metricsRequest(r, id), p)
	if err != nil || len(req.Metrics) == 0 {
		return err
	}
	plain, err := kafkaproto.Decompress(p.Codec, nil, req.Metrics, s.limits.telemetryBytes)
	if err == nil {
		err = s.events.ClientMetrics(ClientMetricsEvent{
			Instance: id.String(), ClientID: clientIDOf(r), Software: softwareOf(r), Expiry: c.Expiry(), OTLP: plain,
		})
	}
	if err != nil {
		s.log.Warn("cannot decode client metrics", "client", clientIDOf(r), "instance", id.String(), "error", err)
		s.clientMetrics.MarkInvalid(id)
		return kafkaproto.ErrInvalidRecord
	}
	return nil
}

// noteMetricsRejected counts an error of GetTelemetrySubscriptions or PushTelemetry.
func (s *Server) noteMetricsRejected(err error) {
	if s.events.ClientMetricsRefused != nil {
		s.events.ClientMetricsRefused(kafkaproto.Code(err))
	}
}
