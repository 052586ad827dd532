package kafkatools

import (
	"context"
	"fmt"
	"slices"
	"strings"

	"github.com/streambus/streambus/admin/operations"
)

var (
	shareActions   = []string{"list", "describe", "delete", "reset-offsets", "delete-offsets"}
	shareScenarios = []string{"from-file", "to-current", "to-datetime", "to-earliest", "to-latest", "to-offset"}
	shareStates    = []string{"Dead", "Stable", "Empty"}
)

func shareGroupsTool() *tool {
	reset := []string{"reset-offsets"}
	return &tool{
		name: "kafka-share-groups", class: "org.apache.kafka.tools.consumer.group.ShareGroupCommand", short: "list, describe, delete and reset share groups",
		example: "--bootstrap-server 127.0.0.1:9092 --describe --group workers",
		about:   "This tool helps to list, describe, delete and manage the offsets of share groups.",
		options: []option{
			bootstrapOption, commandConfig,
			{name: "list", text: "List the share groups."},
			{name: "describe", text: "Describe groups: their offsets, members or states."},
			{name: "delete", text: "Delete groups without members."},
			{name: "reset-offsets", text: "Reset the start offsets of one inactive group. Needs --dry-run or --execute."},
			{name: "delete-offsets", text: "Delete the offsets of topics from one inactive group."},
			{name: "group", value: "name", text: "The group. May be repeated with --describe and --delete."},
			{name: "all-groups", with: []string{"describe", "delete"}, text: "All share groups."},
			{name: "topic", value: "name[:1,2]", text: "A topic or, with --reset-offsets, some of its partitions. May be repeated."},
			{name: "all-topics", with: reset, text: "With --reset-offsets: all partitions of the group."},
			{name: "timeout", value: "ms", text: "Request timeout. Default: 30000."},
			{name: "offsets", text: "With --describe: start offsets and lag, which is the default."},
			{name: "members", text: "With --describe: the members."},
			{name: "state", value: "states", optional: true, text: "With --describe: show the state. With --list: show states, optionally filtered by this list."},
			{name: "verbose", text: "With --describe: also show epochs."},
			{name: "dry-run", text: "With --reset-offsets: only show the new offsets."},
			{name: "execute", with: reset, text: "With --reset-offsets: set the new offsets."},
			{name: "export", with: reset, text: "With --reset-offsets: print the new offsets as CSV."},
			{name: "to-offset", with: reset, value: "offset", text: "Reset to this offset."},
			{name: "to-datetime", with: reset, value: "time", text: "Reset to the first record at or after YYYY-MM-DDThh:mm:ss.sss."},
			{name: "to-earliest", with: reset, text: "Reset to the earliest offset."},
			{name: "to-latest", with: reset, text: "Reset to the latest offset."},
			{name: "to-current", with: reset, text: "Reset to the current start offset."},
			{name: "from-file", with: reset, value: "file", text: "Reset to the offsets in a CSV file."},
		},
		run: runJob(parseShareGroups),
		// Kafka's tool fails with exit code 0. A rejected client property must not look like success.
		fail: func(c *call, err error) int {
			e := asJava(err)
			if e.class == terseException || e.class == configException {
				return failTerse(c, err)
			}
			text := operations.EscapeControl(e.message)
			if c.has("describe") {
				text = e.qualified()
			}
			fmt.Fprintf(c.Out, "\nError: Executing share group command failed due to %s\n", text)
			fmt.Fprintln(c.Err, e.qualified())
			return 0
		},
	}
}

// shareCommand is a command line of kafka-share-groups.
type shareCommand struct {
	groups          []string // sorted; exactly one for the actions on offsets
	allGroups       bool
	topics          []string                        // sorted
	partitions      []operations.PartitionSelection // the same for a reset
	allTopics       bool
	view            string   // members, state, or empty
	states          []string // the filter of --list; empty: none
	to              operations.ResetTo
	verbose         bool
	execute, export bool
}

// checkShareAction checks the options that each action needs.
func checkShareAction(r *optionReader) error {
	g := r.given
	noGroup := g.count("group", "all-groups") == 0
	reset := g.has("reset-offsets")
	switch {
	case !g.has("describe") && g.count("members", "offsets", "verbose") > 0:
		return usageError("Options [members], [offsets] and [verbose] are only available with [describe]")
	case g.has("state") && g.count("describe", "list") == 0:
		return usageError("Option [state] is only available with [describe] and [list]")
	case g.has("describe") && noGroup:
		return usageError("Option [describe] takes one of these options: [all-groups], [group]")
	case g.count("members", "offsets", "state") > 1:
		return usageError("Option [describe] takes at most one of these options: [members], [offsets], [state]")
	case g.has("describe") && len(g.values["state"]) > 0:
		return usageError("Option [describe] does not take a value for [state]")
	case g.has("delete") && noGroup:
		return usageError("Option [delete] takes the options [group] or [all-groups].")
	case g.has("delete") && g.count("group", "all-groups") == 2:
		return usageError("Option [delete] takes either [group] or [all-groups], not both.")
	case g.has("delete") && g.has("topic"):
		return usageError("Option [delete] does not take the option: [topic]")
	case g.has("delete-offsets") && g.count("group", "topic") < 2:
		return usageError("Option [delete-offsets] takes the following options: [group], [topic]")
	case g.has("dry-run") && g.count("delete", "delete-offsets") > 0: // Kafka deletes anyway
		return usageError("Option [dry-run] only applies to [reset-offsets]")
	case reset && g.count("dry-run", "execute") == 2:
		return usageError("Option [reset-offsets] only accepts one of [execute] and [dry-run]")
	case reset && g.count("dry-run", "execute") == 0:
		return usageError("Option [reset-offsets] takes the option: [execute] or [dry-run]")
	case reset && !g.has("group"):
		return usageError("Option [reset-offsets] takes the option: [group]")
	case reset && g.count("topic", "all-topics", "from-file") == 0:
		return usageError("Option [reset-offsets] takes one of these options: [all-topics], [from-file], [topic]")
	case reset && g.count(shareScenarios...) == 0:
		return usageError("Option [reset-offsets] takes one of these options: [" + strings.Join(shareScenarios, "], [") + "]")
	}
	return nil
}

func parseShareGroups(r *optionReader) job {
	g := r.given
	r.fail(g.require("bootstrap-server"))
	r.fail(checkShareAction(r))
	r.fail(g.exclude("group", "all-groups", "list"))
	r.fail(g.exclude("topic", "all-topics", "list", "describe"))
	r.fail(g.exclude("all-topics", "from-file"))
	r.fail(g.exclude("topic", "from-file"))
	r.rejectBlank("group", "topic")
	if g.count(shareActions...) != 1 {
		r.fail(usageError("Command must include exactly one action: --" + strings.Join(shareActions, ", --") + "."))
	}
	set := func(name string) []string { return slices.Compact(slices.Sorted(slices.Values(g.values[name]))) }
	o := &shareCommand{
		groups: set("group"), allGroups: g.has("all-groups"), topics: set("topic"), allTopics: g.has("all-topics"), view: r.first("members", "state"),
		states: parseShareStates(r), verbose: g.has("verbose"), execute: g.has("execute"), export: g.has("export"),
	}
	if g.has("reset-offsets") {
		o.partitions = r.topicSelections()
		o.to = r.resetTo()
	}
	if g.count("reset-offsets", "delete-offsets") > 0 {
		r.text("group", "") // fails if it is repeated
	}
	timeout := r.timeout()
	action := map[string]func(*session) error{
		"list": o.list, "describe": o.describe, "delete": o.delete, "reset-offsets": o.resetOffsets, "delete-offsets": o.deleteOffsets,
	}[r.first(shareActions...)]
	return job{"listGroups", func(s *session) error {
		var cancel context.CancelFunc
		s.ctx, cancel = context.WithTimeout(s.ctx, timeout)
		defer cancel()
		return action(s)
	}}
}

func parseShareStates(r *optionReader) []string {
	text := r.text("state", "")
	states := splitList(text)
	if text != "" && len(states) == 0 || slices.ContainsFunc(states, func(state string) bool {
		return !slices.ContainsFunc(shareStates, func(valid string) bool { return strings.EqualFold(valid, state) })
	}) {
		r.fail(usagef("Invalid state list '%s'. Valid states are: %s", text, strings.Join(shareStates, ", ")))
	}
	return states
}

// shareGroups lists the share groups in some states, or all of them. Brokers before Kafka 3.8 ignore the filter by type.
func shareGroups(s *session, states ...string) (operations.GroupList, error) {
	groups, err := operations.ListGroups(s.ctx, s.target, operations.ListGroupsOptions{Types: []string{"share"}, States: states})
	return slices.DeleteFunc(groups, func(g operations.GroupSummary) bool { return !strings.EqualFold(g.Type, "share") }), err
}

// selected returns the groups of --group or --all-groups, sorted.
func (o *shareCommand) selected(s *session) ([]string, error) {
	if !o.allGroups {
		return o.groups, nil
	}
	groups, err := shareGroups(s)
	var names []string
	for _, g := range groups {
		names = append(names, g.Group)
	}
	return names, err
}

func (o *shareCommand) list(s *session) error {
	groups, err := shareGroups(s, o.states...)
	if err != nil {
		return err
	}
	if o.view != "state" {
		for _, g := range groups {
			fmt.Fprintln(s.out, operations.EscapeControl(g.Group))
		}
		return nil
	}
	width := 15
	for _, g := range groups {
		width = max(width, len([]rune(g.Group)))
	}
	fmt.Fprintf(s.out, "%-*s STATE\n", width, "GROUP")
	for _, g := range groups {
		fmt.Fprintf(s.out, "%-*s %s\n", width, operations.EscapeControl(g.Group), operations.EscapeControl(g.State))
	}
	return nil
}

// deleteShareGroup checks the type first, because DeleteGroups deletes groups of every type.
func deleteShareGroup(s *session, name string, all operations.GroupList) error {
	i := slices.IndexFunc(all, func(g operations.GroupSummary) bool { return g.Group == name })
	switch {
	case i < 0:
		return javaError{"org.apache.kafka.common.errors.GroupIdNotFoundException", "Group '" + name + "' is not a share group."}
	case all[i].State != "Empty":
		return javaError{"org.apache.kafka.common.errors.GroupNotEmptyException", "Share group '" + name + "' is not EMPTY."}
	}
	_, err := operations.DeleteGroups(s.ctx, s.target, operations.DeleteGroupsOptions{Groups: []string{name}})
	return err
}

func (o *shareCommand) delete(s *session) error {
	names, err := o.selected(s)
	if err != nil {
		return err
	}
	all, err := shareGroups(s)
	if err != nil {
		return err
	}
	var deleted, failed []string
	for _, name := range names {
		if err := deleteShareGroup(s, name, all); err != nil {
			failed = append(failed, fmt.Sprintf("* Group '%s' could not be deleted due to: %s", operations.EscapeControl(name), asJava(err).qualified()))
			continue
		}
		deleted = append(deleted, "'"+operations.EscapeControl(name)+"'")
	}
	if len(failed) == 0 {
		fmt.Fprintf(s.out, "Deletion of requested share groups (%s) was successful.\n", strings.Join(deleted, ", "))
		return nil
	}
	fmt.Fprintf(s.out, "\nError: Deletion of some share groups failed:\n%s\n", strings.Join(failed, "\n"))
	if len(deleted) > 0 {
		fmt.Fprintf(s.out, "\nThese share groups were deleted successfully: %s\n", strings.Join(deleted, ", "))
	}
	return nil
}
