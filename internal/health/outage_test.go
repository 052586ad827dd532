package health

import (
	"slices"
	"testing"
)

func TestUnreachableNodeExplainsOnlyItsConsequences(t *testing.T) {
	c := healthyCluster()
	c.Nodes[2].State = NodeUnreachable
	p := &c.Topics[0].Partitions[0]
	p.ISR = []int32{1, 2}
	c.Topics = slices.Insert(c.Topics, 0, Topic{Name: "__consumer_offsets", Partitions: slices.Repeat([]Partition{*p}, 50)})
	expect := func(independent string, ignore ...string) {
		t.Helper()
		got := checksOf(slices.DeleteFunc(Evaluate(c, Options{Ignore: ignore}).Findings, func(f Finding) bool { return f.CausedBy != "" }))
		if got != independent {
			t.Errorf("independent findings: %q, want %q", got, independent)
		}
	}
	if all := Evaluate(c, Options{}).Findings; len(all) != 4 || all[0].Summary != "Node 3 is down or unreachable" || all[2].Objects[0].Name != "orders" {
		t.Errorf("%+v", all)
	}
	expect("node_unreachable")
	expect("quorum_degraded under_replicated not_checked", "node_unreachable")
	c.Topics[1].MinISR = 3
	expect("node_unreachable")
	p.ISR = []int32{1}
	expect("under_min_isr node_unreachable under_replicated")
}
