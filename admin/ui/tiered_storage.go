package ui

import (
	"fmt"
	"slices"

	v1 "github.com/streambus/streambus/admin/api/streambus/v1"
)

// topicsPerScan is the number of topics that one page searches for tiered ones.
const topicsPerScan = 1000

// tieredStorage shows the upload status of each node, and the tiered topics.
func tieredStorage(v *visit) error {
	v.Title = "Tiered storage"
	v.Command, v.Curl = command("cluster", "health", "-o", "json"), v.shell.curl("/v1/health")
	report, err := getHealth(v)
	if err != nil {
		return err
	}
	if !slices.ContainsFunc(report.Nodes, func(n *v1.NodeHealth) bool { return n.Tiering != nil || !reportsStatus(n) }) {
		v.add("").Notice = &notice{
			Title: "Tiered storage is not enabled",
			Text:  "Tiered topics keep older records in an object store. Set these properties on every node, then set `remote.storage.enable=true` on a topic:",
			Code:  "remote.log.storage.system.enable=true\n" + exampleStore,
		}
		return nil
	}
	v.add("").Findings = findingsOf(report.Findings, "tiered_data_unavailable", "upload_failing")
	t := &table{Head: head("Leader", "Status", "Remote size#", "Objects#", "Pending upload#", "Failing partitions#")}
	unavailable := slices.DeleteFunc(slices.Clone(report.Findings), func(f *v1.HealthFinding) bool { return f.Check != "tiered_data_unavailable" })
	for _, n := range report.Nodes {
		s, status := n.Tiering, badge(good, "Healthy")
		switch {
		case s == nil:
			t.addRow(nodeLink(n.Id), absentStatus(n))
			continue
		case len(onNode(unavailable, n.Id)) > 0:
			status = badge(bad, "Data unavailable")
		case s.FailingPartitions > 0:
			status = badge(bad, "Failing")
		}
		t.addRow(nodeLink(n.Id), status, size(&s.RemoteBytes), number(s.RemoteObjects), size(&s.PendingBytes), number(s.FailingPartitions))
	}
	v.add("").Table = t
	v.refreshAll()
	return addTieredTopics(v)
}

func addTieredTopics(v *visit) error {
	request := &v1.ListTopicsRequest{Details: true, PageSize: topicsPerScan, PageToken: v.get("page")}
	found, err := invoke[*v1.ListTopicsResponse](v, v1.TopicServiceListTopicsProcedure, request)
	if err != nil {
		return err
	}
	list := v.add("Tiered topics")
	list.Table = &table{Head: head("Name", "Partitions#", "Local size#", "Retention#"), Empty: "No tiered topics found. Set remote.storage.enable=true on a topic."}
	if v.paginate(list.Table, found.NextPageToken); found.NextPageToken+request.PageToken != "" {
		list.Table.Empty = fmt.Sprintf("No tiered topics among these %d topics.", len(found.Topics))
	}
	unknown := 0
	for _, t := range found.Topics {
		if t.Tiered == nil {
			unknown++
		} else if *t.Tiered {
			name := cell{Text: t.Name, To: topicPage(t.Name, "/configs")}
			if t.GetDiskless() {
				name.Note = "diskless"
			}
			list.Table.addRow(name, number(t.Partitions), size(t.SizeBytes), retention(t))
		}
	}
	if unknown > 0 {
		list.addLine("faint", link{"The configs of " + plural(unknown, "topic") + " could not be read.", ""})
	}
	return nil
}
