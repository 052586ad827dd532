package kafkatools

import (
	"fmt"
	"slices"
	"strings"

	"github.com/streambus/streambus/admin/operations"
)

// listFilter reads the comma-separated values of an option, in any letter case. It returns nil if there are none.
func listFilter(r *optionReader, name, what, plural string, valid []string) (list []string) {
	text := r.text(name, "")
	if text == "" {
		return nil
	}
	for _, item := range javaSplit(text, ",") {
		item = strings.TrimSpace(item)
		if !slices.ContainsFunc(valid, func(v string) bool { return strings.EqualFold(v, item) }) {
			r.fail(usagef("Invalid %s list '%s'. Valid %s are: %s", what, text, plural, strings.Join(valid, ", ")))
		}
		list = append(list, strings.ToLower(item))
	}
	return list
}

func (c *groupsCommand) listGroups() error {
	list, err := operations.ListGroups(c.ctx, c.target, operations.ListGroupsOptions{States: c.states})
	if err != nil {
		return err
	}
	if list = list.Consuming(consumerGroupTypes...); len(c.types) > 0 {
		list = list.Consuming(c.types...)
	}
	rows, header := [][]string{}, []string{"GROUP"}
	if c.showType {
		header = append(header, "TYPE")
	}
	if c.state {
		header = append(header, "STATE")
	}
	width := 25
	for _, g := range list {
		row := []string{operations.EscapeControl(g.Group)}
		if width = max(width, len(row[0])+10); c.showType {
			row = append(row, strings.ToUpper(g.Type[:min(1, len(g.Type))])+g.Type[min(1, len(g.Type)):])
		}
		if c.state {
			row = append(row, g.State)
		}
		rows = append(rows, row)
	}
	if len(header) == 1 {
		for _, row := range rows {
			fmt.Fprintln(c.out, row[0])
		}
		return nil
	}
	for _, row := range append([][]string{header}, rows...) {
		fmt.Fprintf(c.out, "%-*s", width, row[0])
		for _, cell := range row[1:] {
			fmt.Fprintf(c.out, " %-20s", cell)
		}
		fmt.Fprintln(c.out)
	}
	return nil
}
