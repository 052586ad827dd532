package telemetry

import (
	"encoding/binary"
	"math/rand/v2"

	"github.com/prometheus/client_golang/prometheus"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/streambus/streambus/broker"
	"github.com/streambus/streambus/telemetry/tracing"
)

// Trace has the spans of traced requests sent. Call it before the broker serves.
func (m *Metrics) Trace(e *tracing.Exporter) { m.tracer = e }

// watchTracing serves how many spans were sent, also where nothing is traced.
func (m *Metrics) watchTracing() {
	counts := func() (sent, dropped uint64) {
		if m.tracer == nil {
			return 0, 0
		}
		return m.tracer.Counts()
	}
	m.registry.MustRegister(
		prometheus.NewCounterFunc(prometheus.CounterOpts{Name: "streambus_trace_spans_total", Help: "Spans that the OTLP endpoint has taken."},
			func() float64 { sent, _ := counts(); return float64(sent) }),
		prometheus.NewCounterFunc(prometheus.CounterOpts{Name: "streambus_trace_spans_dropped_total", Help: "Spans that the OTLP endpoint has not taken."},
			func() float64 { _, dropped := counts(); return float64(dropped) }),
	)
}

// sendSpans makes a trace of a request: one span for the whole, and one for each stage.
func (m *Metrics) sendSpans(e *broker.RequestEvent) {
	if e.Trace == nil || m.tracer == nil {
		return
	}
	var trace [16]byte
	binary.BigEndian.PutUint64(trace[:], rand.Uint64())
	binary.BigEndian.PutUint64(trace[8:], rand.Uint64())
	whole := tracing.Span{
		Trace: trace, ID: spanID(), Name: kmsg.NameForKey(e.Key), Server: true, Begin: e.Received, End: e.Received.Add(e.Total),
		Link: tracing.ParseLink(e.Trace.Parent),
		Attributes: []tracing.Attribute{
			{Name: "messaging.system", Value: "kafka"}, {Name: "messaging.client.id", Value: clientID(e)}, {Name: "network.peer.address", Value: e.Remote},
			{Name: "streambus.listener", Value: e.Listener}, {Name: "streambus.api.version", Value: int64(e.Version)},
			{Name: "streambus.request.size", Value: int64(e.BytesIn)}, {Name: "streambus.response.size", Value: int64(e.BytesOut)},
		},
	}
	if e.Trace.Topic != "" {
		whole.Attributes = append(whole.Attributes, tracing.Attribute{Name: "messaging.destination.name", Value: e.Trace.Topic})
	}
	spans := []tracing.Span{whole}
	for _, st := range requestStages(e) {
		spans = append(spans, tracing.Span{Trace: trace, ID: spanID(), Parent: whole.ID, Name: st.name, Begin: st.begin, End: st.end})
	}
	m.tracer.Add(spans)
}

func spanID() (id [8]byte) {
	binary.BigEndian.PutUint64(id[:], rand.Uint64()|1) // never zero
	return id
}
