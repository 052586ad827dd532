package docfigure

import (
	"os"
	"path/filepath"
	"testing"
)

// recorder notes a failure instead of failing its test.
type recorder struct {
	testing.TB
	failed bool
}

func (r *recorder) Errorf(string, ...any) { r.failed = true }

func TestExpect(t *testing.T) {
	const stale, current = "12<!-- figure: a -->% of 12<!-- figure: b -->", "7<!-- figure: a -->% of 12<!-- figure: b -->"
	defer func(before bool) { *update = before }(*update)
	for _, c := range []struct {
		name, text, want string
		update, fails    bool
	}{
		{name: "current", text: current, want: current},
		{name: "stale", text: stale, want: stale, fails: true},
		{name: "updated", text: stale, want: current, update: true},
		{name: "unmarked", text: "7%", want: "7%", update: true, fails: true},
	} {
		page := filepath.Join(t.TempDir(), "page.md")
		if err := os.WriteFile(page, []byte(c.text), 0o644); err != nil {
			t.Fatal(err)
		}
		*update = c.update
		r := &recorder{TB: t}
		Expect(r, page, "a", 7)
		if got, err := os.ReadFile(page); err != nil || string(got) != c.want || r.failed != c.fails {
			t.Errorf("%s: the page has %q (%v), and failure is %v", c.name, got, err, r.failed)
		}
	}
}
