package catalog

import (
	"encoding/json"
	"fmt"
	"slices"
	"strings"
)

// object is a JSON object. Grafana's model has hundreds of fields, of which a dashboard needs few.
type object = map[string]any

// Panels stand side by side, three in a row of Grafana's 24 columns.
const (
	panelWidth  = 8
	panelHeight = 7
)

// Dashboard returns the metrics that are Shown as a dashboard for Grafana, with a row for each section. It has variables for the data source
// and for each of clusterLabels.
func Dashboard() ([]byte, error) {
	panels, y := []object{}, 0
	for _, s := range Sections {
		shown := slices.DeleteFunc(slices.Clone(s.Metrics), func(m Metric) bool { return !m.Shown })
		if len(shown) == 0 {
			continue
		}
		panels = append(panels, object{"id": len(panels) + 1, "type": "row", "title": s.Title, "gridPos": object{"x": 0, "y": y, "w": 24, "h": 1}})
		y++
		for i, m := range shown {
			p := m.panel()
			p["id"], p["gridPos"] = len(panels)+1, object{"x": i % 3 * panelWidth, "y": y + i/3*panelHeight, "w": panelWidth, "h": panelHeight}
			panels = append(panels, p)
		}
		y += (len(shown) + 2) / 3 * panelHeight
	}
	text, err := json.MarshalIndent(object{
		"title": "StreamBus", "uid": "streambus", "tags": []string{"streambus"}, "schemaVersion": 39, "editable": true, "refresh": "10s",
		"time": object{"from": "now-1h", "to": "now"}, "panels": panels,
		"templating": object{"list": []object{
			{"name": "datasource", "type": "datasource", "query": "prometheus", "label": "Data source"},
			labelVariable("job", "Job", ""),
			labelVariable("cluster", "Cluster", `job="$job"`),
			withAll(labelVariable("namespace", "Namespace", `job="$job", cluster="$cluster"`)),
		}},
	}, "", "  ")
	return append(text, '\n'), err
}

// selectedCluster matches the series of the cluster that the variables select. A variable without values is empty, which matches series
// without that label.
const selectedCluster = `{job="$job", cluster="$cluster", namespace=~"$namespace"}`

// labelVariable is a variable with the values of a target label, among the nodes that match the earlier variables.
func labelVariable(label, title, matchers string) object {
	return object{
		"name": label, "type": "query", "label": title, "datasource": dataSource, "refresh": 1, "sort": 1,
		"query": object{"query": fmt.Sprintf("label_values(streambus_active_controller{%s}, %s)", matchers, label), "refId": label},
	}
}

// withAll gives a variable the choice All, and selects it.
func withAll(variable object) object {
	variable["includeAll"] = true
	variable["allValue"] = ".*"
	variable["current"] = object{"text": "All", "value": "$__all"}
	return variable
}

var dataSource = object{"type": "prometheus", "uid": "${datasource}"}

func (m *Metric) panel() object {
	title, _, _ := strings.Cut(plain(m.Meaning), ". ")
	title, _, _ = strings.Cut(title, ": ")
	legend := make([]string, len(m.Labels))
	for i, l := range m.Labels {
		legend[i] = "{{" + l + "}}"
	}
	return object{
		"type": "timeseries", "title": title, "description": plain(m.Meaning), "datasource": dataSource,
		"fieldConfig": object{"defaults": object{"unit": m.unit(), "min": 0}, "overrides": []object{}},
		"targets":     []object{{"refId": "A", "datasource": dataSource, "expr": m.expression(), "legendFormat": strings.Join(legend, " ")}},
	}
}

// expression returns a panel's PromQL query over all nodes: a rate, a sum, the 99th percentile or the maximum. For topics and groups, it
// selects the top ten.
func (m *Metric) expression() string {
	selector := m.Name + selectedCluster
	by := strings.Join(m.Labels, ", ")
	expr := ""
	switch {
	case m.Kind == histogram:
		by := strings.Join(append([]string{"le"}, m.Labels...), ", ")
		expr = fmt.Sprintf(`histogram_quantile(0.99, sum by (%s) (rate(%s_bucket%s[$__rate_interval])))`, by, m.Name, selectedCluster)
	case m.Kind == counter:
		expr = fmt.Sprintf("sum by (%s) (rate(%s[$__rate_interval]))", by, selector)
	case strings.HasSuffix(m.Name, "_seconds"):
		expr = fmt.Sprintf("max by (%s) (%s)", by, selector)
	default:
		expr = fmt.Sprintf("sum by (%s) (%s)", by, selector)
	}
	if slices.Contains(m.Labels, "topic") || slices.Contains(m.Labels, "group") {
		expr = "topk(10, " + expr + ")"
	}
	return expr
}

// unit is Grafana's name for the unit of expression.
func (m *Metric) unit() string {
	switch {
	case strings.HasSuffix(m.Name, "_seconds"):
		return "s"
	case strings.Contains(m.Name, "_bytes") && m.Kind == counter:
		return "Bps"
	case strings.Contains(m.Name, "_bytes"):
		return "bytes"
	case m.Kind == counter:
		return "cps"
	}
	return "short"
}
