package cli

import (
	"fmt"
	"io"
	"strings"

	"github.com/streambus/streambus/admin/operations"
)

// WriteAlteredConfigs prints a sentence, and one line for each property.
func WriteAlteredConfigs(w io.Writer, a *operations.AlteredConfigs) error {
	verb := "changed"
	if a.DryRun {
		verb = "would change:"
	}
	fmt.Fprintf(w, "%s %v\n", verb, operations.ConfigResource{Kind: a.Kind, Name: a.Name})
	t := NewTableWriter(w, "KEY", "CHANGE", "VALUE", "BEFORE")
	for _, c := range a.Changes {
		t.Row(configChangeCells(c)...)
	}
	return t.Flush()
}

func configChangeCells(c operations.ConfigChange) []any {
	cells := []any{c.Name, c.Op, shownValue(c.Value, c.Value == nil && c.Op != operations.ConfigUnset), shownValue(c.Before, false)}
	if c.Consequence != "" {
		cells = append(cells, c.Consequence)
	}
	return cells
}

// WriteConfigDescriptions prints a table for each resource.
func WriteConfigDescriptions(w io.Writer, l operations.ConfigDescriptions) error {
	return writeTables(w, l, writeConfigDescription)
}

func writeConfigDescription(w io.Writer, d *operations.ConfigDescription) error {
	fmt.Fprintln(w, operations.ConfigResource{Kind: d.Kind, Name: d.Name})
	if len(d.Configs) == 0 {
		_, err := fmt.Fprintln(w, "nothing differs from the defaults")
		return err
	}
	columns := []string{"KEY", "VALUE", "SOURCE"}
	if d.Verbose {
		columns = append(columns, "TYPE", "READ-ONLY", "SYNONYMS")
	}
	t := NewTableWriter(w, columns...)
	for i := range d.Configs {
		c := &d.Configs[i]
		cells := []any{c.Name, configValueCell(c), c.Source}
		if d.Verbose {
			cells = append(cells, orDash(c.Type), yesOrDash(c.ReadOnly), synonymsCell(c))
		}
		t.Row(cells...)
	}
	return t.Flush()
}

func configValueCell(c *operations.ConfigValue) string { return shownValue(c.Value, c.Sensitive) }

// shownValue prepares a value for a table, in which a line break would end the row.
func shownValue(v *string, sensitive bool) string {
	switch {
	case sensitive:
		return "(hidden)"
	case v == nil:
		return "-"
	case *v == "":
		return `""`
	}
	return strings.NewReplacer("\n", `\n`, "\t", `\t`).Replace(*v)
}

func yesOrDash(b bool) string {
	if b {
		return "yes"
	}
	return "-"
}

func synonymsCell(c *operations.ConfigValue) string {
	parts := make([]string, len(c.Synonyms))
	for i, s := range c.Synonyms {
		parts[i] = fmt.Sprintf("%s:%s=%s", s.Source, s.Name, shownValue(s.Value, c.Sensitive))
	}
	return orDash(strings.Join(parts, ", "))
}

// WriteConfigDiff prints one line for each property.
func WriteConfigDiff(w io.Writer, d *operations.ConfigDiff) error {
	if len(d.Differences) == 0 {
		_, err := fmt.Fprintf(w, "%s and %s do not differ\n", d.Left, d.Right)
		return err
	}
	t := NewTableWriter(w, "KEY", d.Left, d.Right)
	for _, x := range d.Differences {
		t.Row(x.Name, shownValue(x.Left, x.Sensitive), shownValue(x.Right, false))
	}
	return t.Flush()
}
