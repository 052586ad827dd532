package kafkatools

import (
	"errors"
	"fmt"
	"regexp"
	"regexp/syntax"
	"slices"
	"strings"
	"time"

	"github.com/streambus/streambus/cli"
)

var groupActions = []string{"list", "describe", "delete", "reset-offsets", "delete-offsets", "validate-regex"}

// resetScenarios say where to. Only one of them can be given.
var resetScenarios = []string{"to-offset", "to-datetime", "by-duration", "to-earliest", "to-latest", "to-current", "shift-by", "from-file"}

func groupsTool() *tool {
	const inStreambus = "use streambus group describe -o json for full details"
	describe := []string{"describe"}
	reset := []string{"reset-offsets"}
	return &tool{
		name: "kafka-consumer-groups", class: "org.apache.kafka.tools.consumer.group.ConsumerGroupCommand", short: "list, describe, delete and reset consumer groups",
		example: "--bootstrap-server 127.0.0.1:9092 --describe --group billing",
		about:   "This tool helps to list, describe, delete and manage the offsets of consumer groups.",
		options: []option{
			bootstrapOption, commandConfig,
			{name: "list", text: "List the groups."},
			{name: "describe", text: "Describe groups: their offsets, members or states."},
			{name: "delete", text: "Delete groups without members."},
			{name: "reset-offsets", text: "Reset the offsets of inactive groups. Takes effect only with --execute."},
			{name: "delete-offsets", refused: "use streambus group delete-offsets"},
			{name: "validate-regex", value: "regex", text: "Check a regular expression."},
			{name: "group", value: "name", text: "The group. May be repeated."},
			{name: "all-groups", text: "All groups."},
			{name: "topic", value: "name[:1,2]", text: "With --reset-offsets: a topic, or some of its partitions. May be repeated."},
			{name: "all-topics", with: reset, text: "With --reset-offsets: all partitions with a committed offset."},
			{name: "timeout", value: "ms", text: "Request timeout. Default: 30000."},
			{name: "offsets", with: describe, text: "With --describe: offsets and lag, which is the default."},
			{name: "members", with: describe, text: "With --describe: the members."},
			{name: "state", with: []string{"list", "describe"}, value: "states", optional: true, text: "With --describe: show the state. With --list: show states, optionally filtered by this list."},
			{name: "type", with: []string{"list"}, value: "types", optional: true, text: "With --list: show group types, optionally filtered by this list: classic, consumer."},
			{name: "verbose", refused: inStreambus},
			{name: "dry-run", with: reset, text: "With --reset-offsets: only show the new offsets."},
			{name: "execute", with: reset, text: "With --reset-offsets: commit the new offsets."},
			{name: "export", with: reset, text: "With --reset-offsets: print the new offsets as CSV."},
			{name: "to-offset", with: reset, value: "offset", text: "Reset to this offset."},
			{name: "to-datetime", with: reset, value: "time", text: "Reset to the first record at or after YYYY-MM-DDThh:mm:ss.sss."},
			{name: "by-duration", with: reset, value: "duration", text: "Reset to this long ago: PnDTnHnMnS."},
			{name: "to-earliest", with: reset, text: "Reset to the earliest offset."},
			{name: "to-latest", with: reset, text: "Reset to the latest offset."},
			{name: "to-current", with: reset, text: "Reset to the committed offset."},
			{name: "shift-by", with: reset, value: "number", text: "Shift offsets by N; negative values move backward."},
			{name: "from-file", with: reset, value: "file", text: "Reset to the offsets in a CSV file."},
		},
		run: runGroups,
		// Kafka's tool fails with exit code 0. A rejected client property must not look like success.
		fail: func(c *call, err error) int {
			e := asJava(err)
			text := e.message
			if strings.HasSuffix(e.class, "GroupIdNotFoundException") {
				text = e.class + ": " + text
				e = javaError{"java.util.concurrent.ExecutionException", text}
			}
			fmt.Fprintf(c.Out, "\nError: Executing consumer group command failed due to %s\n", cli.EscapeControl(text))
			fmt.Fprintf(c.Err, "%s: %s\n", e.class, cli.EscapeControl(e.message))
			if e.class == configException {
				return 1
			}
			return 0
		},
	}
}

func checkGroups(c *call) error {
	if !c.has("validate-regex") {
		if err := c.require("bootstrap-server"); err != nil {
			return err
		}
	}
	noGroup := c.count("group", "all-groups") == 0
	for _, action := range []string{"describe", "delete", "reset-offsets"} {
		if c.has(action) && noGroup {
			return usagef("Option [%s] takes one of these options: [group], [all-groups]", action)
		}
	}
	state, err := c.one("state", "")
	switch {
	case err != nil:
		return err
	case c.has("describe") && c.count("members", "offsets", "state") > 1:
		return usageError("Option [describe] takes at most one of these options: [members], [offsets], [state]")
	case c.has("describe") && state != "":
		return usageError("Option [describe] does not take a value for [state]")
	case c.has("delete") && c.has("dry-run"): // Kafka deletes the groups all the same
		return usageError("Option [dry-run] only applies to [reset-offsets]")
	case c.has("delete") && c.has("topic"):
		return usageError("The consumer does not support topic-specific offset deletion from a consumer group.")
	case c.has("reset-offsets") && c.count("dry-run", "execute") == 2:
		return usageError("Option [reset-offsets] only accepts one of [execute] and [dry-run]")
	}
	if c.has("reset-offsets") {
		for _, scenario := range resetScenarios {
			if err := c.exclude(scenario, resetScenarios...); err != nil {
				return err
			}
		}
	}
	if err := c.exclude("group", "all-groups", "list"); err != nil {
		return err
	}
	if err := c.exclude("topic", "list", "describe"); err != nil {
		return err
	}
	if c.count(groupActions...) != 1 {
		return usageError("Command must include exactly one action: --" + strings.Join(groupActions, ", --"))
	}
	return nil
}

func runGroups(c *call) error {
	if err := checkGroups(c); err != nil {
		return err
	}
	if c.has("validate-regex") {
		text := c.values["validate-regex"][0]
		if _, err := regexp.Compile(text); err != nil {
			var problem *syntax.Error
			errors.As(err, &problem)
			fmt.Fprintf(c.Out, "The regular expression `%s` is invalid: %s.\n", cli.EscapeControl(text), problem.Code)
			return nil
		}
		fmt.Fprintf(c.Out, "The regular expression `%s` is valid.\n", text)
		return nil
	}
	timeout, err := c.number("timeout", 30_000)
	if err != nil {
		return err
	}
	t, err := c.connect("listGroups")
	if err != nil {
		return err
	}
	t.Timeout = time.Duration(timeout) * time.Millisecond
	switch {
	case c.has("list"):
		return listGroups(c, t)
	case c.has("describe"):
		return describeGroups(c, t)
	case c.has("delete"):
		return deleteGroups(c, t)
	}
	return resetOffsets(c, t)
}

func listGroups(c *call, t cli.Target) error {
	o := cli.ListGroupsOptions{Types: []string{"classic", "consumer"}}
	states, err := c.one("state", "")
	if err != nil {
		return err
	}
	types, err := c.one("type", "")
	if err != nil {
		return err
	}
	if types != "" {
		o.Types = strings.Split(strings.ToLower(types), ",")
		if slices.ContainsFunc(o.Types, func(k string) bool { return k != "classic" && k != "consumer" }) {
			return usagef("Invalid types list '%s'. Valid types are: Consumer, Classic", types)
		}
	}
	if states != "" {
		valid := []string{"Stable", "CompletingRebalance", "Assigning", "Empty", "PreparingRebalance", "Reconciling", "Dead"}
		o.States = strings.Split(states, ",")
		if slices.ContainsFunc(o.States, func(s string) bool {
			return !slices.ContainsFunc(valid, func(v string) bool { return strings.EqualFold(v, s) })
		}) {
			return usagef("Invalid state list '%s'. Valid states are: %s", states, strings.Join(valid, ", "))
		}
	}
	list, err := cli.ListGroups(c.ctx, t, o)
	if err != nil {
		return err
	}
	rows, header := [][]string{}, []string{"GROUP"}
	if c.has("type") {
		header = append(header, "TYPE")
	}
	if c.has("state") {
		header = append(header, "STATE")
	}
	width := 25
	for _, g := range list {
		row := []string{cli.EscapeControl(g.Group)}
		if width = max(width, len(row[0])+10); c.has("type") {
			row = append(row, strings.ToUpper(g.Type[:min(1, len(g.Type))])+g.Type[min(1, len(g.Type)):])
		}
		if c.has("state") {
			row = append(row, g.State)
		}
		rows = append(rows, row)
	}
	if len(header) == 1 {
		for _, row := range rows {
			fmt.Fprintln(c.Out, row[0])
		}
		return nil
	}
	for _, row := range append([][]string{header}, rows...) {
		fmt.Fprintf(c.Out, "%-*s", width, row[0])
		for _, cell := range row[1:] {
			fmt.Fprintf(c.Out, " %-20s", cell)
		}
		fmt.Fprintln(c.Out)
	}
	return nil
}

func deleteGroups(c *call, t cli.Target) error {
	groups := c.values["group"]
	if c.has("all-groups") {
		list, err := cli.ListGroups(c.ctx, t, cli.ListGroupsOptions{Types: []string{"classic", "consumer"}})
		if err != nil {
			return err
		}
		for _, g := range list {
			groups = append(groups, g.Group)
		}
	}
	var deleted, failed []string
	for _, group := range groups {
		if _, err := cli.DeleteGroups(c.ctx, t, cli.DeleteGroupsOptions{Groups: []string{group}}); err != nil {
			e := asJava(err)
			failed = append(failed, fmt.Sprintf("* Group '%s' could not be deleted due to: %s: %s", cli.EscapeControl(group), e.class, cli.EscapeControl(e.message)))
			continue
		}
		deleted = append(deleted, "'"+cli.EscapeControl(group)+"'")
	}
	if len(failed) == 0 {
		fmt.Fprintf(c.Out, "Deletion of requested consumer groups (%s) was successful.\n", strings.Join(deleted, ", "))
		return nil
	}
	fmt.Fprintf(c.Out, "\nError: Deletion of some consumer groups failed:\n%s\n", strings.Join(failed, "\n"))
	if len(deleted) > 0 {
		fmt.Fprintf(c.Out, "\nThese consumer groups were deleted successfully: %s\n", strings.Join(deleted, ", "))
	}
	return nil
}

func resetOffsets(c *call, t cli.Target) error {
	if c.count("dry-run", "execute") == 0 {
		fmt.Fprintln(c.Err, "WARN: No action will be performed as the --execute option is missing.")
	}
	if c.count("all-topics", "topic", "from-file") == 0 {
		return usageError("One of the reset scopes should be defined: --all-topics, --topic.")
	}
	if c.count(resetScenarios...) == 0 {
		return usageError("Option '[reset-offsets]' requires one of the following scenarios: [" + strings.Join(resetScenarios, "], [") + "]")
	}
	o := cli.ResetOffsetsOptions{Groups: c.values["group"], AllGroups: c.has("all-groups"), AllTopics: c.has("all-topics"), Execute: c.has("execute")}
	o.To = cli.ResetTo{Earliest: c.has("to-earliest"), Latest: c.has("to-latest"), Current: c.has("to-current")}
	for name, value := range map[string]*string{
		"to-offset": &o.To.Offset, "shift-by": &o.To.ShiftBy, "to-datetime": &o.To.Datetime, "by-duration": &o.To.Duration, "from-file": &o.To.File,
	} {
		var err error
		if *value, err = c.one(name, ""); err != nil {
			return err
		}
	}
	var err error
	if o.Topics, err = cli.ParseSelections(c.values["topic"]); err != nil {
		return usageError(err.Error())
	}
	r, err := cli.ResetOffsets(c.ctx, t, o)
	if kind, _ := cli.BrokerError(err); err != nil && kind == nil && c.has("shift-by") {
		return usageError(cli.Explain(err)) // a partition without an offset is a mistake in the command line
	}
	if err != nil {
		return err
	}
	for _, warning := range r.Warnings() {
		c.warn("org.apache.kafka.tools.GroupOffsetsResetter", warning)
	}
	if c.has("export") {
		if err := r.CSV().WriteTable(c.Out); err != nil {
			return err
		}
		fmt.Fprintln(c.Out)
		return nil
	}
	group, topic := 15, 15
	for _, p := range r.Offsets {
		group, topic = max(group, len(p.Group)), max(topic, len(p.Topic))
	}
	fmt.Fprintf(c.Out, "\n%-*s %-*s %-10s %s", group, "GROUP", topic, "TOPIC", "PARTITION", "NEW-OFFSET")
	for _, p := range r.Offsets {
		fmt.Fprintf(c.Out, "\n%-*s %-*s %-10d %d", group, cli.EscapeControl(p.Group), topic, p.Topic, p.Partition, p.Offset)
	}
	fmt.Fprintln(c.Out)
	return nil
}
