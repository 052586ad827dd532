package production

import (
	"flag"
	"fmt"
	"os"
	"regexp"
	"strings"
	"testing"
)

var update = flag.Bool("update", false, "rewrite the checklist in docs/production.md")

func readFile(t *testing.T, path string) string {
	t.Helper()
	text, err := os.ReadFile(path)
	if err != nil {
		t.Fatal(err)
	}
	return string(text)
}

func TestChecklistPageIsCurrent(t *testing.T) {
	const path = "../../../docs/production.md"
	const marker = "<!-- The rest is generated from internal/health/production/checks.go: go test ./internal/health/production -update -->\n"
	page := readFile(t, path)
	want, _, _ := strings.Cut(page, marker)
	want += marker + "\n| Check | Requirement |\n|---|---|\n"
	for _, c := range checks {
		want += fmt.Sprintf("| [%s](%s)<br> `%s` | %s |\n", c.Title, c.Manual, c.Name, c.Requirement)
	}
	if *update {
		if err := os.WriteFile(path, []byte(want), 0o644); err != nil {
			t.Fatal(err)
		}
	} else if page != want {
		t.Error("docs/production.md is stale: run go test ./internal/health/production -update")
	}
}

func TestPreviewFeaturesMatchMaturityPage(t *testing.T) {
	var features []string
	row := regexp.MustCompile(`(?m)^\| \[?([^|\]]+)[^|]* \| Preview \|`)
	for _, m := range row.FindAllStringSubmatch(readFile(t, "../../../docs/maturity.md"), -1) {
		features = append(features, m[1])
	}
	_, checked, _ := strings.Cut(NewReport().Result(Preview).Requirement, ": ")
	if listed := strings.Join(features, ", ") + "."; !strings.EqualFold(checked, listed) {
		t.Errorf("docs/maturity.md has the preview features %q, but the check detects %q", listed, checked)
	}
}

func TestIgnoreAcceptsOnlyFindings(t *testing.T) {
	for _, skipped := range []bool{false, true} {
		r := NewReport()
		for range maxFindings + 2 {
			r.Fail(Racks, "no rack")
		}
		if skipped {
			r.Skip("node 2 is down", Racks)
		}
		if r.Finish([]string{TLS}); r.Ready || r.Result(Racks).Status != Failed || r.Result(Racks).Unlisted != 2 {
			t.Errorf("with another check ignored: %+v", r.Result(Racks))
		}
		if r.Finish([]string{Racks}); r.Ready == skipped {
			t.Errorf("skipped = %v: %s", skipped, r.Summary)
		}
	}
}

func TestCheckThatOlderBrokerLacksDoesNotPass(t *testing.T) {
	r := NewReport()
	r.Checks = r.Checks[1:]
	r.SkipMissing("older release")
	if r.Finish(nil); r.Ready || !strings.HasPrefix(r.Summary, "1 not checked, ") {
		t.Error(r.Summary)
	}
}
