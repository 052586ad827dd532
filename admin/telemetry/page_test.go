package telemetry

import (
	"flag"
	"os"
	"regexp"
	"strings"
	"testing"
	"time"

	"github.com/prometheus/client_golang/prometheus"

	"github.com/streambus/streambus/admin/telemetry/catalog"
	"github.com/streambus/streambus/internal/health"
	"github.com/streambus/streambus/internal/health/jobs"
	"github.com/streambus/streambus/migration/link/wire"
)

// described is a metric as the catalog or the registry has it.
type described struct{ kind, labels string }

var update = flag.Bool("update", false, "regenerate the tables of docs/metrics.md, and the chart's rules and dashboard")

// TestThePageDescribesEveryMetric compares the catalog with what a node serves, and docs/metrics.md with the catalog.
func TestThePageDescribesEveryMetric(t *testing.T) {
	node := busy(t)
	node.WatchLinks(func(emit func(string, wire.LinkLag, int64, int)) { emit("old", wire.LinkLag{}, 0, 0) })
	node.WatchHealth(func() *health.Report { return &health.Report{} })
	node.WatchJobs(func() []jobs.Status { return []jobs.Status{{Job: jobs.Backup}} })
	node.WatchLimits(func() map[string]float64 { return map[string]float64{"groups": 0.5} })
	node.WatchPrincipals(func(report func(string, int64, int64, time.Duration)) { report("User:app", 1, 1, time.Second) })
	node.WatchIdentityProviders(func() []health.IdentityProvider {
		return []health.IdentityProvider{{Kind: "ldap", Name: "ldaps://a", Reason: "tls"}}
	})
	served, listed := registered(t, node), map[string]bool{}
	for _, s := range catalog.Sections {
		for _, m := range s.Metrics {
			want, ok := served[m.Name]
			if got := (described{m.Kind, strings.Join(m.Labels, ", ")}); !ok {
				t.Errorf("the catalog has %s, which is not served", m.Name)
			} else if got != want {
				t.Errorf("%s: the catalog says %v, but it is %v", m.Name, got, want)
			}
			if listed[m.Name] || m.Meaning == "" {
				t.Errorf("%s: described twice, or not at all", m.Name)
			}
			listed[m.Name] = true
		}
	}
	for name, want := range served {
		if !listed[name] {
			t.Errorf("%s (%s) is served, but admin/telemetry/catalog does not describe it", name, want.kind)
		}
	}
	text, err := os.ReadFile("../../docs/metrics.md")
	if err != nil {
		t.Fatal(err)
	}
	page, err := catalog.Page(string(text))
	if err != nil {
		t.Fatal(err)
	}
	if *update {
		if err := os.WriteFile("../../docs/metrics.md", []byte(page), 0o644); err != nil {
			t.Fatal(err)
		}
	} else if page != string(text) {
		t.Error("docs/metrics.md is older than admin/telemetry/catalog: go test ./admin/telemetry -update")
	}
	for _, name := range regexp.MustCompile(`streambus_\w+`).FindAllString(page, -1) {
		base := strings.TrimSuffix(name, "_bucket")
		if _, ok := served[base]; !ok && name != "streambus_cluster_" {
			t.Errorf("docs/metrics.md mentions %s, which is not served", name)
		}
	}
}

func TestChartHasTheCurrentRulesAndDashboard(t *testing.T) {
	dashboard, err := catalog.Dashboard()
	if err != nil {
		t.Fatal(err)
	}
	for name, want := range map[string][]byte{"alerts.yaml": catalog.Rules(), "dashboard.json": dashboard} {
		path := "../../deploy/helm/streambus/files/" + name
		if *update {
			if err := os.WriteFile(path, want, 0o644); err != nil {
				t.Fatal(err)
			}
		} else if got, err := os.ReadFile(path); err != nil || string(got) != string(want) {
			t.Errorf("%s is older than admin/telemetry/catalog: go test ./admin/telemetry -update (%v)", path, err)
		}
	}
}

var descText = regexp.MustCompile(`fqName: "(streambus_\w+)".*variableLabels: \{([^}]*)\}`)

// registered are the names and labels of all metrics that m can serve, with the types of those that it serves now.
func registered(t *testing.T, m *Metrics) map[string]described {
	t.Helper()
	all := map[string]described{}
	descs := make(chan *prometheus.Desc)
	go func() { m.registry.Describe(descs); close(descs) }()
	for d := range descs {
		if match := descText.FindStringSubmatch(d.String()); match != nil {
			all[match[1]] = described{labels: strings.ReplaceAll(match[2], ",", ", ")}
		}
	}
	families, err := m.registry.Gather()
	if err != nil {
		t.Fatal(err)
	}
	for _, f := range families {
		if d, ok := all[f.GetName()]; ok {
			d.kind = strings.ToLower(f.GetType().String())
			all[f.GetName()] = d
		}
	}
	for _, s := range m.series {
		for _, f := range s.families() {
			all[f.name] = described{f.kind, strings.Join(f.labels, ", ")}
		}
	}
	all[summedTopics.name] = described{kind: summedTopics.kind}
	for name, d := range all {
		if d.kind == "" {
			t.Errorf("%s is never served here: let busy make it happen", name)
		}
	}
	return all
}
