package ui

import (
	"fmt"

	v1 "github.com/streambus/streambus/admin/api/streambus/v1"
)

// brokers shows the nodes, the metadata quorum and the levels of features.
func brokers(v *visit) error {
	v.Title = "Brokers and quorum"
	v.Command, v.Curl = command("cluster", "describe"), v.curl("/v1/cluster")
	c, err := ask[*v1.DescribeClusterResponse](v, v1.ClusterServiceDescribeClusterProcedure, &v1.DescribeClusterRequest{})
	if err != nil {
		return err
	}
	v.errors(c.Errors)
	v.add("").say("", link{fmt.Sprintf("Cluster %s, active controller %s", c.ClusterId, node(c.Controller).Text), ""})
	v.add("Nodes").Table = nodeTable(c)
	if c.Totals.NotLedByPreferred > 0 && v.allowed().withCluster("ALTER") {
		elect := v.add("Leaders")
		elect.say("", link{plural(int(c.Totals.NotLedByPreferred), "partition") + " not led by the preferred replica.", ""})
		elect.Form = &form{To: "/brokers:elect", Post: true, Button: "Elect preferred leaders …"}
	}
	if c.Quorum != nil {
		quorum := v.add("Quorum")
		quorum.Table = &table{Head: head("Node#", "Role", "Address", "End#", "Lag#", "Last fetch")}
		for _, m := range c.Quorum.Members {
			role := "observer"
			switch {
			case m.Leader:
				role = "leader"
			case m.Voter:
				role = "voter"
			}
			quorum.Table.Rows = append(quorum.Table.Rows, []cell{node(m.Node), text(role), text(m.GetAddress()), number(m.EndOffset), perhaps(m.Lag), moment(m.LastFetch)})
		}
	}
	f, err := ask[*v1.DescribeFeaturesResponse](v, v1.ClusterServiceDescribeFeaturesProcedure, &v1.DescribeFeaturesRequest{})
	if err != nil {
		return err
	}
	v.errors(f.Errors)
	features := v.add("Features")
	features.Table = &table{Head: head("Name", "Level#", "Lowest#", "Highest#")}
	for _, feature := range f.Features {
		features.Table.Rows = append(features.Table.Rows, []cell{text(feature.Name), number(feature.Level), number(feature.Min), number(feature.Max)})
	}
	return nil
}

// electLeaders shows which partitions would get their preferred leaders, and then elects these.
func electLeaders(v *visit) error {
	v.Title = "Elect preferred leaders"
	request := &v1.ElectLeadersRequest{All: true, Type: "preferred", DryRun: !v.sure()}
	answer, err := ask[*v1.ElectLeadersResponse](v, v1.TopicServiceElectLeadersProcedure, request)
	if err != nil {
		return err
	}
	v.errors(answer.Errors)
	if v.sure() && len(answer.Errors) == 0 {
		v.goTo = "/brokers"
		return nil
	}
	plan := v.add("")
	plan.Table = &table{Head: head("Topic", "Partition#", "Leader#", "Next#", "Result"), Empty: "All partitions are led by their preferred replicas."}
	moving := 0
	for _, e := range answer.Elections {
		if e.Next == e.Leader {
			continue
		}
		if moving++; moving <= pageSize {
			plan.Table.Rows = append(plan.Table.Rows, []cell{text(e.Topic), number(e.Partition), node(e.Leader), node(e.Next), text(e.Result)})
		}
	}
	if moving > pageSize {
		plan.say("", link{fmt.Sprintf("The first %d of %s.", pageSize, plural(moving, "partition")), ""})
	}
	if moving > 0 && !v.sure() {
		v.confirm(v.add(""), "Elect the leaders of "+plural(moving, "partition"))
	}
	v.Command, v.Curl = command("partition", "elect", "--all"), v.curlJSON("POST", "/v1/partitions:elect", request, "dryRun")
	return nil
}
