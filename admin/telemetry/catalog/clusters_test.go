package catalog

import (
	"encoding/json"
	"fmt"
	"regexp"
	"strings"
	"testing"

	"github.com/streambus/streambus/internal/health"
)

var aggregation = regexp.MustCompile(`\b(?:sum|max|min|avg|count|topk|absent)\b( by \([^)]*\))?`)

func TestAlertsHaveASeverityAndKeepClustersApart(t *testing.T) {
	for _, a := range Alerts {
		if a.Severity != health.Critical && a.Severity != health.Warning {
			t.Errorf("%s has the severity %q", a.Name, a.Severity)
		}
		for _, m := range aggregation.FindAllStringSubmatch(a.Expr, -1) {
			if !strings.HasPrefix(m[1], " by ("+clusterLabels) {
				t.Errorf("%s: %q mixes clusters", a.Name, m[0])
			}
		}
	}
}

func TestDashboardShowsOneCluster(t *testing.T) {
	text, err := Dashboard()
	if err != nil {
		t.Fatal(err)
	}
	var board struct {
		Panels     []struct{ Targets []struct{ Expr string } }
		Templating struct{ List []struct{ Name string } }
	}
	if err := json.Unmarshal(text, &board); err != nil {
		t.Fatal(err)
	}
	for label := range strings.SplitSeq(clusterLabels, ", ") {
		if !strings.Contains(fmt.Sprint(board.Templating.List), "{"+label+"}") {
			t.Errorf("there is no variable %s", label)
		}
		for _, p := range board.Panels {
			for _, target := range p.Targets {
				if !strings.Contains(target.Expr, `"$`+label+`"`) {
					t.Errorf("%s ignores the variable %s", target.Expr, label)
				}
			}
		}
	}
}

// Cluster a loses its controller in minute 5, and its only node in minute 10. Cluster b stays healthy.
func TestAlertsFireForTheFailingClusterOnly(t *testing.T) {
	if testing.Short() {
		t.Skip("make test-all installs promtool")
	}
	var tests []object
	for _, label := range []string{"cluster", "namespace"} {
		series := func(name, cluster, values string) object {
			return object{"series": fmt.Sprintf(`%s{job="streambus",instance=%q,%s=%[2]q}`, name, cluster, label), "values": values}
		}
		firing := func(at string, alerts ...string) object {
			samples := []object{}
			for _, name := range alerts {
				samples = append(samples, object{"labels": fmt.Sprintf(`{alertname="Streambus%s",severity="critical",%s="a"}`, name, label), "value": 1})
			}
			expr := fmt.Sprintf(`sum by (alertname, severity, %s) (ALERTS{alertstate="firing",severity="critical"})`, label)
			return object{"expr": expr, "eval_time": at, "exp_samples": samples}
		}
		tests = append(tests, object{
			"interval": "1m",
			"input_series": []object{
				series("up", "a", "1x9 0x9"), series("up", "b", "1x19"),
				series("streambus_active_controller", "a", "1x4 0x4 stale"), series("streambus_active_controller", "b", "1x19"),
				series("streambus_under_min_isr_partitions", "a", "0x4 2x4 stale"), series("streambus_under_min_isr_partitions", "b", "0x19"),
				series("streambus_unclean_elections_total", "a", "0x4 1x4 stale"), series("streambus_unclean_elections_total", "b", "3x19"),
			},
			"promql_expr_test": []object{
				firing("4m"),
				firing("7m", "NoController", "PartitionsBelowMinISR", "UncleanElection"),
				firing("10m", "NoController", "UncleanElection"),
				firing("18m", "NoController", "UncleanElection"),
			},
		})
	}
	text, err := json.Marshal(object{"rule_files": []string{"rules.yml"}, "evaluation_interval": "1m", "tests": tests})
	if err != nil {
		t.Fatal(err)
	}
	promtool(t, text, "test", "rules", "tests.yml")
}

func TestGroupAlertNamesTheTopic(t *testing.T) {
	if testing.Short() {
		t.Skip("make test-all installs promtool")
	}
	var series, firing []object
	add := func(name, labels string, value int) {
		series = append(series, object{"series": fmt.Sprintf(`streambus_group_%s{job="streambus",%s}`, name, labels), "values": fmt.Sprint(value, "x9")})
	}
	for group, c := range map[string]struct {
		state, severity string
		seconds         int
		want            string
	}{
		"stuck":     {"stuck", "warning", 100, `,topic="orders"`},
		"new":       {"stuck", "warning", 0, `,topic=""`},
		"down":      {"no_members", "warning", 700, `,topic="orders"`},
		"abandoned": {"no_members", "none", 700, ""},
		"batch":     {"no_members", "none", 100, ""},
		"backfill":  {"catching_up", "none", 700, ""},
	} {
		add("lag_seconds", fmt.Sprintf(`group=%q,topic="orders"`, group), c.seconds)
		add("lag_seconds", fmt.Sprintf(`group=%q,topic="current"`, group), 3)
		if c.state != "" {
			add("diagnosis", fmt.Sprintf(`group=%q,state=%q,severity=%q`, group, c.state, c.severity), 1)
		}
		if c.want != "" {
			firing = append(firing, object{"labels": fmt.Sprintf("{group=%q%s}", group, strings.TrimSuffix(c.want, `,topic=""`)), "value": 1})
		}
	}
	check := object{"expr": `sum by (group, topic) (ALERTS{alertname="StreambusGroupBehind",alertstate="firing"})`, "eval_time": "7m", "exp_samples": firing}
	text, err := json.Marshal(object{
		"rule_files": []string{"rules.yml"}, "evaluation_interval": "1m",
		"tests": []object{{"interval": "1m", "input_series": series, "promql_expr_test": []object{check}}},
	})
	if err != nil {
		t.Fatal(err)
	}
	promtool(t, text, "test", "rules", "tests.yml")
}
