package clustertest

import (
	"fmt"
	"testing"

	"github.com/twmb/franz-go/pkg/kadm"

	"github.com/streambus/streambus/internal/system/env"
)

// BenchmarkSample is what a node does every 5 s, with 10,000 topics and 1,000 groups, each of which reads ten of them. It may take 100 ms of CPU.
func BenchmarkSample(b *testing.B) {
	const topics, groups = 10_000, 1_000
	n := startNode(b, env.NewMem(), "admin.listener=127.0.0.1:0")
	admin := adminOf(b, n)
	name := func(i int) string { return fmt.Sprintf("topic-with-a-usual-name-%d", i) }
	for i := 0; i < topics; i += 1000 {
		names := make([]string, 1000)
		for j := range names {
			names[j] = name(i + j)
		}
		if _, err := admin.CreateTopics(b.Context(), 1, 1, nil, names...); err != nil {
			b.Fatal(err)
		}
	}
	for i := range groups {
		var offsets kadm.Offsets
		for j := range 10 {
			offsets.AddOffset(name(10*i+j), 0, 0, -1)
		}
		if err := admin.CommitAllOffsets(b.Context(), fmt.Sprintf("group-%d", i), offsets); err != nil {
			b.Fatal(err)
		}
	}
	s := n.NewLagSampler()
	for b.Loop() {
		s.Take(b.Context())
		n.Metrics.Record()
	}
	if got := len(s.Last().Groups); got != groups {
		b.Fatalf("%d groups in the sample", got)
	}
}
