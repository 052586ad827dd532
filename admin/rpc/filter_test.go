package rpc

import (
	"strings"
	"testing"

	"github.com/twmb/franz-go/pkg/kgo"
)

func TestFilters(t *testing.T) {
	r := &kgo.Record{Key: []byte("42"), Value: []byte(`{"state":"paid","total":120.5,"items":[{"id":"a"}]}`), Headers: []kgo.RecordHeader{{Key: "trace", Value: []byte("ab12")}}}
	for text, want := range map[string]bool{
		"": true, "paid": true, "Paid": false, "paid 42": true, "paid 43": false, "-paid": false, "-test": true, "key:4": true, "key:paid": false, "value:paid": true, "value:42": false,
		"header.trace:ab1": true, "header.trace:x": false, "header.other:ab": false, "ab12": true, "value.total>100": true, "value.total<100": false, "value.total>=120.5": true,
		"value.total=120.50": true, "value.state=paid": true, "value.state:ai": true, "value.items.0.id=a": true, "value.items.1.id=a": false, "value.nope=": false, "-value.nope:x": true,
		`"state":`: false, `"120.5,"`: true, "value.total<=9 paid": false, `key:"42" -value.state=open`: true,
	} {
		f, err := parseFilter(text)
		if err != nil {
			if text != "value.nope=" {
				t.Errorf("%q: %v", text, err)
			}
			continue
		}
		large := *r
		large.Value = append([]byte(strings.Repeat(" ", maxDecodedValue)), r.Value...)
		if got := f.matches(&large); got != want {
			t.Errorf("%q on a large value: %v, want %v", text, got, want)
		}
		if got := f.matches(r); got != want {
			t.Errorf("%q: %v, want %v", text, got, want)
		}
	}
	for _, bad := range []string{`"a`, "key:", "header.x", "value.", "value.=x", "-", strings.Repeat("x ", 40)} {
		if f, err := parseFilter(bad); err == nil {
			t.Errorf("%q is taken as %+v", bad, f)
		}
	}
	notJSON := &kgo.Record{Value: []byte("hello")}
	if f, _ := parseFilter("value.a=b"); f.matches(notJSON) {
		t.Error("text has a field")
	}
}

func TestMetricsAreRead(t *testing.T) {
	for line, want := range map[string]string{
		`a 1`: "a map[] 1", `a{} 2.5e3`: "a map[] 2500", `a_b{x="1",y="a\"b\\ {,}\n"} 3`: "a_b map[x:1 y:a\"b\\ {,}\n] 3", `a{x="1"} +Inf`: "a map[x:1] +Inf",
		`# HELP a b`: "", ``: "", `a`: "", `a{x=1} 2`: "", `a{x="1} 2`: "",
	} {
		got := ""
		if m := parseMetric(line); m != nil {
			got = strings.TrimSpace(strings.Join([]string{m.Name, sprint(m.Labels), sprint(m.Value)}, " "))
		}
		if got != want {
			t.Errorf("%s: %q, want %q", line, got, want)
		}
	}
}
