package helm

import (
	"encoding/json"
	"fmt"
	"regexp"
	"strings"
	"testing"
)

// alertRules returns the PrometheusRule's rules by name.
func alertRules(t *testing.T, values string) map[string]object {
	t.Helper()
	rules := map[string]object{}
	for _, rule := range get[[]any](t, render(t, values)["PrometheusRule/streambus"], "spec", "groups", 0, "rules") {
		rules[get[string](t, rule, "alert")] = rule.(object)
	}
	return rules
}

var metricSelector = regexp.MustCompile(`\b(?:up|streambus_\w+)\b(\{[^}]*\})?`)

func TestAlertsAreLimitedToTheRelease(t *testing.T) {
	for values, want := range map[string]string{
		"{prometheusRule: {enabled: true}, serviceMonitor: {enabled: true}}": `{namespace="prod", service=~"streambus-(nodes|controllers)"`,
		`prometheusRule: {enabled: true, selector: 'cluster=~"orders$"'}`:    `{cluster=~"orders$"`,
	} {
		for name, rule := range alertRules(t, values) {
			selectors := metricSelector.FindAllStringSubmatch(get[string](t, rule, "expr"), -1)
			if len(selectors) == 0 || get[string](t, rule, "labels", "severity") == "" || get[string](t, rule, "labels", "release") != "streambus" {
				t.Errorf("%s is %v", name, rule)
			}
			for _, m := range selectors {
				if !strings.HasPrefix(m[1], want) {
					t.Errorf("%s reads %s, want the matchers %s", name, m[0], want)
				}
			}
		}
	}
	if expr := get[string](t, alertRules(t, "prometheusRule: {enabled: true}")["StreambusNodeDown"], "expr"); expr != `up{job="streambus"} == 0` {
		t.Errorf("without the ServiceMonitor, the targets' labels are unknown, but the rule is %s", expr)
	}
}

func TestSelectorIsAddedOnlyToMetrics(t *testing.T) {
	rules := alertRules(t, `
prometheusRule:
  enabled: true
  selector: 'namespace="start-up"'
  overrides:
    StreambusGroupBehind: {expr: 'streambus_group_lag_seconds {group="catch-up"} >streambus_lag:limit*up*up'}
`)
	for name, want := range map[string]string{
		"StreambusNodeDown":    `up{namespace="start-up", job="streambus"} == 0`,
		"StreambusGroupBehind": `streambus_group_lag_seconds {namespace="start-up", group="catch-up"} >streambus_lag:limit*up{namespace="start-up"}*up{namespace="start-up"}`,
	} {
		if got := get[string](t, rules[name], "expr"); got != want {
			t.Errorf("got  %s\nwant %s", got, want)
		}
	}
}

func TestAlertsCanBeLabelledAndOverridden(t *testing.T) {
	rules := alertRules(t, `
prometheusRule:
  enabled: true
  selector: 'cluster="a"'
  alertLabels: {team: streaming}
  overrides:
    StreambusGroupBehind: {expr: 'streambus_group_lag_seconds>60', for: 30m, labels: {severity: info, team: billing}, annotations: {runbook_url: lag}}
    StreambusDiskFillsUp: {enabled: false}
`)
	behind := rules["StreambusGroupBehind"]
	got := fmt.Sprintln(behind["expr"], behind["for"], behind["labels"], len(get[object](t, behind, "annotations")))
	if want := `streambus_group_lag_seconds{cluster="a"}>60 30m map[release:streambus severity:info team:billing] 2` + "\n"; got != want {
		t.Errorf("got  %swant %s", got, want)
	}
	if got := fmt.Sprint(rules["StreambusNoController"]["labels"]); got != "map[release:streambus severity:critical team:streaming]" {
		t.Errorf("another alert has the labels %s", got)
	}
	if rules["StreambusDiskFillsUp"] != nil {
		t.Error("a disabled alert is there")
	}
	if _, err := tryRender(t, "prometheusRule: {enabled: true, overrides: {GroupBehind: {for: 1m}}}"); err == nil || !strings.Contains(err.Error(), "do not exist: GroupBehind") {
		t.Errorf("an unknown alert: %v", err)
	}
}

func TestServiceMonitorGivesDashboardsTheirLabels(t *testing.T) {
	const pod = "[__meta_kubernetes_pod_name]"
	for names, want := range map[string][]string{
		"": {"<nil> map[cluster:prod/streambus job:streambus team:a]"},
		"strimzi": {
			"<nil> map[cluster:prod/streambus job:streambus strimzi_io_cluster:streambus team:a]",
			"map[names:[strimzi]] map[cluster:prod/streambus container:kafka job:kafka kubernetes_pod_name:" + pod +
				" node_ip:[__meta_kubernetes_pod_host_ip] node_name:[__meta_kubernetes_pod_node_name] strimzi_io_cluster:streambus strimzi_io_name:streambus-kafka team:a]",
		},
		"confluent": {
			"<nil> map[cluster:prod/streambus job:streambus team:a]",
			"map[names:[confluent] role:[broker]] map[cluster:prod/streambus env:prod/streambus hostname:" + pod + " job:kafka-broker team:a]",
			"map[names:[confluent] role:[controller]] map[cluster:prod/streambus env:prod/streambus hostname:" + pod + " job:kafka-controller team:a]",
		},
	} {
		monitor := render(t, fmt.Sprintf(`serviceMonitor: {enabled: true, names: %q, relabelings: [{targetLabel: team, replacement: a}],
  metricRelabelings: [{action: drop, sourceLabels: [__name__], regex: go_.*}]}`, names))["ServiceMonitor/streambus"]
		var got []string
		for _, endpoint := range get[[]any](t, monitor, "spec", "endpoints") {
			labels := object{}
			for _, r := range get[[]any](t, endpoint, "relabelings") {
				value, ok := r.(object)["replacement"]
				if !ok {
					value = r.(object)["sourceLabels"]
				}
				labels[get[string](t, r, "targetLabel")] = value
			}
			got = append(got, fmt.Sprintf("%v %v", endpoint.(object)["params"], labels))
			if last := get[[]any](t, endpoint, "metricRelabelings"); get[string](t, last[len(last)-1], "action") != "drop" {
				t.Errorf("names=%s: the metric relabelings are %v", names, last)
			}
		}
		if got, want := strings.Join(got, "\n"), strings.Join(want, "\n"); got != want {
			t.Errorf("names=%s:\n%s\nwant\n%s", names, got, want)
		}
	}
}

func TestDashboardConfigMap(t *testing.T) {
	if render(t, "")["ConfigMap/streambus-dashboard"] != nil {
		t.Error("the dashboard is there by default")
	}
	c := render(t, "grafanaDashboard: {enabled: true, namespace: monitoring}")["ConfigMap/streambus-dashboard"]
	if get[string](t, c, "metadata", "labels", "grafana_dashboard") != "1" || get[string](t, c, "metadata", "namespace") != "monitoring" {
		t.Errorf("the metadata is %v", c["metadata"])
	}
	var board struct{ Panels []any }
	if err := json.Unmarshal([]byte(get[string](t, c, "data", "streambus.json")), &board); err != nil || len(board.Panels) == 0 {
		t.Errorf("%d panels, %v", len(board.Panels), err)
	}
}

func TestServiceMonitorOfSecuredClusterNeedsLogin(t *testing.T) {
	t.Parallel()
	const (
		anonymous   = "serviceMonitor: {enabled: true}\n"
		password    = "serviceMonitor: {enabled: true, basicAuth: {username: {name: prometheus, key: username}}}\n"
		certificate = "serviceMonitor: {enabled: true, tlsConfig: {cert: {secret: {name: prometheus, key: user.crt}}}}\n"
		sasl        = "sasl: {secretName: users}\n"
		tls         = "tls: {secretName: certs}\n"
		mutual      = "listeners: {apps: {port: 9096, authentication: mtls}}\n"
		dedicated   = "controllers: {dedicated: true}\nbrokers: {replicas: 3}\n"
	)
	for values, want := range map[string]string{
		anonymous + tls:             "",
		anonymous + dedicated:       "",
		anonymous + tls + sasl:      "serviceMonitor.basicAuth",
		anonymous + tls + mutual:    "serviceMonitor.basicAuth",
		anonymous + tls + dedicated: "serviceMonitor.basicAuth",
		anonymous + sasl + "config: {admin.metrics.authentication: none}":    "",
		anonymous + tls + "config: {admin.metrics.authentication: required}": "serviceMonitor.basicAuth",
		password + sasl:       "needs HTTPS",
		password + tls + sasl: "",
		password + tls + sasl + "admin: {passwordLogin: false}": "admin.passwordLogin",
		certificate + tls + mutual:                              "",
	} {
		if _, err := tryRender(t, values); (err == nil) != (want == "") || !strings.Contains(fmt.Sprint(err), want) {
			t.Errorf("%s: got %v, want %q", values, err, want)
		}
	}
}
