package ui

import (
	"errors"
	"fmt"
	"net/url"
	"slices"
	"strconv"
	"strings"

	v1 "github.com/streambus/streambus/admin/api/streambus/v1"
	"github.com/streambus/streambus/admin/operations"
	"github.com/streambus/streambus/internal/text/topicname"
	"github.com/streambus/streambus/kafkaproto"
)

// The result of a reset is a page that offers to undo it. Its address has the offsets, and so outlasts the nodes. If they are too many for
// a query, it names the plan, and the ledger has them. forms.js then copies them to the address's fragment, which no proxy sees, and submits
// them from there once the ledger has lost them.

// maxResultAddress keeps the header of a redirect within the 4 KiB that nginx allows.
const maxResultAddress = 2000

// offsetChanges are the rows of a reset. The IDs of their topics, by name, tell a recreated topic from the original.
type offsetChanges struct {
	rows     []*v1.ResetOffset
	topicIDs map[string]string
}

// format returns values such as "TOPIC ID 0:15:10 1:20:-1", each within the limit of a field. A row is PARTITION:NEW:PREVIOUS.
func (c offsetChanges) format() (list []string) {
	for i, o := range c.rows {
		if i%pageSize == 0 || o.Topic != c.rows[i-1].Topic {
			list = append(list, o.Topic+" "+c.topicIDs[o.Topic])
		}
		list[len(list)-1] += fmt.Sprintf(" %d:%d:%d", o.Partition, o.Offset, previousOffset(o))
	}
	return list
}

func parseOffsetChanges(list []string) (offsetChanges, error) {
	c := offsetChanges{topicIDs: map[string]string{}}
	for _, value := range list {
		words := strings.Split(value, " ")
		if len(words) < 3 || !topicname.IsLegal(words[0]) {
			return c, invalid("the offsets %.60q are malformed", value)
		}
		c.topicIDs[words[0]] = words[1]
		for _, word := range words[2:] {
			o := &v1.ResetOffset{Topic: words[0], Before: new(int64)}
			if _, err := fmt.Sscanf(word, "%d:%d:%d", &o.Partition, &o.Offset, o.Before); err != nil {
				return c, invalid("the offsets %.60q are malformed", word)
			}
			if *o.Before == operations.NoOffset {
				o.Before = nil
			}
			c.rows = append(c.rows, o)
		}
	}
	return c, nil
}

func previousOffset(o *v1.ResetOffset) int64 {
	if o.Before == nil {
		return operations.NoOffset
	}
	return *o.Before
}

func (c offsetChanges) topics() (names []string) {
	for _, o := range c.rows {
		names = append(names, o.Topic)
	}
	return slices.Compact(names)
}

// targets returns the new offsets.
func (c offsetChanges) targets() (list []*v1.CommitOffset) {
	for _, o := range c.rows {
		list = append(list, &v1.CommitOffset{Topic: o.Topic, Partition: o.Partition, Offset: o.Offset})
	}
	return list
}

// reportReset makes the page of the committed offsets the outcome of a plan.
func (v *visit) reportReset(group string, committed offsetChanges, planned int) {
	if len(committed.rows) == 0 {
		return
	}
	offsets := committed.format()
	query := url.Values{"name": {group}, "offsets": offsets}.Encode()
	if len(query) > maxResultAddress {
		v.outcome.Offsets = offsets
		query = url.Values{"name": {group}, "plan": {v.claim.ID}}.Encode()
	}
	v.outcome.Next = "/group/reset?" + query
	v.outcome.Done = plural(planned, "offset") + " reset in group " + exactName(group)
	if len(committed.rows) < planned {
		v.outcome.Report = &part{Banner: &banner{bad, "Incomplete", fraction(len(committed.rows), planned) + " offsets reset."}}
		v.outcome.Report.addLine("", link{"Show or restore their previous offsets", v.outcome.Next})
	}
}

var errResetForgotten = kafkaproto.ErrResourceNotFound.With("the offsets of this reset are not available: " +
	"open the whole address of its result, including the part after #")

// earlierReset returns the reset that the address of a result names.
func (v *visit) earlierReset() (offsetChanges, error) {
	offsets := v.r.Form["offsets"]
	if id := v.get("plan"); id != "" && len(offsets) == 0 {
		earlier, _ := v.outcomeOf(id)
		offsets = earlier.Offsets
	}
	if len(offsets) == 0 {
		return offsetChanges{}, errResetForgotten
	}
	return parseOffsetChanges(offsets)
}

// reversedReset returns the changes that undo an earlier reset. It omits the topics that are gone, unless none would remain.
func (v *visit) reversedReset(group string) (offsetChanges, error) {
	c, err := v.earlierReset()
	if err != nil {
		return c, err
	}
	topics := c.topics()
	described, _, err := v.lookUpTopics(topics...)
	if err != nil {
		return c, err
	}
	isGone := func(topic string) bool { return described[topic].GetId() != c.topicIDs[topic] }
	gone := slices.DeleteFunc(slices.Clone(topics), func(topic string) bool { return !isGone(topic) })
	if len(gone) > 0 && len(gone) < len(topics) {
		c.rows = slices.DeleteFunc(c.rows, func(o *v1.ResetOffset) bool { return isGone(o.Topic) })
		v.add("").addLine("caution", link{"This undo omits the topics that were deleted or recreated, or that you may not describe: " + firstNames(gone) + ".", ""})
	}
	v.Command = v.restoreCommand(group, c)
	for _, o := range c.rows {
		o.Offset, o.Before = previousOffset(o), new(o.Offset)
	}
	return c, nil
}

// warnOfLaterCommits compares the dry run of an undo with the offsets that its reset has left.
func (v *visit) warnOfLaterCommits(reversed, planned []*v1.ResetOffset) {
	name := func(o *v1.ResetOffset) string { return fmt.Sprintf("%s:%d", o.Topic, o.Partition) }
	left := map[string]int64{}
	for _, o := range reversed {
		left[name(o)] = previousOffset(o)
	}
	var moved []string
	for _, o := range planned {
		if offset, known := left[name(o)]; known && previousOffset(o) != offset && previousOffset(o) != o.Offset {
			moved = append(moved, name(o))
		}
	}
	if len(moved) > 0 {
		v.add("").addLine("caution", link{"The group has moved since the reset, and this undo discards its position in " + firstNames(moved) + ".", ""})
	}
}

// resetResult shows the offsets before and after a reset, and offers to undo it.
func resetResult(v *visit) error {
	name := v.exact("name")
	v.Title = "Offset reset of group " + exactName(name)
	v.Parent = link{exactName(name), groupPage(name)}
	changes, err := v.earlierReset()
	forgotten := v.get("plan") != "" && errors.Is(err, errResetForgotten)
	if err != nil && !forgotten {
		return err
	}
	undo := v.add("")
	undo.Form = namedForm("/group:reset", name, "Restore previous offsets…", append(hidden("offsets", v.r.Form["offsets"]...), hidden("plan", v.r.Form["plan"]...)...)...)
	if forgotten {
		undo.addLine("", link{"The offsets of this reset are read from the address of this page. The preview shows them.", ""})
		undo.Form.ReadsFragment = true
		return nil
	}
	undo.addLine("faint", link{"To undo the reset later, keep the address of this page.", ""})
	if v.r.Form.Has("plan") {
		undo.Form.Fragment = url.Values{"offsets": changes.format()}.Encode()
	}
	v.add("").Table = resetTable("Previous offset#", changes.rows)
	v.Command = v.restoreCommand(name, changes)
	return nil
}

// restoreCommand returns the command that undoes a reset.
func (v *visit) restoreCommand(group string, c offsetChanges) string {
	var rows strings.Builder
	for _, o := range c.rows {
		offset := operations.NoOffsetText
		if o.Before != nil {
			offset = strconv.FormatInt(*o.Before, 10)
		}
		fmt.Fprintf(&rows, " %s,%d,%s", o.Topic, o.Partition, offset)
	}
	return `printf '%s\n'` + rows.String() + " | " + v.shell.withBootstrap(command("group", "reset-offsets", positional(group), "--from-file=/dev/stdin", "--execute"))
}
