package catalog

import (
	"encoding/json"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"strings"
	"testing"
)

var metricName = regexp.MustCompile(`\b(?:streambus|kafka)_\w+`)

// checkNames fails for metrics in an expression that the catalog does not have.
func checkNames(t *testing.T, where, expr string) {
	t.Helper()
	for _, name := range metricName.FindAllString(expr, -1) {
		if _, ok := Find(strings.TrimSuffix(name, "_bucket")); !ok {
			t.Errorf("%s reads %s, which does not exist", where, name)
		}
	}
}

func TestAlertsAreRulesThatPrometheusTakes(t *testing.T) {
	seen := map[string]bool{}
	for _, a := range Alerts {
		checkNames(t, a.Name, a.Expr)
		if seen[a.Name] || a.Meaning == "" {
			t.Errorf("alert %s is there twice, or says nothing", a.Name)
		}
		seen[a.Name] = true
	}
	if testing.Short() {
		t.Skip("make test-all installs promtool")
	}
	promtool(t, nil, "check", "rules", "rules.yml")
}

// promtool runs in a directory that has rules.yml, and tests.yml with the given text.
func promtool(t *testing.T, tests []byte, args ...string) {
	t.Helper()
	program, err := exec.LookPath("promtool")
	if err != nil && os.Getenv("CI") == "true" {
		t.Fatal("promtool is missing: compat-tests/setup.sh installs it")
	}
	if err != nil {
		t.Skip("promtool is not installed (Debian: prometheus)")
	}
	cmd := exec.Command(program, args...)
	cmd.Dir = t.TempDir()
	for name, text := range map[string][]byte{"rules.yml": Rules(), "tests.yml": tests} {
		if err := os.WriteFile(filepath.Join(cmd.Dir, name), text, 0o600); err != nil {
			t.Fatal(err)
		}
	}
	if out, err := cmd.CombinedOutput(); err != nil {
		t.Errorf("%v\n%s", err, out)
	}
}

func TestTheDashboardHasAPanelForEachMetricThatIsShown(t *testing.T) {
	text, err := Dashboard()
	if err != nil {
		t.Fatal(err)
	}
	var board struct {
		Panels []struct {
			ID      int
			Type    string
			Title   string
			GridPos struct{ X, Y, W, H int }
			Targets []struct{ Expr string }
		}
	}
	if err := json.Unmarshal(text, &board); err != nil {
		t.Fatal(err)
	}
	taken, shown := map[[2]int]string{}, 0
	for i, p := range board.Panels {
		if p.ID != i+1 {
			t.Errorf("panel %d has the id %d", i+1, p.ID)
		}
		for x := p.GridPos.X; x < p.GridPos.X+p.GridPos.W; x++ {
			for y := p.GridPos.Y; y < p.GridPos.Y+p.GridPos.H; y++ {
				if other := taken[[2]int{x, y}]; other != "" {
					t.Fatalf("%s lies on %s", p.Title, other)
				}
				taken[[2]int{x, y}] = p.Title
			}
		}
		for _, target := range p.Targets {
			shown++
			checkNames(t, p.Title, target.Expr)
		}
	}
	for _, s := range Sections {
		for _, m := range s.Metrics {
			if m.Shown {
				shown--
			}
		}
	}
	if shown != 0 || len(taken) == 0 {
		t.Errorf("%d panels too many", shown)
	}
}
