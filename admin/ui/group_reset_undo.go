package ui

import (
	"fmt"
	"net/url"
	"slices"
	"strconv"
	"strings"

	v1 "github.com/streambus/streambus/admin/api/streambus/v1"
	"github.com/streambus/streambus/admin/cli"
	"github.com/streambus/streambus/kafkaproto"
)

// The result of a reset is a page that offers to undo it. Its address has the offsets, and so outlasts the nodes. If they are too many, it
// names the plan instead, and the ledger has them.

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
		if len(words) < 3 || !isTopic(words[0]) {
			return c, invalid("the offsets %.60q are malformed", value)
		}
		c.topicIDs[words[0]] = words[1]
		for _, word := range words[2:] {
			o := &v1.ResetOffset{Topic: words[0], Before: new(int64)}
			if _, err := fmt.Sscanf(word, "%d:%d:%d", &o.Partition, &o.Offset, o.Before); err != nil {
				return c, invalid("the offsets %.60q are malformed", word)
			}
			if *o.Before == cli.NoOffset {
				o.Before = nil
			}
			c.rows = append(c.rows, o)
		}
	}
	return c, nil
}

func previousOffset(o *v1.ResetOffset) int64 {
	if o.Before == nil {
		return cli.NoOffset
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

// earlierReset returns the reset that the address of a result names.
func (v *visit) earlierReset() (offsetChanges, error) {
	offsets := v.r.Form["offsets"]
	if id := v.get("plan"); id != "" {
		earlier, _ := v.outcomeOf(id)
		offsets = earlier.Offsets
	}
	if len(offsets) == 0 {
		return offsetChanges{}, kafkaproto.ErrResourceNotFound.With("the offsets of this reset are not available: another user made it, " +
			"or the node of its preview has stopped or forgotten it")
	}
	return parseOffsetChanges(offsets)
}

// resetResult shows the offsets before and after a reset, and offers to undo it.
func resetResult(v *visit) error {
	name := v.exact("name")
	v.Title = "Offset reset of group " + exactName(name)
	v.Parent = link{exactName(name), groupPage(name)}
	changes, err := v.earlierReset()
	if err != nil {
		return err
	}
	undo := v.add("")
	undo.addLine("faint", link{"To undo the reset later, keep the address of this page.", ""})
	if v.r.Form.Has("plan") {
		undo.addLine("faint", link{"With this many partitions, the address does not outlast a restart of the nodes. The command below does.", ""})
	}
	undo.Form = namedForm("/group:reset", name, "Restore previous offsets…", append(hidden("offsets", v.r.Form["offsets"]...), hidden("plan", v.r.Form["plan"]...)...)...)
	v.add("").Table = resetTable("Previous offset#", changes.rows)
	v.Command = v.restoreCommand(name, changes)
	return nil
}

// restoreCommand returns the command that undoes a reset.
func (v *visit) restoreCommand(group string, c offsetChanges) string {
	var rows strings.Builder
	for _, o := range c.rows {
		offset := cli.NoOffsetText
		if o.Before != nil {
			offset = strconv.FormatInt(*o.Before, 10)
		}
		fmt.Fprintf(&rows, " %s,%d,%s", o.Topic, o.Partition, offset)
	}
	return `printf '%s\n'` + rows.String() + " | " + v.shell.withBootstrap(command("group", "reset-offsets", positional(group), "--from-file=/dev/stdin", "--execute"))
}
