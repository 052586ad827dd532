package ui

import (
	"cmp"
	"fmt"
	"maps"
	"slices"
	"strconv"
	"strings"

	v1 "github.com/streambus/streambus/admin/api/streambus/v1"
)

// mostFindings limits how many troubles the overview names.
const mostFindings = 20

// mostTroubled limits how many partitions it asks for: if a node is away, all have a replica out of sync. Those of a topic are one trouble.
const mostTroubled = 1000

// overview says whether all is well, and shows the nodes and the last changes.
func overview(v *visit) error {
	v.Title = "Overview"
	v.Command, v.Curl = command("cluster", "describe", "--partitions"), v.curl("/v1/cluster", "partitions", "true")
	c, err := ask[*v1.DescribeClusterResponse](v, v1.ClusterServiceDescribeClusterProcedure, &v1.DescribeClusterRequest{Partitions: true, PartitionLimit: mostTroubled})
	if err != nil {
		return err
	}
	v.errors(c.Errors)
	state := v.add("")
	findings := findingsOf(c)
	for _, f := range findings[:min(len(findings), mostFindings)] {
		state.say("bad", f...)
	}
	t := c.Totals
	if len(findings) > mostFindings || t.WithoutLeader+t.UnderReplicated > mostTroubled {
		state.say("", link{fmt.Sprintf("And more. In all, %s without leader, and %s with replicas out of sync.",
			plural(int(t.WithoutLeader), "partition"), plural(int(t.UnderReplicated), "partition")), ""})
	}
	if len(findings)+len(c.Errors) == 0 {
		state.say("good", link{"All well", ""})
	}
	state.say("", link{plural(int(t.Topics), "topic"), "/topics"}, link{fmt.Sprintf(", internal ones included, with %s, %s and %s on disk.",
		plural(int(t.Partitions), "partition"), plural(int(t.Replicas), "replica"), size(&t.Bytes).Text), ""})
	if t.Topics == 0 && len(c.Errors) == 0 {
		state.say("", link{"Make the first topic", "/topics"}, link{", and then write to it and read from it on its page, or with any client of Kafka.", ""})
	}
	if t.NotLedByPreferred > 0 {
		state.say("", link{plural(int(t.NotLedByPreferred), "partition") + " not led by the preferred replica: ", ""}, link{"elect leaders", "/brokers"})
	}
	v.addCharts("Last hour", &v1.ReadHistoryRequest{Metrics: []string{"bytes.in", "bytes.out", "produce.seconds", "lag.records"}})
	v.add("Nodes").Table = nodeTable(c)
	v.addChanges()
	return nil
}

// findingsOf returns what is wrong, the worst first.
func findingsOf(c *v1.DescribeClusterResponse) (list [][]link) {
	for _, n := range c.Nodes {
		if n.State != "up" {
			list = append(list, []link{{fmt.Sprintf("Node %d is %s", n.Id, n.State), "/brokers"}})
		}
	}
	if c.Quorum != nil && c.Quorum.Leader < 0 {
		list = append(list, []link{{"The metadata quorum has no leader", "/brokers"}})
	}
	return append(list, troublesOf(c.TroubledPartitions)...)
}

// troublesOf returns what is wrong with partitions, the worst first. A node that is away has replicas of most topics, so those of a topic with the same
// trouble are one.
func troublesOf(partitions []*v1.TroubledPartition) (list [][]link) {
	type trouble struct {
		rank        int
		topic, what string
	}
	found := map[trouble][]int32{}
	for _, p := range partitions {
		t := trouble{topic: p.Topic, what: fmt.Sprintf("%d of %s in sync", len(p.Isr), plural(len(p.Replicas), "replica"))}
		switch {
		case p.Leader < 0:
			t.what = "no leader"
		case p.MinIsr != nil && len(p.Isr) < min(int(*p.MinIsr), len(p.Replicas)):
			t.rank, t.what = 1, t.what+", too few to write with acks=all"
		case len(p.Isr) < len(p.Replicas):
			t.rank = 2
		default:
			continue
		}
		found[t] = append(found[t], p.Partition)
	}
	for _, t := range slices.SortedFunc(maps.Keys(found), func(a, b trouble) int {
		return cmp.Or(a.rank-b.rank, strings.Compare(a.topic, b.topic), strings.Compare(a.what, b.what))
	}) {
		page := topicPage(t.topic, "/partitions")
		if of := found[t]; len(of) > 1 {
			list = append(list, []link{{plural(len(of), "partition") + " of " + t.topic, page}, {" have " + t.what, ""}})
		} else {
			list = append(list, []link{{t.topic + ":" + strconv.Itoa(int(of[0])), page}, {" has " + t.what, ""}})
		}
	}
	return list
}

func nodeTable(c *v1.DescribeClusterResponse) *table {
	t := &table{Head: head("Node#", "State", "Roles", "Address", "Rack", "Leaders#", "Replicas#", "Size#")}
	for _, n := range c.Nodes {
		state := text(n.State)
		if n.State != "up" {
			state.Class = "bad"
		}
		if n.Error != nil {
			state.Detail = *n.Error
		}
		t.Rows = append(t.Rows, []cell{
			node(n.Id), state, text(strings.Join(n.Roles, ", ")), text(n.GetAddress()), text(n.GetRack()), number(n.Leaders), number(n.Replicas), size(n.Bytes),
		})
	}
	return t
}
