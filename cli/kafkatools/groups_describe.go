package kafkatools

import (
	"fmt"
	"slices"
	"strconv"
	"strings"

	"github.com/twmb/franz-go/pkg/kerr"

	"github.com/streambus/streambus/cli"
)

func describeGroups(c *call, t cli.Target) error {
	o := cli.DescribeGroupsOptions{Groups: c.values["group"], All: c.has("all-groups"), View: cli.GroupOffsets, CountOffsets: true}
	show := printGroupOffsets
	switch {
	case c.has("members"):
		o.View, show = cli.GroupMembers, printGroupMembers
	case c.has("state"):
		o.View, show = cli.GroupState, printGroupState
	}
	list, err := cli.DescribeGroups(c.ctx, t, o)
	if is(err, kerr.GroupIDNotFound) {
		for _, name := range o.Groups {
			if !slices.ContainsFunc(list, func(g cli.GroupDescription) bool { return g.Group == name }) {
				return javaError{"org.apache.kafka.common.errors.GroupIdNotFoundException", "Group " + name + " not found."}
			}
		}
	}
	if err != nil {
		return err
	}
	slices.SortFunc(list, func(a, b cli.GroupDescription) int { return strings.Compare(a.Group, b.Group) })
	for i := range list {
		g := &list[i]
		switch g.State {
		case "Empty":
			fmt.Fprintf(c.Err, "\nConsumer group '%s' has no active members.\n", cli.EscapeControl(g.Group))
		case "PreparingRebalance", "CompletingRebalance", "Assigning", "Reconciling":
			fmt.Fprintf(c.Err, "\nWarning: Consumer group '%s' is rebalancing.\n", cli.EscapeControl(g.Group))
		}
		show(c, g)
	}
	return nil
}

// printColumns prints rows as Kafka does: a blank line, and a width for each column that its cells may exceed. The last column has none.
func printColumns(c *call, widths []int, rows [][]string) {
	for _, row := range rows {
		for i, cell := range row {
			if i < len(widths) {
				widths[i] = max(widths[i], len(cell))
			}
		}
	}
	for _, row := range rows {
		fmt.Fprintln(c.Out)
		for i, cell := range row {
			if i > 0 {
				fmt.Fprint(c.Out, " ")
			}
			if i < len(widths) {
				cell = fmt.Sprintf("%-*s", widths[i], cell)
			}
			fmt.Fprint(c.Out, cell)
		}
	}
	fmt.Fprintln(c.Out)
}

func orMinus[T int64 | string](v *T) string {
	if v == nil || any(*v) == "" {
		return "-"
	}
	return cli.EscapeControl(fmt.Sprint(*v))
}

func printGroupOffsets(c *call, g *cli.GroupDescription) {
	if len(g.Partitions) == 0 {
		return
	}
	rows := [][]string{{"GROUP", "TOPIC", "PARTITION", "CURRENT-OFFSET", "LOG-END-OFFSET", "LAG", "CONSUMER-ID", "HOST", "CLIENT-ID"}}
	for _, p := range g.Partitions {
		rows = append(rows, []string{
			cli.EscapeControl(g.Group), p.Topic, strconv.Itoa(int(p.Partition)), orMinus(p.Committed), orMinus(p.LogEnd), orMinus(p.Lag),
			orMinus(&p.MemberID), orMinus(&p.Host), orMinus(&p.ClientID),
		})
	}
	printColumns(c, []int{15, 15, 10, 15, 15, 15, 15, 15}, rows)
}

func printGroupMembers(c *call, g *cli.GroupDescription) {
	static := slices.ContainsFunc(g.Members, func(m cli.GroupMember) bool { return m.InstanceID != "" })
	widths, header := []int{15, 15, 15, 15, 15}, []string{"GROUP", "CONSUMER-ID", "HOST", "CLIENT-ID", "#PARTITIONS", ""}
	if static {
		widths, header = slices.Insert(widths, 2, 17), slices.Insert(header, 2, "GROUP-INSTANCE-ID")
	}
	rows := [][]string{header}
	for _, m := range g.Members {
		n := 0
		for _, partitions := range m.Assignment {
			n += len(partitions)
		}
		row := []string{cli.EscapeControl(g.Group), cli.EscapeControl(m.MemberID), cli.EscapeControl(m.Host), cli.EscapeControl(m.ClientID), strconv.Itoa(n), ""}
		if static {
			row = slices.Insert(row, 2, cli.EscapeControl(m.InstanceID))
		}
		rows = append(rows, row)
	}
	printColumns(c, widths, rows)
}

func printGroupState(c *call, g *cli.GroupDescription) {
	coordinator := fmt.Sprintf("%s:%d  (%d)", cli.EscapeControl(g.Coordinator.Host), g.Coordinator.Port, g.Coordinator.ID)
	printColumns(c, []int{15, 25, 20, 20}, [][]string{
		{"GROUP", "COORDINATOR (ID)", "ASSIGNMENT-STRATEGY", "STATE", "#MEMBERS"},
		{cli.EscapeControl(g.Group), coordinator, orMinus(&g.Assignor), g.State, strconv.Itoa(g.MemberCount)},
	})
}
