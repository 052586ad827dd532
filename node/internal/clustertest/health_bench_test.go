package clustertest

import (
	"encoding/json"
	"fmt"
	"syscall"
	"testing"
	"time"

	"github.com/streambus/streambus/internal/health"
	"github.com/streambus/streambus/internal/system/env"
)

// BenchmarkHealth reports the CPU time of the whole process for one report on a node that leads 30,000 partitions. The wall time is
// that of the pause between collections.
func BenchmarkHealth(b *testing.B) {
	n := startNode(b, env.NewMem())
	admin := adminOf(b, n)
	for i := range 300 {
		if _, err := admin.CreateTopic(b.Context(), 100, 1, nil, fmt.Sprint("topic-", i)); err != nil {
			b.Fatal(err)
		}
	}
	cpu := func() time.Duration {
		var usage syscall.Rusage
		if err := syscall.Getrusage(syscall.RUSAGE_SELF, &usage); err != nil {
			b.Fatal(err)
		}
		return time.Duration(usage.Utime.Nano() + usage.Stime.Nano())
	}
	before := cpu()
	for b.Loop() {
		report, err := n.Monitor.Report(b.Context(), health.Options{})
		if err == nil {
			_, err = json.Marshal(report)
		}
		if err != nil || !report.Healthy || report.Nodes[0].Leaders != 30000 {
			b.Fatal(report, err)
		}
	}
	b.ReportMetric(float64(cpu()-before)/float64(time.Millisecond)/float64(b.N), "cpu-ms/op")
}
