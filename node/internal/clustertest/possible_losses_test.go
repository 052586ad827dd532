package clustertest

import (
	"errors"
	"fmt"
	"slices"
	"testing"

	"github.com/twmb/franz-go/pkg/kerr"

	"github.com/streambus/streambus/admin/operations"
	"github.com/streambus/streambus/internal/health"
	"github.com/streambus/streambus/internal/system/env"
	"github.com/streambus/streambus/internal/testing/bubble"
)

func TestPossibleLossesAreListedAndDismissed(t *testing.T) {
	t.Parallel()
	bubble.Test(t, func(t *testing.T) {
		c, o := startHealthCluster(t)
		brokers := map[int]*Node{}
		disks := map[int]env.FS{4: env.NewMem(), 5: env.NewMem()}
		start := func(id int) {
			brokers[id] = startNode(t, disks[id], slices.Concat(c.settings, []string{fmt.Sprint("node.id=", id), "process.roles=broker"})...)
		}
		start(4)
		start(5)
		for _, topic := range []string{"orders", "payments"} {
			o.must("POST /v1/topics", `{"topic":"`+topic+`","replicaAssignment":"4:5"}`)
		}
		for id := 4; id <= 5; id++ {
			produce(t, client(t, c.nodes[1]), "orders", "one")
			stopNode(t, brokers[id])
		}
		start(4)
		if _, err := operations.ElectLeaders(t.Context(), o.target, operations.ElectLeadersOptions{All: true, Type: "unclean"}); err != nil {
			t.Fatal(err)
		}
		awaitFinding := func(want bool) {
			o.await(fmt.Sprint("the finding: ", want), func(r *health.Report) bool {
				return slices.ContainsFunc(r.Findings, func(f health.Finding) bool { return f.Check == "records_possibly_lost" }) == want
			})
		}
		expect := func(options operations.PossibleLossesOptions, want ...string) {
			t.Helper()
			list, err := operations.ListPossibleLosses(t.Context(), o.target, options)
			var got []string
			for _, l := range list {
				got = append(got, fmt.Sprintf("%s:%d %s from %d", l.Topic, l.Partition, l.Cause, l.From))
			}
			if err != nil || !slices.Equal(got, want) {
				t.Fatalf("%+v lists %q, %v; want %q", options, got, err, want)
			}
		}
		const orders, payments = "orders:0 unclean from 1", "payments:0 unclean from 0"
		awaitFinding(true)
		expect(operations.PossibleLossesOptions{}, orders, payments)

		var usage *operations.UsageError
		if _, err := operations.ListPossibleLosses(t.Context(), o.target, operations.PossibleLossesOptions{Dismiss: true}); !errors.As(err, &usage) {
			t.Errorf("dismissing without a selection: %v", err)
		}
		for _, missing := range []operations.PartitionSelection{{Topic: "missing"}, {Topic: "orders", Partitions: []int32{1}}} {
			options := operations.PossibleLossesOptions{Partitions: []operations.PartitionSelection{{Topic: "payments"}, missing}, Dismiss: true}
			if _, err := operations.ListPossibleLosses(t.Context(), o.target, options); !errors.Is(err, kerr.UnknownTopicOrPartition) {
				t.Errorf("dismissing %+v: %v", missing, err)
			}
		}
		expect(operations.PossibleLossesOptions{Partitions: []operations.PartitionSelection{{Topic: "orders", Partitions: []int32{0}}}, Dismiss: true}, orders)
		expect(operations.PossibleLossesOptions{All: true, Dismiss: true}, payments)
		expect(operations.PossibleLossesOptions{})
		awaitFinding(false)
	})
}
