package main

import (
	"fmt"
	"io"

	"github.com/streambus/streambus/admin/bench"
	"github.com/streambus/streambus/admin/cli"
	"github.com/streambus/streambus/admin/operations"
)

// benchResult prints a result of package bench as a table. JSON and YAML have its fields.
type benchResult bench.Result

// WriteTable prints one line for each value.
func (r *benchResult) WriteTable(w io.Writer) error {
	t := cli.NewTableWriter(w)
	t.Row("load", r.load())
	t.Row(r.unit()+"s", fmt.Sprintf("%d in %.2f s", r.Records, r.Seconds))
	throughput := fmt.Sprintf("%.0f %ss/s", r.RecordsSec, r.unit())
	if r.Bytes > 0 {
		throughput += fmt.Sprintf(", %s/s", operations.FormatBytes(int64(r.BytesSec)))
	}
	t.Row("throughput", throughput)
	if r.Requests > 0 {
		t.Row("requests", fmt.Sprintf("%.0f/s", r.RequestsSec))
	}
	if l := r.Latency; l != nil {
		t.Row("latency", fmt.Sprintf("p50 %s  p90 %s  p99 %s  p99.9 %s  max %s  (%s)",
			millis(l.P50), millis(l.P90), millis(l.P99), millis(l.P999), millis(l.Max), l.Of))
	}
	if p := r.Broker; p != nil {
		t.Row("broker", r.process(p)+fmt.Sprintf(", %s resident (%s anonymous, peak %s)",
			operations.FormatBytes(p.RSS), operations.FormatBytes(p.Anonymous), operations.FormatBytes(p.Peak)))
	}
	if p := r.Driver; p != nil {
		t.Row("driver", r.process(p))
	}
	if r.Errors > 0 {
		t.Row("errors", fmt.Sprintf("%d, the first: %s", r.Errors, r.FirstError))
	}
	return t.Flush()
}

// unit is what Records counts.
func (r *benchResult) unit() string {
	if r.Kind == "logins" {
		return "login"
	}
	return "record"
}

func (r *benchResult) load() string {
	if r.Topic == "" {
		return fmt.Sprintf("%s, %d connections", r.Kind, r.Connections)
	}
	s := fmt.Sprintf("%s, topic %s, %d partitions, %d connections", r.Kind, r.Topic, r.Partitions, r.Connections)
	if r.BatchRecords > 0 {
		s += fmt.Sprintf(", batches of %d x %d B (%d B, %s), %d in flight", r.BatchRecords, r.RecordSize, r.BatchBytes, r.Compression, r.InFlight)
	}
	if r.Acks != nil {
		s += fmt.Sprintf(", acks %d", *r.Acks)
	}
	if r.Rate > 0 {
		s += fmt.Sprintf(", %.0f records/s requested", r.Rate)
	}
	return s
}

func (r *benchResult) process(p *bench.Process) string {
	return fmt.Sprintf("%.3f us CPU per %s, %.0f%% of a core", p.MicrosPerRecord, r.unit(), p.CPUPercent)
}

func millis(us int64) string { return fmt.Sprintf("%.2f ms", float64(us)/1000) }
