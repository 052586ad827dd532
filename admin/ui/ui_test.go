package ui

import (
	"encoding/json"
	"os/exec"
	"slices"
	"strings"
	"testing"
	"time"

	v1 "github.com/streambus/streambus/admin/api/streambus/v1"
	"github.com/streambus/streambus/admin/schemas"
)

// A command copied from a page's footer must have the intended effect for any group name.
func TestCommandsQuoteNames(t *testing.T) {
	for _, name := range []string{"billing", "it's", "$(touch x)", "a\nb", "`id`", "", "--all-groups", "*"} {
		line := command("group", "reset-offsets", positional(name), "--all-topics")
		printed, err := exec.Command("sh", "-c", strings.Replace(line, "streambus", `printf '%s|'`, 1)).Output()
		if err != nil {
			t.Fatal(err)
		}
		want := "group|reset-offsets|" + name + "|--all-topics|"
		if strings.HasPrefix(name, "-") {
			want = "group|reset-offsets|--all-topics|--|" + name + "|"
		}
		if string(printed) != want {
			t.Errorf("%s gives %q, want %q", line, printed, want)
		}
	}
}

func TestBytesAreReadable(t *testing.T) {
	for _, c := range []struct {
		bytes []byte
		want  string
	}{
		{nil, "null"}, {[]byte{}, ""}, {[]byte("größer\n"), "größer\n"}, {[]byte{0, 1, 0xff}, "0x0001ff"}, {[]byte("\x1b[31m"), "0x1b5b33316d"},
		{truncateUTF8([]byte("aö"), 2), "a"}, {truncateUTF8([]byte("aö"), 3), "aö"}, {truncateUTF8([]byte{0x80, 0x81, 0x82, 0x83, 0x84, 0x85}, 5), "0x80"},
	} {
		if got := readable(c.bytes); got != c.want {
			t.Errorf("%x: %q, want %q", c.bytes, got, c.want)
		}
	}
}

func TestConfigUnits(t *testing.T) {
	for config, want := range map[string]string{
		"retention.ms=86400000": "1 day", "segment.ms=5400000": "1.5 hours", "log.retention.hours=168": "7 days", "segment.bytes=1073741824": "1 GiB",
		"retention.bytes=-1": "unlimited", "flush.ms=9223372036854775807": "unlimited", "retention.ms=31536000000000": "1000 years",
		"producer_byte_rate=1536": "1.5 KiB/s", "local.retention.ms=-2": "", "num.partitions=5000": "", "retention.ms=x": "",
	} {
		name, value, _ := strings.Cut(config, "=")
		if got := configUnit(name, value); got != want {
			t.Errorf("%s: got %q, want %q", config, got, want)
		}
	}
}

func TestUnknownValuesAreNotShownAsZero(t *testing.T) {
	noQuorum := &clusterView{health: &v1.GetHealthResponse{Controller: -1}, gaps: []*v1.Error{{}}}
	for _, s := range noQuorum.totals()[1:] {
		if s.Value.Text != "–" {
			t.Errorf("%s is %q", s.Label, s.Value.Text)
		}
	}
	lag := ptr(int64(98))
	if got := totalLag(&v1.GroupDescription{TotalLag: lag, Partitions: []*v1.GroupPartition{{Lag: lag}, {}}}).Text; got != "≥ 98" {
		t.Errorf("a partial lag is %q", got)
	}
	if got := backupStatus(&v1.NodeHealth{State: "unreachable"})[0].Text; got != "Unreachable" {
		t.Errorf("the backup of an unreachable node is %q", got)
	}
}

// A name without a space must fit into its column, but words such as classic stay whole.
func TestOnlyLongWordsAreBroken(t *testing.T) {
	for word, want := range map[string]string{"classic": "", "AlterPartitionReassignments": "", "a few short words in a sentence": "", strings.Repeat("x", 249): "long"} {
		if got := text(word).Classes(); got != want {
			t.Errorf("%s has the class %q, want %q", word, got, want)
		}
	}
	if got := number(1).Classes(); got != "number" {
		t.Errorf("a number has the class %q", got)
	}
}

func TestValueFormatsAreDetected(t *testing.T) {
	for _, c := range []struct{ bytes, name, line string }{
		{`{"b":1,"a":[true,null,"x"]}`, "JSON", `{b: 1, a: [true, null, "x"]}`},
		{"[1", "Text", ""},
		{"\x82\xa2id\xcd\x01\x00\xa1t\xd6\xff\x00\x00\x00\x00", "MsgPack", `{id: 256, t: "1970-01-01T00:00:00Z"}`},
		{"\x93\xd0\xff\xcb\x3f\xf8\x00\x00\x00\x00\x00\x00\xc4\x01\x00", "MsgPack", `[-1, 1.5, 0x00]`},
		{"\x82\xa2id", "Hex", ""},
		{"\x08\x96\x01\x12\x07testing\x1a\x04\x08\x01\x10\x02", "Protobuf", `{1: 150, 2: "testing", 3: {1: 1, 2: 2}}`},
		{"\x00\x00\x00\x00\x2a\x00\x08\x05", "Protobuf, schema 42", `{1: 5}`},
		{"\x00\x00\x00\x00\x07{\"a\":1}", "JSON, schema 7", `{a: 1}`},
		{"\x00\x01\x02", "Hex", ""},
		{strings.Repeat("[", 10_000) + strings.Repeat("]", 10_000), "JSON", strings.Repeat("[", maxDepth+1) + strings.Repeat("]", maxDepth+1)},
	} {
		first := viewsOf([]byte(c.bytes), nil, maxTextBytes)[0]
		line := ""
		if first.Tree != nil {
			line = first.Tree.Line(1000)
		}
		if first.Name != c.name || line != c.line {
			t.Errorf("%.40q: %s %s, want %s %s", c.bytes, first.Name, line, c.name, c.line)
		}
	}
}

func TestValuesOfSchemasBecomeTrees(t *testing.T) {
	value := schemas.Object{{Name: "b", Value: []any{nil, true, int64(1), json.Number("1.50"), []byte{1}}}, {Name: "a", Value: time.Unix(0, 0).UTC()}}
	if got, want := treeOfValue("", value, 0, &nodeBudget{}).Line(1000), `{b: [null, true, 1, 1.50, 0x01], a: "1970-01-01T00:00:00Z"}`; got != want {
		t.Errorf("got %s, want %s", got, want)
	}
	if n := treeOfValue("", make([]any, 2*maxNodes), 0, &nodeBudget{}); len(n.Kids) != maxNodes-1 || !n.More {
		t.Errorf("%d pieces, more: %v", len(n.Kids), n.More)
	}
}

func TestDiagnosisShowsLowerBound(t *testing.T) {
	const summary = "≥ 28 unread records"
	if got := diagnosisPart(&v1.GroupDescription{Diagnosis: &v1.GroupDiagnosis{Summary: new(summary)}}, false).Banner.Text; got != summary {
		t.Errorf("got %q", got)
	}
}

func TestDiagnosisNamesNoMemberOfShareGroup(t *testing.T) {
	for kind, named := range map[string]bool{"consumer": true, "share": false} {
		d := &v1.GroupDiagnosis{Partitions: []*v1.UnreadPosition{{Topic: "jobs", ClientId: new("idle"), Host: new("host")}}}
		table := diagnosisPart(&v1.GroupDescription{Type: kind, Diagnosis: d}, false).Table
		if row := table.Rows[0]; len(row) != len(table.Head) || slices.ContainsFunc(row, func(c cell) bool { return c.Text == "idle" }) != named {
			t.Errorf("%s: %+v", kind, table)
		}
	}
}

func TestEmptyBlockedKeyIsVisible(t *testing.T) {
	if got := keyQueuesPart(&v1.KeyOrder{Queues: []*v1.KeyQueue{{Key: new("")}}}).Table.Rows[0][0].Text; got != `""` {
		t.Errorf("got %q", got)
	}
}
