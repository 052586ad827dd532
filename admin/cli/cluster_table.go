package cli

import (
	"fmt"
	"io"
	"strings"
	"time"

	"github.com/streambus/streambus/admin/operations"
)

// writeClusterMoves lists the first moves, or all if partitions were requested.
func writeClusterMoves(w io.Writer, c *operations.ClusterDescription) error {
	if len(c.Moves) == 0 {
		return nil
	}
	fmt.Fprintln(w)
	t := NewTableWriter(w, "MOVING", "TO", "WAITS-FOR")
	for i, m := range c.Moves {
		if i == operations.MaxNamed && !c.Options.Partitions {
			t.Row(fmt.Sprintf("%d more", len(c.Moves)-i), "-", "--partitions lists all")
			break
		}
		t.Row(fmt.Sprintf("%s:%d", m.Topic, m.Partition), brokerNames(m.To), orDash(m.WaitsFor))
	}
	return t.Flush()
}

// WriteClusterDescription prints the totals, the quorum, the nodes and, if requested, the unhealthy partitions.
func WriteClusterDescription(w io.Writer, c *operations.ClusterDescription) error {
	t := NewTableWriter(w)
	t.Row("cluster", orDash(c.ID))
	controller := orNone(c.Controller)
	if c.ControllerEpoch >= 0 {
		controller += fmt.Sprintf(" (epoch %d)", c.ControllerEpoch)
	}
	t.Row("controller", controller)
	n := &c.Totals
	t.Row("topics", n.Topics)
	size := fmt.Sprintf("%d bytes", n.Bytes)
	if IsTerminal(w) {
		size = operations.FormatBytes(n.Bytes)
	}
	t.Row("partitions", fmt.Sprintf("%d, %d replicas, %s", n.Partitions, n.Replicas, size))
	for _, problem := range operations.Troubles {
		t.Row(problem, *n.Counter(problem))
	}
	if err := t.Flush(); err != nil {
		return err
	}
	for _, write := range []func(io.Writer, *operations.ClusterDescription) error{writeQuorum, writeNodes, writeClusterMoves, writeUnhealthy} {
		if err := write(w, c); err != nil {
			return err
		}
	}
	return nil
}

func writeQuorum(w io.Writer, c *operations.ClusterDescription) error {
	if c.Quorum == nil {
		return nil
	}
	fmt.Fprintln(w)
	t := NewTableWriter(w, "QUORUM", "STATUS", "END", "LAG", "LAST-FETCH", "LAST-CAUGHT-UP", "DIRECTORY")
	for i := range c.Quorum.Members {
		m := &c.Quorum.Members[i]
		end := &m.End
		if m.End < 0 {
			end = nil
		}
		t.Row(m.Node, quorumMemberStatus(m), orMinus(end), orMinus(m.Lag), timeCell(m.LastFetch), timeCell(m.LastCaughtUp), orDash(m.Directory))
	}
	return t.Flush()
}

func quorumMemberStatus(m *operations.QuorumMember) string {
	switch {
	case m.Leader:
		return "leader"
	case m.Voter:
		return "voter"
	}
	return "observer"
}

func timeCell(t *time.Time) string {
	if t == nil {
		return "-"
	}
	return t.Format("2006-01-02T15:04:05.000Z07:00")
}

func writeNodes(w io.Writer, c *operations.ClusterDescription) error {
	fmt.Fprintln(w)
	t := NewTableWriter(w, "NODE", "ADDRESS", "RACK", "ROLES", "STATE", "LEADERS", "REPLICAS", "BYTES", "FREE", "DISK", "VERSION")
	for i := range c.Nodes {
		n := &c.Nodes[i]
		t.Row(n.ID, orDash(n.Address), orDash(n.Rack), orDash(strings.Join(n.Roles, ",")), n.State, n.Leaders, n.Replicas,
			sizeCell(w, n.Bytes), sizeCell(w, n.FreeBytes), orDash(n.Disk), orDash(n.Version))
	}
	return t.Flush()
}

func writeUnhealthy(w io.Writer, c *operations.ClusterDescription) error {
	if !c.Options.Partitions {
		return nil
	}
	fmt.Fprintln(w)
	if len(c.Troubled) == 0 {
		_, err := fmt.Fprintln(w, "all partitions are healthy")
		return err
	}
	t := NewTableWriter(w, "TOPIC", "PARTITION", "LEADER", "REPLICAS", "ISR", "MIN-ISR", "TROUBLE")
	for i := range c.Troubled {
		p := &c.Troubled[i]
		minISR := "-"
		if p.MinISR > 0 {
			minISR = fmt.Sprint(p.MinISR)
		}
		t.Row(p.Topic, p.Partition, orNone(p.Leader), operations.JoinInts(p.Replicas), orDash(operations.JoinInts(p.ISR)), minISR, strings.Join(p.Troubles, ", "))
	}
	return t.Flush()
}
