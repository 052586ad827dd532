package kafkatools

import (
	"context"
	"errors"
	"fmt"
	"strings"

	"github.com/streambus/streambus/admin/operations"
)

// resetOffsets plans the offsets of all groups before it commits any. So a mistake in the command line changes nothing, where Kafka's
// tool silently resets an arbitrary subset of the groups. An active group is reported and skipped, as in Kafka.
func (c *groupsCommand) resetOffsets() error {
	for _, warning := range c.resetWarnings {
		fmt.Fprintln(c.err, "WARN: "+warning)
	}
	groups, err := operations.ResetEachGroup(c.ctx, c.target, c.reset)
	if err != nil {
		return err
	}
	for _, g := range groups {
		if err := c.checkResetPlan(g); err != nil {
			return err
		}
	}
	if c.execute {
		for i := range groups {
			c.commitResetPlan(&groups[i])
		}
	}
	return c.printReset(operations.NewOffsetReset(c.reset, groups), len(groups))
}

func (c *groupsCommand) parseReset(r *optionReader) {
	g := r.given
	if g.count("all-topics", "topic", "from-file") == 0 {
		r.fail(usageError("One of the reset scopes should be defined: --all-topics, --topic."))
	}
	if g.count(resetScenarios...) == 0 {
		r.fail(usageError("Option '[reset-offsets]' requires one of the following scenarios: [" + strings.Join(resetScenarios, "], [") + "]"))
	}
	if g.count("dry-run", "execute") == 0 {
		c.resetWarnings = append(c.resetWarnings, "No action will be performed as the --execute option is missing.")
	}
	c.reset = operations.ResetOffsetsOptions{Groups: c.groups, AllGroups: c.allGroups, Types: consumerGroupTypes, AsKafka: true}
	scope := r.first("from-file", "all-topics", "topic")
	for _, other := range []string{"all-topics", "topic"} {
		if other != scope && g.has(other) {
			c.resetWarnings = append(c.resetWarnings, "Option --"+other+" has no effect with --"+scope+".")
		}
	}
	c.reset.AllTopics = scope == "all-topics"
	if scope == "topic" {
		c.reset.Topics = r.topicSelections()
	}
	c.reset.To = r.resetTo()
}

// checkResetPlan reports a group that is skipped, and returns an error if the whole command must fail.
func (c *groupsCommand) checkResetPlan(g operations.GroupReset) error {
	if d := g.Description; d != nil && d.Type != "streams" { // Kafka's tool resets a streams group that is named
		if err := checkConsumerGroup(d); err != nil {
			return err
		}
	}
	switch {
	case errors.Is(g.Err, operations.ErrGroupActive):
		printGroupError(c.out, "Assignments can only be reset if the group '%s' is inactive, but the current state is %s.", g.Group, g.Description.State)
	case errors.Is(g.Err, operations.ErrNothingToReset) && c.reset.To.File != "":
		printGroupError(c.out, "No reset plan for group %s found", g.Group)
	case errors.Is(g.Err, operations.ErrNothingToReset):
		c.warn("Group " + g.Group + " has no committed offsets")
	case errors.Is(g.Err, operations.ErrNoOffset):
		return usagef("Cannot shift the offsets of group %s: %s", g.Group, operations.Explain(g.Err))
	default:
		return g.Err
	}
	return nil
}

// commitResetPlan commits the planned offsets of a group, and keeps those that the coordinator accepted.
func (c *groupsCommand) commitResetPlan(g *operations.GroupReset) {
	if len(g.Offsets) == 0 {
		return
	}
	err := c.ctx.Err()
	if err != nil {
		g.Offsets = nil
	} else { // an interrupt waits for this commit, so that its outcome is known
		g.Offsets, err = operations.CommitReset(context.WithoutCancel(c.ctx), c.target, g.Group, g.Offsets)
	}
	if err != nil {
		printGroupError(c.out, "Resetting the offsets of group '%s' failed due to %s", g.Group, operations.Explain(err))
	}
}

func (c *groupsCommand) printReset(r *operations.OffsetReset, groups int) error {
	for _, warning := range r.Warnings() {
		c.warn(warning)
	}
	if c.export {
		if err := operations.WriteResetCSV(c.out, r); err != nil {
			return err
		}
	} else if groups > 0 {
		group, topic := 15, 15
		for _, p := range r.Offsets {
			group = max(group, len(p.Group))
			topic = max(topic, len(p.Topic))
		}
		fmt.Fprintf(c.out, "\n%-*s %-*s %-10s %s", group, "GROUP", topic, "TOPIC", "PARTITION", "NEW-OFFSET")
		for _, p := range r.Offsets {
			fmt.Fprintf(c.out, "\n%-*s %-*s %-10d %d", group, operations.EscapeControl(p.Group), topic, p.Topic, p.Partition, p.Offset)
		}
	}
	_, err := fmt.Fprintln(c.out)
	return err
}
