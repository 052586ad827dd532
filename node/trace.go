package node

import (
	"os"

	"github.com/streambus/streambus/admin/telemetry/tracing"
)

// startTracing starts the OTLP exporters: for spans if requests are sampled, and for client metrics if
// OTEL_METRICS_EXPORTER selects it.
func (n *Node) startTracing() (err error) {
	if n.o.Config.Float("trace.sample.ratio") > 0 {
		err = n.startExporter(tracing.Traces, n.metrics.Trace)
	}
	if err == nil && n.o.getenv("OTEL_METRICS_EXPORTER") == "otlp" {
		err = n.startExporter(tracing.Metrics, n.metrics.PassOn)
	}
	return err
}

func (n *Node) startExporter(signal tracing.Signal, use func(*tracing.Exporter)) error {
	s, err := tracing.ReadSettings(signal, n.o.getenv, n.settings.nodeID)
	if err != nil {
		return err
	}
	e := tracing.New(s, func(err error) {
		n.log.Warn("OTLP export failed, dropping data until the endpoint recovers", "signal", signal, "error", err)
	})
	use(e)
	n.running.Go(func() { e.Run(n.ctx) })
	return nil
}

func (o *Options) getenv(name string) string {
	if o.Variables == nil {
		return os.Getenv(name)
	}
	return o.Variables.Getenv(name)
}
