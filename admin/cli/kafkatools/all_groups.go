package kafkatools

import (
	"cmp"
	"fmt"
	"io"
	"slices"
	"strings"

	"github.com/streambus/streambus/admin/operations"
)

func allGroupsTool() *tool {
	return &tool{
		name: "kafka-groups", class: "org.apache.kafka.tools.GroupsCommand", short: "list the groups of all types",
		example: "--bootstrap-server 127.0.0.1:9092 --list",
		about:   "This tool helps to list groups of all types.",
		options: []option{
			bootstrapOption, commandConfig,
			{name: "list", text: "List the groups."},
			{name: "group-type", value: "type", text: "Only groups of this type: " + strings.Join(operations.GroupTypes, ", ") + "."},
			{name: "protocol", value: "protocol", text: "Only groups with this protocol type."},
			{name: "consumer", text: "Only consumer groups, including classic and simple ones."},
			{name: "share", text: "Only share groups."},
			{name: "streams", text: "Only streams groups."},
		},
		run: runJob(parseAllGroups),
		fail: func(c *call, err error) int {
			e := asJava(err)
			fmt.Fprintln(c.Out, "Error while executing groups command : "+operations.EscapeControl(e.message))
			c.logError(e)
			return 1
		},
	}
}

func parseAllGroups(r *optionReader) job {
	g := r.given
	if !g.has("bootstrap-server") {
		r.fail(usageError("Missing required option(s) [bootstrap-server]"))
	}
	if !g.has("list") {
		r.fail(usageError("Command must include exactly one action: --list."))
	}
	groupType := strings.ToLower(r.text("group-type", ""))
	if g.has("group-type") && !slices.Contains(operations.GroupTypes, groupType) {
		r.fail(usageError("--group-type must be a valid group type."))
	}
	protocol := r.text("protocol", "")
	for _, filter := range []string{"consumer", "share", "streams"} {
		r.fail(g.exclude(filter, "consumer", "group-type", "protocol", "share", "streams"))
	}
	groupType = cmp.Or(groupType, r.first("share", "streams"))
	byProtocol, onlyConsumers := g.has("protocol"), g.has("consumer")
	hidden := func(group operations.GroupSummary) bool {
		consumer := strings.EqualFold(group.Type, "consumer") || group.ProtocolType == "consumer" || group.ProtocolType == ""
		return groupType != "" && !strings.EqualFold(group.Type, groupType) || byProtocol && group.ProtocolType != protocol || onlyConsumers && !consumer
	}
	return job{"listGroups", func(s *session) error {
		groups, err := operations.ListGroups(s.ctx, s.target, operations.ListGroupsOptions{})
		if err == nil {
			printAllGroups(s.out, slices.DeleteFunc(groups, hidden))
		}
		return err
	}}
}

func printAllGroups(w io.Writer, groups operations.GroupList) {
	width := 20
	for i := range groups {
		g := &groups[i]
		g.Group = operations.EscapeControl(g.Group)
		g.ProtocolType = operations.EscapeControl(g.ProtocolType)
		if g.Type != "" {
			g.Type = operations.EscapeControl(strings.ToUpper(g.Type[:1]) + g.Type[1:])
		}
		width = max(width, len([]rune(g.Group)), len([]rune(g.ProtocolType)))
	}
	fmt.Fprintf(w, "%-*s %-*s %-*s\n", width, "GROUP", width, "TYPE", width, "PROTOCOL")
	for _, g := range groups {
		fmt.Fprintf(w, "%-*s %-*s %-*s \n", width, g.Group, width, g.Type, width, g.ProtocolType)
	}
}
