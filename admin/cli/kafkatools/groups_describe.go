package kafkatools

import (
	"cmp"
	"fmt"
	"io"
	"slices"
	"strconv"
	"strings"

	"github.com/twmb/franz-go/pkg/kerr"

	"github.com/streambus/streambus/admin/operations"
)

func (c *groupsCommand) describeGroups() error {
	names, err := c.selectGroups()
	if err != nil || len(names) == 0 {
		return err
	}
	o := operations.DescribeGroupsOptions{Groups: names, View: operations.GroupOffsets, CountOffsets: true}
	show := c.printGroupOffsets
	switch {
	case c.members:
		o.View, show = operations.GroupMembers, c.printGroupMembers
	case c.state:
		o.View, show = operations.GroupState, c.printGroupState
	}
	list, err := operations.DescribeGroups(c.ctx, c.target, o)
	if is(err, kerr.GroupIDNotFound) {
		for _, name := range o.Groups {
			if !slices.ContainsFunc(list, func(g operations.GroupDescription) bool { return g.Group == name }) {
				return javaError{groupNotFoundException, "Group " + name + " not found."}
			}
		}
	}
	if err != nil {
		return err
	}
	for i := range list {
		if err := checkConsumerGroup(&list[i]); err != nil {
			return err
		}
	}
	for i := range list {
		g := &list[i]
		switch g.State {
		case "Empty":
			fmt.Fprintf(c.err, "\nConsumer group '%s' has no active members.\n", operations.EscapeControl(g.Group))
		case "PreparingRebalance", "CompletingRebalance", "Assigning", "Reconciling":
			fmt.Fprintf(c.err, "\nWarning: Consumer group '%s' is rebalancing.\n", operations.EscapeControl(g.Group))
		}
		show(g)
	}
	return nil
}

const groupNotFoundException = "org.apache.kafka.common.errors.GroupIdNotFoundException"

// checkConsumerGroup rejects a named group that --all-groups would not select.
func checkConsumerGroup(g *operations.GroupDescription) error {
	if len(operations.GroupList{{Type: g.Type, ProtocolType: g.ProtocolType}}.Consuming(consumerGroupTypes...)) > 0 {
		return nil
	}
	return javaError{groupNotFoundException, fmt.Sprintf("Group %s is not a consumer group (%s).", g.Group, cmp.Or(g.ProtocolType, g.Type))}
}

// printColumns prints rows as Kafka does: a blank line, and a width for each column that its cells may exceed. The last column has none.
func printColumns(w io.Writer, widths []int, rows [][]string) {
	for _, row := range rows {
		for i, cell := range row {
			if i < len(widths) {
				widths[i] = max(widths[i], len(cell))
			}
		}
	}
	for _, row := range rows {
		fmt.Fprintln(w)
		for i, cell := range row {
			if i > 0 {
				fmt.Fprint(w, " ")
			}
			if i < len(widths) {
				cell = fmt.Sprintf("%-*s", widths[i], cell)
			}
			fmt.Fprint(w, cell)
		}
	}
	fmt.Fprintln(w)
}

func orMinus[T int32 | int64 | string](v *T) string {
	if v == nil || any(*v) == "" {
		return "-"
	}
	return operations.EscapeControl(fmt.Sprint(*v))
}

// printGroupOffsets prints the partitions of each member together, the largest assignment first, and then the unassigned ones.
func (c *groupsCommand) printGroupOffsets(g *operations.GroupDescription) {
	if len(g.Partitions) == 0 {
		return
	}
	assigned := map[string]int{}
	for _, m := range g.Members {
		assigned[m.MemberID] = countPartitions(m.Assignment)
	}
	slices.SortStableFunc(g.Partitions, func(a, b operations.GroupPartition) int {
		return cmp.Or(cmp.Compare(assigned[b.MemberID], assigned[a.MemberID]), cmp.Compare(a.MemberID, b.MemberID))
	})
	widths := []int{15, 15, 10, 15, 15, 15, 15, 15, 15}
	rows := [][]string{{"GROUP", "TOPIC", "PARTITION", "LEADER-EPOCH", "CURRENT-OFFSET", "LOG-END-OFFSET", "LAG", "CONSUMER-ID", "HOST", "CLIENT-ID"}}
	for _, p := range g.Partitions {
		rows = append(rows, []string{
			operations.EscapeControl(g.Group), p.Topic, strconv.Itoa(int(p.Partition)), orMinus(p.LeaderEpoch()), orMinus(p.Committed), orMinus(p.LogEnd), orMinus(p.Lag),
			orMinus(&p.MemberID), orMinus(&p.Host), orMinus(&p.ClientID),
		})
	}
	if !c.verbose {
		widths = dropColumns(widths, rows, 3, 4)
	}
	printColumns(c.out, widths, rows)
}

// dropColumns removes the columns from i up to j from the rows, and returns the remaining widths.
func dropColumns(widths []int, rows [][]string, i, j int) []int {
	for r := range rows {
		rows[r] = slices.Delete(rows[r], i, j)
	}
	return slices.Delete(widths, i, j)
}

func countPartitions(assignment map[string][]int32) (n int) {
	for _, partitions := range assignment {
		n += len(partitions)
	}
	return n
}

// assignmentText writes an assignment as orders:0,1;payments:0.
func assignmentText(assignment map[string][]int32) string {
	var topics []string
	for topic, partitions := range assignment {
		if len(partitions) > 0 {
			topics = append(topics, operations.EscapeControl(topic)+":"+join(partitions, ","))
		}
	}
	slices.Sort(topics)
	return cmp.Or(strings.Join(topics, ";"), "-")
}

func (c *groupsCommand) printGroupMembers(g *operations.GroupDescription) {
	widths := []int{15, 15, 17, 15, 15, 15, 15, 20, 15, 20}
	rows := [][]string{{
		"GROUP", "CONSUMER-ID", "GROUP-INSTANCE-ID", "HOST", "CLIENT-ID", "#PARTITIONS",
		"CURRENT-EPOCH", "CURRENT-ASSIGNMENT", "TARGET-EPOCH", "TARGET-ASSIGNMENT", "UPGRADED",
	}}
	static := false
	upgraded := map[bool]bool{}
	for _, m := range g.Members {
		static = static || m.InstanceID != ""
		row := []string{
			operations.EscapeControl(g.Group), operations.EscapeControl(m.MemberID), operations.EscapeControl(m.InstanceID), operations.EscapeControl(m.Host), operations.EscapeControl(m.ClientID),
			strconv.Itoa(countPartitions(m.Assignment)),
		}
		if target := m.Target(); target != nil {
			upgraded[!target.Classic] = true
			row = append(row, orMinus(&target.MemberEpoch), assignmentText(m.Assignment), orMinus(g.AssignmentEpoch()), assignmentText(target.Assignment),
				strconv.FormatBool(!target.Classic))
		} else {
			row = append(row, "-", assignmentText(m.Assignment), "-", "-", "-")
		}
		rows = append(rows, row)
	}
	if migrating := len(upgraded) == 2; !migrating || !c.verbose {
		for _, row := range rows {
			row[len(row)-1] = ""
		}
	}
	if !c.verbose {
		widths = dropColumns(widths, rows, 6, 10)
	}
	if !static {
		widths = dropColumns(widths, rows, 2, 3)
	}
	printColumns(c.out, widths, rows)
}

func (c *groupsCommand) printGroupState(g *operations.GroupDescription) {
	coordinator := fmt.Sprintf("%s:%d  (%d)", operations.EscapeControl(g.Coordinator.Host), g.Coordinator.Port, g.Coordinator.ID)
	widths := []int{15, 25, 20, 20, 15, 25}
	rows := [][]string{
		{"GROUP", "COORDINATOR (ID)", "ASSIGNMENT-STRATEGY", "STATE", "GROUP-EPOCH", "TARGET-ASSIGNMENT-EPOCH", "#MEMBERS"},
		{operations.EscapeControl(g.Group), coordinator, orMinus(&g.Assignor), g.State, orMinus(g.Epoch), orMinus(g.AssignmentEpoch()), strconv.Itoa(g.MemberCount)},
	}
	if !c.verbose {
		widths = dropColumns(widths, rows, 4, 6)
	}
	printColumns(c.out, widths, rows)
}
