package ui

import (
	"cmp"
	"maps"
	"slices"
	"strconv"
	"strings"

	v1 "github.com/streambus/streambus/admin/api/streambus/v1"
	"github.com/streambus/streambus/admin/rpc"
)

// clusterView combines the health report, which needs DESCRIBE on the cluster, with the cluster description, which needs a working broker.
// Either may be nil.
type clusterView struct {
	health      *v1.GetHealthResponse
	healthErr   error
	description *v1.DescribeClusterResponse
	gaps        []*v1.Error // why the description is missing or incomplete
	nodes       map[int32]nodeView
}

// nodeView is one node of a clusterView. One of its parts may be nil.
type nodeView struct {
	health      *v1.NodeHealth
	description *v1.Node
}

func loadCluster(v *visit) *clusterView {
	c := &clusterView{nodes: map[int32]nodeView{}}
	var calls callGroup
	calls.start(func() { c.health, c.healthErr = getHealth(v) })
	description, err := invokeWithTimeout[*v1.DescribeClusterResponse](v, v1.ClusterServiceDescribeClusterProcedure, &v1.DescribeClusterRequest{})
	calls.wait()
	c.description = description
	c.gaps = description.GetErrors()
	if err != nil {
		c.gaps = append(c.gaps, rpc.DetailOf(rpc.Error(err)))
	}
	for _, n := range description.GetNodes() {
		c.nodes[n.Id] = nodeView{description: n}
	}
	for _, n := range c.health.GetNodes() {
		c.nodes[n.Id] = nodeView{n, c.nodes[n.Id].description}
	}
	return c
}

func (c *clusterView) complete() bool { return len(c.gaps) == 0 }

// restricted reports whether the user lacks DESCRIBE on the cluster. The description then has only the brokers, and the user's topics.
func (c *clusterView) restricted() bool { return denied(c.healthErr) }

// hidesTopics reports whether the description omits topics that the user may not describe. The health report counts their replicas.
func (c *clusterView) hidesTopics() bool {
	var replicas int32
	for _, n := range c.health.GetNodes() {
		replicas += n.Replicas
	}
	return c.restricted() || replicas > c.description.GetTotals().GetReplicas()
}

func (c *clusterView) controller() cell {
	switch {
	case c.health != nil:
		return node(c.health.Controller)
	case c.description != nil && c.description.Controller >= 0:
		return node(c.description.Controller)
	}
	return text("–")
}

func (c *clusterView) nodesUp() stat {
	up := 0
	for _, n := range c.nodes {
		if n.state().Badge == good {
			up++
		}
	}
	s := stat{"Nodes up", text(fraction(up, len(c.nodes)))}
	if c.restricted() {
		s.Label = "Brokers up"
	}
	if up < len(c.nodes) {
		s.Value.Class = "bad"
	}
	return s
}

// totals includes internal topics. Values that could not be determined are shown as unknown, not as 0.
func (c *clusterView) totals() []stat {
	topics, partitions, bytes := text("–"), text("–"), text("–")
	if t := c.description.GetTotals(); !c.hidesTopics() && (c.complete() || t.GetTopics() > 0) {
		topics, partitions = number(t.GetTopics()), number(t.GetPartitions())
	}
	if c.complete() {
		bytes = size(ptr(c.description.GetTotals().GetBytes()))
		if slices.ContainsFunc(c.health.GetNodes(), func(n *v1.NodeHealth) bool { return n.Broker && n.Fenced }) {
			bytes.Text = "≥ " + bytes.Text
		}
	}
	return []stat{
		c.nodesUp(), {"Topics (with internal)", topics}, {"Partitions", partitions},
		{"Under-replicated", c.partitionsWith("under_replicated")}, {"Offline", c.partitionsWith("partition_offline")}, {"Size of all replicas", bytes},
	}
}

// partitionsWith returns the number of partitions that fail a check. Without a controller, leaders and ISRs are out of date.
func (c *clusterView) partitionsWith(check string) cell {
	if c.health == nil || c.health.Controller < 0 {
		return text("–")
	}
	for _, f := range c.health.Findings {
		if f.Check == check {
			return cell{Text: grouped(int64(f.Count)), Class: string(toneOf(f.Severity))}
		}
	}
	return number(0)
}

func (c *clusterView) nodeList() *part {
	p := &part{Heading: "Nodes"}
	p.Table = &table{Class: "nodes", Head: head("Node", "State", "Roles", "Address", "Rack", "Version", "Leaders#", "Replicas#", "Size#", "Disk#"), Empty: "No node responded."}
	for _, id := range slices.Sorted(maps.Keys(c.nodes)) {
		n := c.nodes[id]
		name, roles := nodeLink(id), n.roles()
		leaders, replicas := n.partitions()
		if c.restricted() {
			name.To = ""
			roles, leaders, replicas = orDash(""), optional(nil), optional(nil)
		}
		p.Table.Rows = append(p.Table.Rows, []cell{
			name, n.state(), roles, text(cmp.Or(n.description.GetAddress(), "–")), orDash(n.description.GetRack()), orDash(n.health.GetVersion()),
			leaders, replicas, n.size(), n.fullestDisk(),
		})
	}
	if !c.complete() {
		p.Help = &help{Title: "Some details are unavailable"}
		for _, e := range c.gaps {
			p.Help.Lines = append(p.Help.Lines, prose(messageOf(e)))
		}
	}
	return p
}

func (n nodeView) state() cell {
	state := n.health.GetState()
	switch {
	case state == "", state == "unknown": // older releases report no status
		state = cmp.Or(n.description.GetState(), state)
	case state == "up" && n.health.Fenced:
		state = "fenced"
	}
	c := stateBadge(state)
	switch drain := n.health.GetDrain(); {
	case drain == "":
	case drain == "leaders" && n.health.Leaders == 0, n.health.Replicas == 0:
		c.Note = drain + " drained"
	case drain == "leaders": // some may never move; the node's page names them
		c.Note = "drained, but leads " + grouped(int64(n.health.Leaders))
	default:
		c.Note = "draining " + drain
	}
	return c
}

func (n nodeView) roles() cell {
	roles := n.description.GetRoles()
	if n.health != nil {
		roles = append(when(n.health.Broker, "broker"), when(n.health.Voter, "controller")...)
	}
	return orDash(strings.Join(roles, ", "))
}

func (n nodeView) partitions() (leaders, replicas cell) {
	if n.health != nil {
		return number(n.health.Leaders), number(n.health.Replicas)
	}
	return number(n.description.Leaders), number(n.description.Replicas)
}

func (n nodeView) size() cell {
	if n.description == nil {
		return size(nil)
	}
	return size(n.description.Bytes)
}

func (n nodeView) fullestDisk() cell {
	disks := n.health.GetDisks()
	if len(disks) == 0 {
		return size(nil)
	}
	rank := func(d *v1.Disk) int {
		return slices.Index([]string{"ok", "unknown", "filling", "full", "stalled", "failed"}, d.State)
	}
	return diskUsage(slices.MaxFunc(disks, func(a, b *v1.Disk) int { return cmp.Or(rank(a)-rank(b), cmp.Compare(b.FreeBytes, a.FreeBytes)) }))
}

func diskUsage(d *v1.Disk) cell {
	c := stateBadge(d.State)
	if d.TotalBytes > 0 && d.State != "failed" {
		c = cell{Text: formatBytes(float64(d.FreeBytes)) + " free", Meter: &meter{c.Badge, int(100 - 100*float64(d.FreeBytes)/float64(d.TotalBytes))}}
	}
	c.Class = "number"
	return c
}

func brokerPage(id int32) string { return "/brokers/" + strconv.Itoa(int(id)) }

func nodeLink(id int32) cell {
	return cell{Text: "Node " + strconv.Itoa(int(id)), To: brokerPage(id), Class: "whole"}
}
