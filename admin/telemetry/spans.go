package telemetry

import (
	"encoding/binary"
	"math/rand/v2"

	"github.com/prometheus/client_golang/prometheus"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/streambus/streambus/admin/telemetry/tracing"
	"github.com/streambus/streambus/broker"
)

// Trace exports the spans of traced requests to e. Call it before the broker serves.
func (m *Metrics) Trace(e *tracing.Exporter) { m.tracer = e }

// PassOn forwards the metrics that clients push to e. Call it before the broker serves.
func (m *Metrics) PassOn(e *tracing.Exporter) { m.forwarder = e }

// watchTracing registers the OTLP export counters, even if exporting is disabled.
func (m *Metrics) watchTracing() {
	count := func(name, help string, read func() uint64) {
		m.registry.MustRegister(prometheus.NewCounterFunc(prometheus.CounterOpts{Name: name, Help: help}, func() float64 { return float64(read()) }))
	}
	count("streambus_trace_spans_total", "Spans exported to the OTLP endpoint.", func() uint64 { sent, _ := m.tracer.Counts(); return sent })
	count("streambus_trace_spans_dropped_total", "Spans dropped because the OTLP endpoint was slow, unreachable or rejected them.", func() uint64 { _, dropped := m.tracer.Counts(); return dropped })
	count("streambus_client_metrics_unsent_total", "Client metric pushes dropped because the OTLP endpoint was slow, unreachable or rejected them.", func() uint64 { _, dropped := m.forwarder.Counts(); return dropped })
}

// pushed handles a client's metrics push. Only valid pushes are forwarded; otherwise the collector would reject the whole batch.
func (m *Metrics) pushed(e broker.ClientMetricsEvent) error {
	err := m.clients.push(e)
	if err == nil && m.forwarder != nil {
		m.forwarder.AddMetrics(e.OTLP, tracing.Text("client_id", e.ClientID), tracing.Text("client_instance_id", e.Instance), tracing.Text("client_software_name", e.Software))
	}
	return err
}

// maxStages is the maximum number of stages of a request.
const maxStages = 5

// sendSpans makes a trace of a request that has a Trace: one span for the whole, and one for each stage.
func (m *Metrics) sendSpans(e *broker.RequestEvent) {
	var spans [1 + maxStages]tracing.Span
	root := &spans[0]
	binary.BigEndian.PutUint64(root.Trace[:], rand.Uint64())
	binary.BigEndian.PutUint64(root.Trace[8:], rand.Uint64())
	root.ID, root.Name, root.Server, root.Begin, root.End = spanID(), kmsg.NameForKey(e.Key), true, e.Received, e.Received.Add(e.Total)
	if e.Trace.Parent != "" {
		root.Link = tracing.ParseLink(e.Trace.Parent)
	}
	spans[0].Attributes = []tracing.Attribute{
		tracing.Text("messaging.destination.name", e.Trace.Topic),
		tracing.Text("messaging.system", "kafka"), tracing.Text("messaging.client.id", clientID(e)), tracing.Text("network.peer.address", e.Remote),
		tracing.Text("streambus.listener", e.Listener), tracing.Number("streambus.api.version", int(e.Version)),
		tracing.Number("streambus.request.size", e.BytesIn), tracing.Number("streambus.response.size", e.BytesOut),
	}
	if e.Trace.Topic == "" {
		spans[0].Attributes = spans[0].Attributes[1:]
	}
	stages := requestStages(make([]requestStage, 0, maxStages), e)
	for i, st := range stages {
		spans[1+i] = tracing.Span{Trace: root.Trace, ID: spanID(), Parent: root.ID, Name: st.name, Begin: st.begin, End: st.end}
	}
	m.tracer.Add(spans[:1+len(stages)])
}

func spanID() (id [8]byte) {
	binary.BigEndian.PutUint64(id[:], rand.Uint64()|1) // never zero
	return id
}
