package ui

import (
	"fmt"
	"strconv"
	"time"

	v1 "github.com/streambus/streambus/admin/api/streambus/v1"
	"github.com/streambus/streambus/kafkaproto"
)

// beginBroker starts a page about the node in the path, and returns its ID.
func beginBroker(v *visit) (int32, error) {
	v.Parent = link{"Nodes", "/brokers"}
	id, err := strconv.ParseUint(v.r.PathValue("node"), 10, 31)
	if err != nil {
		return 0, invalid("invalid node ID %.40q", v.r.PathValue("node"))
	}
	v.Title = fmt.Sprintf("Node %d", id)
	return int32(id), nil
}

// broker shows one node: its findings, disks, metrics, certificates and restart check.
func broker(v *visit) error {
	id, err := beginBroker(v)
	if err != nil {
		return err
	}
	name := strconv.Itoa(int(id))
	v.Command, v.Curl = command("cluster", "restart-check", name), v.shell.curl("/v1/nodes/"+name+"/restart-check")
	var charts, restart *part
	var may allowed
	var calls callGroup
	calls.start(func() {
		charts = chartsOf(v, &v1.ReadHistoryRequest{Metrics: []string{"bytes.in", "bytes.out", "produce.seconds"}}, &id)
	})
	calls.start(func() { restart = restartCheck(v, id) })
	calls.start(func() { may = v.allowed() })
	c := loadCluster(v)
	calls.wait()
	if c.healthErr != nil {
		return c.healthErr
	}
	n := c.nodes[id]
	if n.health == nil {
		return kafkaproto.ErrResourceNotFound.With("node %d is not in the cluster", id)
	}
	uptime := text("–")
	if n.health.StartedAt != nil {
		uptime = text(formatSeconds(c.health.CheckedAt.AsTime().Sub(n.health.StartedAt.AsTime()).Round(time.Second).Seconds()))
	}
	leaders, replicas := n.partitions()
	stats := []stat{
		{"State", n.state()}, {"Roles", n.roles()}, {"Address", orDash(n.description.GetAddress())}, {"Version", orDash(n.health.GetVersion())},
		{"Uptime", uptime}, {"Leaders", leaders}, {"Replicas", replicas},
	}
	if w := n.health.SyncWait; w != nil {
		stats = append(stats, stat{"Produce time in syncs", text(fmt.Sprintf("%d%%", w.Percent))})
	}
	v.add("").Stats = stats
	v.add("").Findings = findingsOf(onNode(c.health.Findings, id))
	v.include(remainingLeaders(v, n.health), logDirectories(n.health), charts, certificates(n.health), restart)
	v.refreshAll()
	if n.health.Broker && !n.health.Fenced && may.withCluster("DESCRIBE_CONFIGS") {
		v.Action = link{"View configs", buildURL("/configs", "kind", "broker", "name", name)}
	}
	if n.health.Broker && may.withCluster("ALTER") && may.withCluster("ALTER_CONFIGS") {
		offerDrain(v, n.health)
	}
	return nil
}

func logDirectories(n *v1.NodeHealth) *part {
	t := &table{Head: head("Path", "State", "Replica size#", "Compaction backlog#", "Capacity#", "Disk#"), Empty: "The node reported no log directories."}
	for _, d := range n.Disks {
		state := stateBadge(d.State)
		state.Note = d.GetError()
		capacity := size(nil)
		if d.TotalBytes > 0 {
			capacity = size(&d.TotalBytes)
		}
		t.Rows = append(t.Rows, []cell{text(d.Path), state, size(&d.LogBytes), size(&d.CompactionBacklogBytes), capacity, diskUsage(d)})
	}
	return &part{Heading: "Log directories", Table: t}
}

func certificates(n *v1.NodeHealth) *part {
	if len(n.Certificates) == 0 {
		return nil
	}
	t := &table{Head: head("Listener", "Expires", "Remaining")}
	for _, c := range n.Certificates {
		remaining := badge(bad, "Expired")
		if left := time.Until(c.ExpiresAt.AsTime()); left > 0 {
			remaining = text(formatSeconds(left.Seconds()))
		}
		t.Rows = append(t.Rows, []cell{text(c.Listener), timestamp(c.ExpiresAt), remaining})
	}
	return &part{Heading: "Certificates", Table: t}
}

func restartCheck(v *visit, id int32) *part {
	result, err := invoke[*v1.CheckRestartResponse](v, v1.HealthServiceCheckRestartProcedure, &v1.CheckRestartRequest{Node: id})
	p := &part{Heading: "Restart check", Findings: findingsOf(result.GetFindings())}
	for i := range p.Findings { // they describe what a restart would cause, not an outage
		p.Findings[i].Tone = neutral
		p.Findings[i].Severity = "Reason"
	}
	switch {
	case err != nil:
		p.Banner = &banner{neutral, "Unknown", errorText(err)}
	case result.Ready:
		p.Banner = &banner{good, "Safe to restart", "Without this node, the quorum keeps its majority and every partition its min ISR."}
	case !result.SafeToStop:
		p.Banner = &banner{warn, "Not safe to restart", "Stopping this node may cause downtime."}
	default:
		p.Banner = &banner{warn, "Not caught up", "Wait for this node before you restart another one."}
	}
	return p
}
