package ui

import (
	"cmp"
	"context"
	"fmt"
	"net/url"
	"slices"
	"strings"

	v1 "github.com/streambus/streambus/admin/api/streambus/v1"
)

// brokers shows the nodes, the metadata quorum and the levels of features.
func brokers(v *visit) error {
	v.Title = "Nodes"
	v.Command, v.Curl = command("cluster", "describe"), v.shell.curl("/v1/cluster")
	var f *v1.DescribeFeaturesResponse
	var featuresErr error
	var calls callGroup
	calls.start(func() {
		f, featuresErr = invokeWithTimeout[*v1.DescribeFeaturesResponse](v, v1.ClusterServiceDescribeFeaturesProcedure, &v1.DescribeFeaturesRequest{})
	})
	c := loadCluster(v)
	calls.wait()
	v.add("").Stats = []stat{
		c.nodesUp(), {"Active controller", c.controller()}, {"Cluster ID", orDash(cmp.Or(c.health.GetClusterId(), c.description.GetClusterId()))},
	}
	v.add("").Findings = findingsOf(c.health.GetFindings(), "node_unreachable", "quorum_lost", "quorum_degraded", "too_few_voters", "reassignment_stalled", "upgrade_unfinished")
	nodes := c.nodeList()
	nodes.Heading = "Brokers and controllers"
	v.include(nodes)
	defer v.refreshAll()
	if moves := c.description.GetMoves(); len(moves) > 0 {
		t := &table{Head: head("Topic", "Partition#", "Target replicas", "Waiting for")}
		for _, m := range currentPage(v, t, moves) {
			t.addRow(text(m.Topic), number(m.Partition), text(ids(m.To)), text(m.WaitsFor))
		}
		v.add("Reassignments in progress").Table = t
	}
	if n := c.description.GetTotals().GetNotLedByPreferred(); n > 0 && v.allowed().withCluster("ALTER") {
		elect := v.add("Leader imbalance")
		elect.addLine("", link{plural(int(n), "partition") + " not led by the preferred replica.", ""})
		if canElect(v) {
			elect.Form = &form{To: "/brokers:elect", Post: true, Button: "Elect preferred leaders…"}
		} else {
			elect.addLine("faint", link{"An election is possible once the preferred replicas are running and in sync, on nodes that are not drained.", ""})
		}
	}
	if q := c.description.GetQuorum(); q != nil {
		quorum := v.add("Metadata quorum")
		quorum.Table = &table{Head: head("Node", "Role", "Address", "Log end offset#", "Lag#", "Last fetch")}
		for _, m := range q.Members {
			role := "observer"
			switch {
			case m.Leader:
				role = "leader"
			case m.Voter:
				role = "voter"
			}
			end := number(m.EndOffset)
			if m.EndOffset < 0 {
				end = optional(nil)
			}
			quorum.Table.Rows = append(quorum.Table.Rows, []cell{nodeLink(m.Node), text(role), text(m.GetAddress()), end, optional(m.Lag), timestamp(m.LastFetch)})
		}
	}
	features := v.add("Features")
	if featuresErr != nil {
		features.addLine("empty", link{"Feature levels are unavailable: " + errorText(featuresErr), ""})
		return nil
	}
	for _, e := range f.Errors {
		features.addLine("faint", link{messageOf(e), ""})
	}
	features.Table = &table{Head: head("Name", "Finalized level#", "Min supported#", "Max supported#")}
	for _, feature := range f.Features {
		features.Table.Rows = append(features.Table.Rows, []cell{text(feature.Name), number(feature.Level), number(feature.Min), number(feature.Max)})
	}
	return nil
}

// canElect reports whether a preferred election would move a leader. If that is unknown, the preview shows why.
func canElect(v *visit) bool {
	plan, err := invokeWithTimeout[*v1.ElectLeadersResponse](v, v1.TopicServiceElectLeadersProcedure, &v1.ElectLeadersRequest{All: true, Type: "preferred", DryRun: true})
	return err != nil || slices.ContainsFunc(plan.Elections, func(e *v1.Election) bool { return e.Next != e.Leader })
}

// partitionKeyLength lets 80,000 partitions fit into a ticket. A collision changes a dependency, and so only causes a new preview.
const partitionKeyLength = 8

// electLeaders plans to give partitions their preferred leaders.
func electLeaders(v *visit) (*plan, error) {
	v.Title = "Elect preferred leaders"
	request := &v1.ElectLeadersRequest{All: true, Type: "preferred"}
	response, err := dryRun[*v1.ElectLeadersResponse](v, v1.TopicServiceElectLeadersProcedure, request)
	if err != nil {
		return nil, err
	}
	v.errors(response.Errors)
	preview := v.add("")
	preview.Table = &table{Head: head("Topic", "Partition#", "Current leader#", "New leader#", "Result"), Empty: "No leader can move: each preferred replica already leads, is not in sync, or is on a drained node."}
	var moving, topics []string
	previewed := map[string]bool{} // more partitions become electable while a broker catches up
	for name := range strings.FieldsSeq(v.pinned.Get("partitions")) {
		previewed[name] = true
	}
	var pinned strings.Builder
	depends := dependencies{}
	for _, e := range response.Elections {
		key := digest(e.Topic, e.Partition)[:partitionKeyLength]
		if e.Next == e.Leader || v.pinned != nil && !previewed[key] {
			continue
		}
		moving = append(moving, fmt.Sprintf("%s:%d", e.Topic, e.Partition))
		topics = append(topics, e.Topic)
		pinned.WriteString(key + " ")
		depends.on("the leaders", e.Topic, e.Partition, e.Leader, e.Next)
		if len(moving) <= pageSize {
			preview.Table.Rows = append(preview.Table.Rows, []cell{text(e.Topic), number(e.Partition), node(e.Leader), node(e.Next), text(e.Result)})
		}
	}
	if len(moving) > pageSize {
		preview.addLine("", link{fmt.Sprintf("Showing the first %d of %s.", pageSize, plural(len(moving), "partition")), ""})
	}
	v.Command, v.Curl = command("partition", "elect", "--all"), v.shell.curlJSON("POST", "/v1/partitions:elect", request)
	if len(moving) == 0 {
		return nil, nil
	}
	if err := v.dependOnTopics(depends, topics); err != nil {
		return nil, err
	}
	button := "Elect leaders for " + plural(len(moving), "partition")
	done := "Preferred leaders elected for " + plural(len(moving), "partition") + " (" + firstNames(moving) + ")"
	return &plan{button: button, pinned: url.Values{"partitions": {pinned.String()}}, depends: depends, next: "/brokers", done: done, apply: func(ctx context.Context) error {
		for chunk := range slices.Chunk(moving, maxRequestRows) {
			if err := v.calling(v1.TopicServiceElectLeadersProcedure, &v1.ElectLeadersRequest{Partitions: chunk, Type: request.Type})(ctx); err != nil {
				return err
			}
		}
		return nil
	}}, nil
}
