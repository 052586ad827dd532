package cli

import (
	"bytes"
	"fmt"
	"io"
	"strings"
	"text/tabwriter"

	"go.yaml.in/yaml/v3"

	"github.com/streambus/streambus/admin/operations"
)

// Format is how a read command prints.
type Format string

// The formats of every command that reads. Only consume has Text.
const (
	Table Format = "table"
	JSON  Format = "json"
	YAML  Format = "yaml"
	Text  Format = "text"
)

// ParseFormat reads the value of -o. allowed are the formats of the command. The error is a UsageError.
func ParseFormat(s string, allowed ...Format) (Format, error) {
	names := make([]string, len(allowed))
	for i, f := range allowed {
		if Format(s) == f {
			return f, nil
		}
		names[i] = string(f)
	}
	return "", operations.Usagef("unknown output format %q (allowed: %s)", s, strings.Join(names, ", "))
}

// Printable is data that can be printed as a table. JSON and YAML use its json tags.
type Printable interface {
	// WriteTable writes the table.
	WriteTable(w io.Writer) error
}

// WithTable pairs the result of an operation with the function that prints it as a table.
func WithTable[T any](result T, write func(io.Writer, T) error) Printable {
	return tabulated{result, func(w io.Writer) error { return write(w, result) }}
}

type tabulated struct {
	result any
	write  func(io.Writer) error
}

// WriteTable implements Printable.
func (t tabulated) WriteTable(w io.Writer) error { return t.write(w) }

// Print writes v in format f to w.
func Print(w io.Writer, f Format, v Printable) error {
	var data any = v
	if t, ok := v.(tabulated); ok {
		data = t.result
	}
	switch f {
	case JSON:
		return operations.WriteJSON(w, data, "  ")
	case YAML:
		return writeYAML(w, data)
	default:
		return v.WriteTable(w)
	}
}

// writeYAML converts v to JSON, which is valid YAML, and then to YAML. So the json tags name the fields of both formats.
func writeYAML(w io.Writer, v any) error {
	var buf bytes.Buffer
	if err := operations.WriteJSON(&buf, v, ""); err != nil {
		return err
	}
	var node yaml.Node
	if err := yaml.Unmarshal(buf.Bytes(), &node); err != nil {
		return err
	}
	plain(&node)
	enc := yaml.NewEncoder(w)
	enc.SetIndent(2)
	if err := enc.Encode(&node); err != nil {
		return err
	}
	return enc.Close()
}

// plain removes the quotes and braces of JSON. The encoder adds quotes where a string needs them, except where one begins with a line
// end or a tab. Those strings need them as well: without quotes they would be read as other strings, or not at all.
func plain(n *yaml.Node) {
	n.Style = 0
	if strings.HasPrefix(n.Value, "\n") || strings.HasPrefix(n.Value, "\t") {
		n.Style = yaml.DoubleQuotedStyle
	}
	for _, child := range n.Content {
		plain(child)
	}
}

// TableWriter aligns columns, with two blanks between them. The header is in capitals.
type TableWriter struct{ tw *tabwriter.Writer }

// NewTableWriter writes the header. Without columns there is none.
func NewTableWriter(w io.Writer, columns ...string) *TableWriter {
	t := &TableWriter{tabwriter.NewWriter(w, 0, 0, 2, ' ', 0)}
	if len(columns) > 0 {
		fmt.Fprintln(t.tw, strings.Join(columns, "\t"))
	}
	return t
}

// Row adds one row. It escapes control characters, because cells can have names and texts that any client has chosen.
func (t *TableWriter) Row(cells ...any) {
	for i, c := range cells {
		if i > 0 {
			fmt.Fprint(t.tw, "\t")
		}
		fmt.Fprint(t.tw, operations.EscapeControl(fmt.Sprint(c)))
	}
	fmt.Fprintln(t.tw)
}

// Flush writes the rows that were added.
func (t *TableWriter) Flush() error { return t.tw.Flush() }

// writeTables prints several tables with an empty line between them.
func writeTables[T any](w io.Writer, list []T, write func(io.Writer, *T) error) error {
	for i := range list {
		if i > 0 {
			fmt.Fprintln(w)
		}
		if err := write(w, &list[i]); err != nil {
			return err
		}
	}
	return nil
}
