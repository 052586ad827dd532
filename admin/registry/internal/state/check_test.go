package state

import (
	"runtime/debug"
	"strings"
	"testing"
)

func TestBackgroundCheckSkipsSchemasBeyondTheMemoryLimit(t *testing.T) {
	defer debug.SetMemoryLimit(debug.SetMemoryLimit(-1))
	for limit, want := range map[int64]bool{256 << 20: false, 1 << 30: true} {
		debug.SetMemoryLimit(limit)
		s := &Schema{Content: Content{Text: `"int"` + strings.Repeat(" ", 5<<20)}}
		if err := new(index).check(t.Context(), s); err != nil {
			t.Fatal(err)
		}
		reason := s.verdict.Load().reason
		if parsed := s.summary.Load() != nil; parsed != want || (reason == "") != want {
			t.Errorf("with %d bytes: parsed %v, reason %q", limit, parsed, reason)
		}
	}
}
