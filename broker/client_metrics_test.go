package broker

import (
	"bytes"
	"errors"
	"slices"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/streambus/streambus/broker/internal/clientmetrics"
	"github.com/streambus/streambus/internal/testing/bubble"
	"github.com/streambus/streambus/internal/testing/testwait"
	"github.com/streambus/streambus/kafkaproto"
)

// withMetricsReceiver lets the broker serve keys 71 and 72.
func withMetricsReceiver() brokerOption {
	return withEvents(Events{ClientMetrics: func(ClientMetricsEvent) error { return nil }})
}

// metricsBroker is a broker that receives client metrics.
type metricsBroker struct {
	*testBroker
	*client
	pushed []ClientMetricsEvent
	reject error // returned for pushed metrics
}

func startMetrics(t *testing.T, settings ...string) *metricsBroker {
	m := &metricsBroker{}
	take := func(e ClientMetricsEvent) error {
		e.OTLP = bytes.Clone(e.OTLP)
		m.pushed = append(m.pushed, e)
		return m.reject
	}
	m.testBroker = startBroker(t, withEvents(Events{ClientMetrics: take}),
		withConfig(append(settings, "connections.max.idle.ms=1000000000")...))
	m.client = m.dial()
	return m
}

// subscribe makes or changes a subscription.
func (m *metricsBroker) subscribe(name, metrics, interval, match string) {
	m.client.t.Helper()
	m.set(name, opSet, &metrics, &interval, &match)
}

// set changes the properties of a subscription.
func (m *metricsBroker) set(name string, op kmsg.IncrementalAlterConfigOp, metrics, interval, match *string) {
	m.client.t.Helper()
	r := changeConfig(metricsType, name, op, "metrics", metrics)
	r.Configs = append(r.Configs, changeConfig(metricsType, name, op, "interval.ms", interval).Configs...)
	r.Configs = append(r.Configs, changeConfig(metricsType, name, op, "match", match).Configs...)
	m.mustChange(r)
}

func (c *client) subscription(id clientmetrics.InstanceID) *kmsg.GetTelemetrySubscriptionsResponse {
	c.t.Helper()
	req := kmsg.NewPtrGetTelemetrySubscriptionsRequest()
	req.ClientInstanceID = id
	return roundTrip[*kmsg.GetTelemetrySubscriptionsResponse](c, req)
}

// mustSubscribe requests a subscription, which must exist.
func (c *client) mustSubscribe(id clientmetrics.InstanceID) *kmsg.GetTelemetrySubscriptionsResponse {
	c.t.Helper()
	got := c.subscription(id)
	mustBeCode(c.t, "subscription", got.ErrorCode, nil)
	return got
}

// push pushes metrics under a subscription. change alters the request.
func (c *client) push(s *kmsg.GetTelemetrySubscriptionsResponse, change ...func(*kmsg.PushTelemetryRequest)) int16 {
	c.t.Helper()
	req := kmsg.NewPtrPushTelemetryRequest()
	req.ClientInstanceID, req.SubscriptionID, req.Metrics = s.ClientInstanceID, s.SubscriptionID, []byte("metrics")
	for _, f := range change {
		f(req)
	}
	return roundTrip[*kmsg.PushTelemetryResponse](c, req).ErrorCode
}

func terminating(req *kmsg.PushTelemetryRequest) { req.Terminating = true }

func TestTelemetryAPIsNeedAReceiver(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		offers := func(b *testBroker) bool {
			resp := roundTrip[*kmsg.ApiVersionsResponse](b.dial(), apiVersionsRequest(4))
			return slices.ContainsFunc(resp.ApiKeys, func(k kmsg.ApiVersionsResponseApiKey) bool {
				return k.ApiKey == keyGetTelemetrySubscriptions || k.ApiKey == keyPushTelemetry
			})
		}
		if offers(startBroker(t)) || !offers(startMetrics(t).testBroker) {
			t.Error("keys 71 and 72 are advertised without a receiver, or not with one")
		}
	})
}

func TestAClientGetsAllSubscriptionsThatMatchIt(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		m := startMetrics(t, "telemetry.max.bytes=5000")
		m.subscribe("a", "org.apache.kafka.producer.,org.apache.kafka.consumer.", "60000", "")
		m.subscribe("b", "org.apache.kafka.consumer.,org.apache.kafka.admin.", "5000", "client_id=te.t,client_software_name=unknown,client_source_address=127.0.0.1")
		m.subscribe("c", "nobody.has.this", "100", "client_id=tes")
		got := m.mustSubscribe(clientmetrics.InstanceID{})
		want := []string{"org.apache.kafka.admin.", "org.apache.kafka.consumer.", "org.apache.kafka.producer."}
		if !slices.Equal(got.RequestedMetrics, want) || got.PushIntervalMillis != 5000 || got.TelemetryMaxBytes != 5000 ||
			!slices.Equal(got.AcceptedCompressionTypes, []int8{4, 3, 1, 2}) || got.DeltaTemporality {
			t.Errorf("got %+v", got)
		}
		id := clientmetrics.InstanceID(got.ClientInstanceID)
		if id == (clientmetrics.InstanceID{}) || id[6]>>4 != 4 || id[8]>>6 != 2 {
			t.Errorf("%x is no random UUID", id)
		}
		m.subscribe("d", "*", "300000", "client_instance_id="+id.String())
		if got := m.mustSubscribe(id); !slices.Equal(got.RequestedMetrics, []string{"*"}) || got.ClientInstanceID != id {
			t.Errorf("got %+v", got)
		}
		if other := m.mustSubscribe(clientmetrics.InstanceID{1}); !slices.Equal(other.RequestedMetrics, want) || other.ClientInstanceID != [16]byte{1} {
			t.Errorf("another client got %+v", other)
		}
	})
}

func TestWithoutSubscriptionsClientsHaveNothingToPush(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		got := startMetrics(t).mustSubscribe(clientmetrics.InstanceID{})
		if len(got.RequestedMetrics) != 0 || got.PushIntervalMillis != 300_000 {
			t.Errorf("got %+v", got)
		}
	})
}

func TestTelemetryIsLimitedToOncePerInterval(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		m := startMetrics(t)
		m.subscribe("a", "*", "1000", "")
		s := m.mustSubscribe(clientmetrics.InstanceID{})
		id := clientmetrics.InstanceID(s.ClientInstanceID)
		mustBeCode(t, "asked again at once", m.subscription(id).ErrorCode, kafkaproto.ErrThrottlingQuotaExceeded)
		advance(500 * time.Millisecond)
		mustBeCode(t, "the first push", m.push(s), nil)
		mustBeCode(t, "the second one", m.push(s), kafkaproto.ErrThrottlingQuotaExceeded)
		advance(time.Second)
		mustBeCode(t, "after the interval", m.push(s), nil)
		mustBeCode(t, "asked after a push", m.subscription(id).ErrorCode, kafkaproto.ErrThrottlingQuotaExceeded)
		mustBeCode(t, "the last one", m.push(s, terminating), nil)
		mustBeCode(t, "after the last one", m.push(s), kafkaproto.ErrInvalidRequest)
		if len(m.pushed) != 3 || m.pushed[0].ClientID != "test" || m.pushed[0].Instance != id.String() || m.pushed[0].Software != "unknown" ||
			m.pushed[0].Expiry != time.Minute || string(m.pushed[0].OTLP) != "metrics" {
			t.Errorf("got %+v", m.pushed)
		}
	})
}

func TestChangedSubscriptionCanBeFetchedImmediately(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		m := startMetrics(t)
		m.subscribe("a", "*", "60000", "")
		s := m.mustSubscribe(clientmetrics.InstanceID{})
		mustBeCode(t, "push", m.push(s), nil)
		m.subscribe("a", "org.apache.kafka.producer.", "60000", "")
		mustBeCode(t, "old subscription", m.push(s), kafkaproto.ErrUnknownSubscriptionID)
		next := m.mustSubscribe(s.ClientInstanceID)
		if next.SubscriptionID == s.SubscriptionID {
			t.Error("the subscription has the same id")
		}
		advance(time.Minute)
		mustBeCode(t, "new subscription", m.push(next), nil)

		m.set("a", opDelete, nil, nil, nil)
		if got := m.mustSubscribe(s.ClientInstanceID); len(got.RequestedMetrics) != 0 {
			t.Errorf("a deleted subscription asks for %v", got.RequestedMetrics)
		}
	})
}

// Outside a bubble: it uses zstd.
func TestPushTelemetryErrors(t *testing.T) {
	m := startMetrics(t, "telemetry.max.bytes=100")
	m.subscribe("a", "*", "1000", "")
	packed := func(codec kafkaproto.Codec, size int) func(*kmsg.PushTelemetryRequest) {
		metrics, err := kafkaproto.Compress(codec, nil, make([]byte, size))
		must(t, err)
		return func(req *kmsg.PushTelemetryRequest) { req.CompressionType, req.Metrics = int8(codec), metrics }
	}
	for name, c := range map[string]struct {
		change func(*kmsg.PushTelemetryRequest)
		want   *kafkaproto.Error
	}{
		"no instance id":            {func(r *kmsg.PushTelemetryRequest) { r.ClientInstanceID = clientmetrics.InstanceID{} }, kafkaproto.ErrInvalidRequest},
		"an id that Kafka reserves": {func(r *kmsg.PushTelemetryRequest) { r.ClientInstanceID = clientmetrics.InstanceID{15: 1} }, kafkaproto.ErrInvalidRequest},
		"another subscription":      {func(r *kmsg.PushTelemetryRequest) { r.SubscriptionID++ }, kafkaproto.ErrUnknownSubscriptionID},
		"an unknown compression":    {func(r *kmsg.PushTelemetryRequest) { r.CompressionType = 9 }, kafkaproto.ErrUnsupportedCompressionType},
		"too large":                 {packed(kafkaproto.CodecNone, 101), kafkaproto.ErrTelemetryTooLarge},
		"too large when unpacked":   {packed(kafkaproto.CodecZstd, 101), kafkaproto.ErrInvalidRecord},
		"not what it says":          {func(r *kmsg.PushTelemetryRequest) { r.CompressionType = 1 }, kafkaproto.ErrInvalidRecord},
		"no metrics":                {func(r *kmsg.PushTelemetryRequest) { r.Metrics = nil }, nil},
	} {
		mustBeCode(t, name, m.push(m.mustSubscribe(clientmetrics.InstanceID{}), c.change), c.want)
	}
	if len(m.pushed) != 0 {
		t.Errorf("got %+v", m.pushed)
	}
	for codec := kafkaproto.CodecNone; codec <= kafkaproto.CodecZstd; codec++ {
		mustBeCode(t, codec.String(), m.push(m.mustSubscribe(clientmetrics.InstanceID{}), packed(codec, 100)), nil)
		if last := m.pushed[len(m.pushed)-1]; len(m.pushed) != int(codec)+1 || !bytes.Equal(last.OTLP, make([]byte, 100)) {
			t.Errorf("%v: got %d bytes", codec, len(last.OTLP))
		}
	}
	m.reject = errors.New("no metrics")
	mustBeCode(t, "no OTLP", m.push(m.mustSubscribe(clientmetrics.InstanceID{})), kafkaproto.ErrInvalidRecord)
}

func TestMetricsClientIsForgottenWithItsConnection(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		m := startMetrics(t)
		id := clientmetrics.InstanceID{1}
		m.mustSubscribe(id)
		other := m.dial()
		mustBeCode(t, "a known client", other.subscription(id).ErrorCode, kafkaproto.ErrThrottlingQuotaExceeded)
		m.client.nc.Close()
		testwait.Idle(t, "the client is forgotten", func() bool { return other.subscription(id).ErrorCode == 0 })
	})
}
