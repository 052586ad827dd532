package ui

import (
	v1 "github.com/streambus/streambus/admin/api/streambus/v1"
)

// overview shows the health findings, totals, metrics, nodes and recent changes. Its calls run concurrently, and each may fail on its own:
// this page is needed most when nodes do not respond.
func overview(v *visit) error {
	v.Title = "Overview"
	v.Command, v.Curl = command("cluster", "health"), v.shell.curl("/v1/health")
	var may allowed
	var charts, changes *part
	var calls callGroup
	calls.start(func() {
		charts = chartsOf(v, &v1.ReadHistoryRequest{Metrics: []string{"bytes.in", "bytes.out", "produce.seconds", "lag.records"}}, nil)
	})
	calls.start(func() { changes = recentChanges(v) })
	calls.start(func() { may = v.allowed() })
	c := loadCluster(v)
	calls.wait()
	if may.withCluster("DESCRIBE_CONFIGS") {
		v.Action = link{"Check production readiness", "/diagnostics/production"}
	}

	v.include(&part{Banner: healthBanner(c.health, c.healthErr), Findings: findingsOf(c.health.GetFindings())}, &part{Stats: c.totals()})
	if c.complete() && !c.hidesTopics() && c.description.GetTotals().GetTopics() == 0 {
		v.add("").Notice = &notice{Title: "No topics yet", Text: "Create a topic, then produce and consume records here or with any Kafka client.", Link: link{"Go to topics", "/topics"}}
	}
	v.include(charts, c.nodeList(), changes)
	addVerifications(v, c.health, "")
	v.refreshAll()
	return nil
}
