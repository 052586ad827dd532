package cli

import (
	"strings"
	"testing"

	"github.com/streambus/streambus/internal/health"
)

func TestConsequencesAreNestedUnderTheirCause(t *testing.T) {
	var out strings.Builder
	writeFindings(&out, []health.Finding{
		{Check: "offline", Severity: health.Critical, Summary: "a", NextStep: "elect", CausedBy: "down"},
		{Check: "orphan", Severity: health.Warning, Summary: "b", NextStep: "look", CausedBy: "unlisted"},
		{Check: "down", Severity: health.Warning, Summary: "c", NextStep: "start"},
		{Check: "lagging", Severity: health.Warning, Summary: "d", NextStep: "wait", CausedBy: "down"},
	})
	const want = `
WARNING down: c (0)
  Next step: start
  Consequences:
    CRITICAL offline: a (0)
      Next step: elect
    WARNING lagging: d (0)

WARNING orphan: b (0)
  Next step: look
`
	if out.String() != want {
		t.Errorf("got %s\nwant %s", &out, want)
	}
}
