package docs

import (
	"flag"
	"fmt"
	"os"
	"strings"
	"testing"

	"github.com/streambus/streambus/admin/telemetry/catalog"
	"github.com/streambus/streambus/internal/health"
)

var update = flag.Bool("update", false, "regenerate the table of findings and alerts in health.md")

const findingsHeader = "| Finding and alert | Severity | Details |\n|---|---|---|\n"

// findingsTable has a row for each health check, and for each alert that belongs to no check. The last column keeps its text from the
// old table, because the manual adds thresholds and links. A new row starts with the text that the product prints.
func findingsTable(old string) string {
	texts := map[string]string{}
	for line := range strings.Lines(old) {
		cells := strings.SplitN(strings.Trim(line, "| \n"), " | ", 3)
		name, _, _ := strings.Cut(cells[0], "<br>")
		texts[name] = cells[len(cells)-1]
	}
	var table strings.Builder
	addRow := func(name, alert string, severity health.Severity, text string) {
		if texts[name] != "" {
			text = texts[name]
		}
		if alert != "" {
			name += "<br> Streambus" + alert // without the space, the site's search sees one word
		}
		fmt.Fprintf(&table, "| %s | %s | %s |\n", name, severity, text)
	}
	listed := map[string]bool{}
	for _, c := range health.ClusterChecks {
		addRow("`"+c.Name+"`", c.Alert, c.Severity, c.Summary+". "+c.NextStep)
		listed[c.Alert] = true
	}
	for _, a := range catalog.Alerts {
		if !listed[a.Name] {
			addRow("Streambus"+a.Name, "", a.Severity, a.Meaning)
		}
	}
	return strings.TrimSuffix(table.String(), "\n")
}

func TestOneTableHasEveryFindingAndAlert(t *testing.T) {
	before, rest, found := strings.Cut(read(t, "health.md"), findingsHeader)
	old, after, _ := strings.Cut(rest, "\n\n")
	table := findingsTable(old)
	switch {
	case !found:
		t.Fatalf("docs/health.md has no table with the header %q", findingsHeader)
	case *update:
		err := os.WriteFile("health.md", []byte(before+findingsHeader+table+"\n\n"+after), 0o644)
		if err != nil {
			t.Fatal(err)
		}
	case table != old:
		t.Error("the table in docs/health.md is stale: run go test ./docs -update, and link each new row to its procedure")
	}
}
