package kafkatools

import (
	"fmt"
	"io"
	"slices"
	"strings"
	"unicode/utf8"

	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/streambus/streambus/admin/operations"
)

type shareGroup struct {
	kmsg.ShareGroupDescribeResponseGroup
	coordinator kgo.BrokerMetadata
}

func describeShareGroup(s *session, name string) (*shareGroup, error) {
	req := kmsg.NewPtrShareGroupDescribeRequest()
	req.GroupIDs = []string{name}
	for _, shard := range s.client.RequestSharded(s.ctx, req) {
		if shard.Err != nil {
			return nil, shard.Err
		}
		if groups := shard.Resp.(*kmsg.ShareGroupDescribeResponse).Groups; len(groups) == 1 {
			return &shareGroup{groups[0], shard.Meta}, responseError(groups[0].ErrorCode, groups[0].ErrorMessage)
		}
	}
	return nil, kafkaException("the response has no result for group %s", name)
}

// shareOffsets returns the start offsets of a group, sorted by topic and partition.
func shareOffsets(s *session, name string) ([]kadm.ShareOffset, error) {
	groups, err := kadm.NewClient(s.client).DescribeShareGroupOffsets(s.ctx, name)
	if err != nil {
		return nil, err
	}
	g, ok := groups[name]
	switch {
	case !ok:
		return nil, kafkaException("the response has no result for group %s", name)
	case g.Err != nil:
		return nil, g.Err
	}
	return g.Offsets.Sorted(), g.Offsets.Error()
}

func (o *shareCommand) describe(s *session) error {
	names, err := o.selected(s)
	if err != nil {
		return err
	}
	groups := make([]*shareGroup, len(names))
	for i, name := range names {
		if groups[i], err = describeShareGroup(s, name); err != nil {
			return err
		}
	}
	for _, g := range groups {
		if g.GroupState == "Empty" && o.view != "" {
			fmt.Fprintf(s.err, "\nShare group '%s' has no active members.\n", operations.EscapeControl(g.GroupID))
		}
		switch o.view {
		case "members":
			o.printMembers(s.out, g)
		case "state":
			o.printState(s.out, g)
		default:
			if err := o.printOffsets(s, g.GroupID); err != nil {
				return err
			}
		}
	}
	return nil
}

// shareColumn is a column of a table. The width of the last one is not used.
type shareColumn struct {
	title   string
	width   int
	verbose bool // only with --verbose
}

func (o *shareCommand) printTable(w io.Writer, columns []shareColumn, rows [][]any) {
	lines := make([]string, 1+len(rows))
	for i, column := range columns {
		if column.verbose && !o.verbose {
			continue
		}
		cells := []string{column.title}
		for _, row := range rows {
			cell := operations.EscapeControl(fmt.Sprint(row[i]))
			column.width = max(column.width, utf8.RuneCountInString(cell))
			cells = append(cells, cell)
		}
		for k, cell := range cells {
			if i < len(columns)-1 {
				cell = fmt.Sprintf("%-*s ", column.width, cell)
			}
			lines[k] += cell
		}
	}
	fmt.Fprintf(w, "\n%s\n", strings.Join(lines, "\n"))
}

func (o *shareCommand) printOffsets(s *session, group string) error {
	offsets, err := shareOffsets(s, group)
	if err != nil {
		return err
	}
	if len(offsets) == 0 {
		fmt.Fprintf(s.out, "\nShare group '%s' has no offset information.\n", operations.EscapeControl(group))
		return nil
	}
	var rows [][]any
	for _, p := range offsets {
		row := []any{group, p.Topic, p.Partition}
		for _, n := range []int64{int64(p.LeaderEpoch), p.StartOffset, p.Lag} {
			if n < 0 || p.StartOffset < 0 {
				row = append(row, "-")
			} else {
				row = append(row, n)
			}
		}
		rows = append(rows, row)
	}
	o.printTable(s.out, []shareColumn{
		{"GROUP", 15, false}, {"TOPIC", 15, false}, {"PARTITION", 10, false}, {"LEADER-EPOCH", 13, true}, {"START-OFFSET", 13, false}, {"LAG", 0, false},
	}, rows)
	return nil
}

func (o *shareCommand) printState(w io.Writer, g *shareGroup) {
	coordinator := fmt.Sprintf("%s:%d  (%d)", g.coordinator.Host, g.coordinator.Port, g.coordinator.NodeID)
	o.printTable(w, []shareColumn{
		{"GROUP", 15, false}, {"COORDINATOR (ID)", 25, false}, {"STATE", 15, false}, {"GROUP-EPOCH", 12, true}, {"ASSIGNMENT-EPOCH", 17, true}, {"#MEMBERS", 0, false},
	}, [][]any{{g.GroupID, coordinator, g.GroupState, g.GroupEpoch, g.AssignmentEpoch, len(g.Members)}})
}

func (o *shareCommand) printMembers(w io.Writer, g *shareGroup) {
	if len(g.Members) == 0 {
		return
	}
	slices.SortFunc(g.Members, func(a, b kmsg.ShareGroupDescribeResponseGroupMember) int {
		return strings.Compare(a.MemberID, b.MemberID)
	})
	var rows [][]any
	for _, m := range g.Members {
		var topics []string
		partitions := 0
		for _, t := range m.Assignment.TopicPartitions {
			if len(t.Partitions) > 0 {
				partitions += len(t.Partitions)
				topics = append(topics, t.Topic+":"+join(slices.Sorted(slices.Values(t.Partitions)), ","))
			}
		}
		slices.Sort(topics)
		rows = append(rows, []any{g.GroupID, m.MemberID, m.ClientHost, m.ClientID, partitions, m.MemberEpoch, strings.Join(topics, ";")})
	}
	o.printTable(w, []shareColumn{
		{"GROUP", 15, false}, {"CONSUMER-ID", 15, false}, {"HOST", 15, false}, {"CLIENT-ID", 15, false}, {"#PARTITIONS", 12, false},
		{"MEMBER-EPOCH", 13, true}, {"ASSIGNMENT", 0, false},
	}, rows)
}
