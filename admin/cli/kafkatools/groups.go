package kafkatools

import (
	"errors"
	"fmt"
	"io"
	"regexp"
	"regexp/syntax"
	"slices"
	"strings"

	"github.com/streambus/streambus/admin/operations"
)

var groupActions = []string{"list", "describe", "delete", "reset-offsets", "delete-offsets", "validate-regex"}

// resetScenarios are the mutually exclusive options that select the new offsets.
var resetScenarios = []string{"to-offset", "to-datetime", "by-duration", "to-earliest", "to-latest", "to-current", "shift-by", "from-file"}

func groupsTool() *tool {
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
			{name: "delete-offsets", text: "Delete the committed offsets of one group for the topics of --topic."},
			{name: "validate-regex", value: "regex", text: "Check a regular expression."},
			{name: "group", value: "name", text: "The group. May be repeated."},
			{name: "all-groups", text: "All groups."},
			{name: "topic", value: "name[:1,2]", text: "With --reset-offsets and --delete-offsets: a topic, or some of its partitions. May be repeated."},
			{name: "all-topics", with: reset, text: "With --reset-offsets: all partitions with a committed offset."},
			{name: "timeout", value: "ms", text: "Request timeout. Default: 30000."},
			{name: "offsets", with: describe, text: "With --describe: offsets and lag, which is the default."},
			{name: "members", with: describe, text: "With --describe: the members."},
			{name: "state", with: []string{"list", "describe"}, value: "states", optional: true, text: "With --describe: show the state. With --list: show states, optionally filtered by this list."},
			{name: "type", with: []string{"list"}, value: "types", optional: true, text: "With --list: show group types, optionally filtered by this list: classic, consumer."},
			{name: "verbose", with: describe, text: "With --describe: also show epochs and assignments."},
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
		run: runJob(parseGroups), fail: failGroups,
	}
}

// failGroups exits with 0, like Kafka's tool. A rejected client property must not look like success, however.
func failGroups(c *call, err error) int {
	e := asJava(err)
	if strings.HasSuffix(e.class, "GroupIdNotFoundException") {
		e = javaError{"java.util.concurrent.ExecutionException", e.class + ": " + e.message}
	}
	printGroupError(c.Out, "Executing consumer group command failed due to %s", e.message)
	fmt.Fprintln(c.Err, e.qualified())
	if e.class == configException {
		return 1
	}
	return 0
}

// printGroupError reports a failure as Kafka's tools for groups do: on standard output, after an empty line.
func printGroupError(w io.Writer, format string, args ...any) {
	fmt.Fprintf(w, "\nError: %s\n", operations.EscapeControl(fmt.Sprintf(format, args...)))
}

func checkGroups(r *optionReader) error {
	g := r.given
	if !g.has("validate-regex") {
		if err := g.require("bootstrap-server"); err != nil {
			return err
		}
	}
	noGroup := g.count("group", "all-groups") == 0
	for _, action := range []string{"describe", "delete", "reset-offsets"} {
		if g.has(action) && noGroup {
			return usagef("Option [%s] takes one of these options: [group], [all-groups]", action)
		}
	}
	switch {
	case !g.has("describe") && g.count("members", "offsets", "verbose") > 0:
		return usageError("Options [members], [offsets] and [verbose] are only available with [describe]")
	case g.has("state") && g.count("describe", "list") == 0:
		return usageError("Option [state] is only available with [describe] and [list]")
	case g.has("type") && !g.has("list"):
		return usageError("Option [type] is only available with [list]")
	case g.has("delete-offsets") && g.count("group", "topic") < 2:
		return usageError("Option [delete-offsets] takes the following options: [topic], [group]")
	case g.has("describe") && g.count("members", "offsets", "state") > 1:
		return usageError("Option [describe] takes at most one of these options: [members], [offsets], [state]")
	case g.has("describe") && len(g.values["state"]) > 0:
		return usageError("Option [describe] does not take a value for [state]")
	case g.count("delete", "delete-offsets") > 0 && g.has("dry-run"): // Kafka deletes anyway
		return usageError("Option [dry-run] only applies to [reset-offsets]")
	case g.has("delete") && g.has("topic"):
		return usageError("The consumer does not support topic-specific offset deletion from a consumer group.")
	case g.has("reset-offsets") && g.count("dry-run", "execute") == 2:
		return usageError("Option [reset-offsets] only accepts one of [execute] and [dry-run]")
	}
	if g.has("reset-offsets") {
		for _, scenario := range resetScenarios {
			if err := g.exclude(scenario, resetScenarios...); err != nil {
				return err
			}
		}
	}
	if err := g.exclude("group", "all-groups", "list"); err != nil {
		return err
	}
	if err := g.exclude("topic", "list", "describe"); err != nil {
		return err
	}
	if g.count(groupActions...) != 1 {
		return usageError("Command must include exactly one action: --" + strings.Join(groupActions, ", --"))
	}
	return nil
}

// groupsCommand is a command line of kafka-consumer-groups.
type groupsCommand struct {
	*session
	groups          []string // sorted
	allGroups       bool
	topics          []operations.PartitionSelection // of --delete-offsets
	reset           operations.ResetOffsetsOptions
	resetWarnings   []string
	execute, export bool

	members, state, showType, verbose bool
	states, types                     []string // the filters of --list; empty: none
}

func parseGroups(r *optionReader) job {
	g := r.given
	r.fail(checkGroups(r))
	if g.has("validate-regex") {
		text := r.text("validate-regex", "")
		return job{run: func(s *session) error { return validateRegex(s.out, text) }}
	}
	c := &groupsCommand{
		groups: slices.Compact(slices.Sorted(slices.Values(g.values["group"]))), allGroups: g.has("all-groups"), execute: g.has("execute"), export: g.has("export"),
		members: g.has("members"), state: g.has("state"), showType: g.has("type"), verbose: g.has("verbose"),
	}
	action := c.deleteGroups
	switch {
	case g.has("list"):
		action = c.listGroups
		c.types = listFilter(r, "type", "types", "types", []string{"Consumer", "Classic"})
		c.states = listFilter(r, "state", "state", "states", []string{"Stable", "CompletingRebalance", "Assigning", "Empty", "PreparingRebalance", "Reconciling", "Dead"})
	case g.has("describe"):
		action = c.describeGroups
	case g.has("delete-offsets"):
		action = c.deleteOffsets
		r.text("group", "") // fails if it is repeated
		c.topics = r.topicSelections()
	case g.has("reset-offsets"):
		action = c.resetOffsets
		c.parseReset(r)
	}
	timeout := r.timeout()
	return job{"listGroups", func(s *session) error {
		c.session = s
		c.target.Timeout = timeout
		return action()
	}}
}

func validateRegex(w io.Writer, text string) error {
	verdict := "valid"
	var problem *syntax.Error
	if _, err := regexp.Compile(text); errors.As(err, &problem) {
		verdict = "invalid: " + problem.Code.String()
	}
	_, err := fmt.Fprintf(w, "The regular expression `%s` is %s.\n", operations.EscapeControl(text), verdict)
	return err
}

// consumerGroupTypes are the types of the groups that --list shows and --all-groups selects.
var consumerGroupTypes = []string{"classic", "consumer"}

// selectGroups returns the names of --group, or those of all consumer groups.
func (c *groupsCommand) selectGroups() ([]string, error) {
	if !c.allGroups {
		return c.groups, nil
	}
	list, err := operations.ListGroups(c.ctx, c.target, operations.ListGroupsOptions{})
	return list.Consuming(consumerGroupTypes...).Names(), err
}
