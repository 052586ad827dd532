package cli

import (
	"bytes"
	"encoding/json"
	"io"
	"strings"
	"testing"

	"github.com/twmb/franz-go/pkg/kfake"
	"go.yaml.in/yaml/v3"
)

// awkward are texts and bytes that terminals, tables, JSON or YAML could take for something else.
var awkward = []string{
	"\x1b[2J\x1b[31mred", "a\tb", "two\r\nlines", "\x00\x7f", "caf\xe9", "\xff\xfe\x00", "\u009b31m", "\ufeffmark", "\uffff\ufffe", "\u202egnp.exe",
	"\u2028", " blanks ", "\n\tx\n", "\ttab\nline\n", "- 1", "#", "null", "1e3", "'\"\\", "käse 😀 \ufffd", "a: b\n c: d\n", "\n", "", strings.Repeat("long ", 50_000),
}

func TestAwkwardBytesSurviveProduceAndConsume(t *testing.T) {
	for _, format := range []Format{JSON, YAML} {
		target := fake(t, kfake.SeedTopics(1, "a", "b"))
		in := NewProduceOptions("a")
		in.KeySeparator = "|"
		in.Headers = []string{"h\xe9=\xe9"}
		var lines strings.Builder
		for _, s := range awkward {
			if !strings.Contains(s, "\n") {
				lines.WriteString(s + "|" + s + "\n")
			}
		}
		produce(t, target, in, lines.String())
		out := NewConsumeOptions("a")
		out.Template = `%k|%s\n`
		if got := consume(t, target, out); got != lines.String() {
			t.Errorf("text: got %.200q, want %.200q", got, lines.String())
		}
		out.Output = format
		copied := consume(t, target, out)
		if format == YAML {
			copied = yamlToJSON(t, copied)
		}
		in = NewProduceOptions("b")
		in.Input = InputJSON
		produce(t, target, in, copied)
		out = NewConsumeOptions("b")
		out.Template = `%k|%s\n`
		if got := consume(t, target, out); got != lines.String() {
			t.Errorf("by way of %s: got %.200q, want %.200q", format, got, lines.String())
		}
		out.Template, out.Count = "%h", 1
		if got := consume(t, target, out); got != "h\xe9=\xe9" {
			t.Errorf("headers by way of %s: got %q", format, got)
		}
	}
}

func yamlToJSON(t *testing.T, text string) string {
	t.Helper()
	var out bytes.Buffer
	for dec := yaml.NewDecoder(strings.NewReader(text)); ; {
		var v map[string]any
		if err := dec.Decode(&v); err == io.EOF {
			return out.String()
		} else if err != nil {
			t.Fatal(err)
		}
		if err := json.NewEncoder(&out).Encode(v); err != nil {
			t.Fatal(err)
		}
	}
}

type names []string

func (n names) WriteTable(w io.Writer) error {
	t := NewTableWriter(w, "NAME", "NUMBER")
	for i, s := range n {
		t.Row(s, i)
	}
	return t.Flush()
}

func TestEveryFormatKeepsTextAsItIs(t *testing.T) {
	for _, s := range awkward {
		if strings.ToValidUTF8(s, "") != s {
			continue
		}
		for format, read := range map[Format]func([]byte, any) error{JSON: json.Unmarshal, YAML: yaml.Unmarshal} {
			var out bytes.Buffer
			if err := Print(&out, format, names{s}); err != nil {
				t.Errorf("%s of %.40q: %v", format, s, err)
				continue
			}
			var got names
			if err := read(out.Bytes(), &got); err != nil || len(got) != 1 || got[0] != s {
				t.Errorf("%s of %.40q: read %.40q, %v", format, s, got, err)
			}
			if i := bytes.IndexFunc(out.Bytes(), func(r rune) bool { return r != '\n' && r < ' ' || r >= 0x7f && r < 0xa0 }); i >= 0 {
				t.Errorf("%s of %.40q has a control character: %.40q", format, s, out.Bytes()[i:])
			}
		}
	}
}

func TestTablesShowControlCharactersAsEscapes(t *testing.T) {
	golden(t, table(t, names{"\x1b[31mred", "a\tb\nc", "caf\xe9", `C:\new`}), `
		NAME         NUMBER
		\x1b[31mred  0
		a\tb\nc      1
		caf\xe9      2
		C:\new       3
`)
	target := fake(t, kfake.SeedTopics(1, "a"))
	produce(t, target, NewProduceOptions("a"), "a\tb\x1b\xe9ü\n")
	o := NewConsumeOptions("a")
	o.Output = Table
	if got := consume(t, target, o); !strings.HasSuffix(got, "\t\ta\\tb\\x1b\\xe9ü\n") {
		t.Errorf("a record in a table: %q", got)
	}
}
