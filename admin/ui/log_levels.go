package ui

import (
	"cmp"
	"context"
	"slices"
	"strings"

	v1 "github.com/streambus/streambus/admin/api/streambus/v1"
)

const (
	nodeLoggers = "broker-logger" // the kind of resource that has a node's log levels as its configs
	everyNode   = "all"
)

// logLevels shows each node's log levels, and a form to change them.
func logLevels(v *visit) error {
	may := v.diagnostics("Log levels")
	v.Command, v.Curl = command("config", "describe", nodeLoggers, "--all"), v.shell.curl("/v1/configs/"+nodeLoggers, "all", "true")
	found, err := v.loggers()
	if err != nil {
		return err
	}
	v.errors(found.Errors)
	list := v.add("")
	list.Table = &table{Head: head("Node#", "Logger", "Level"), Empty: "No node responded."}
	nodes := []string{everyNode}
	for _, r := range found.Resources {
		nodes = append(nodes, r.Name)
		for _, c := range r.Configs {
			list.Table.Rows = append(list.Table.Rows, []cell{{Text: r.Name, Class: "number"}, text(c.Name), text(configValue(c))})
		}
	}
	missing := v.InactiveNodes()
	report, _ := getHealth(v) // it notices a crash before the broker is fenced, but needs another permission
	for _, n := range report.GetNodes() {
		if n.Broker {
			missing = append(missing, n.Id)
		}
	}
	slices.Sort(missing)
	for _, id := range slices.Compact(missing) {
		if !slices.Contains(nodes, node(id).Text) {
			list.Table.addRow(node(id), orDash(""), stateBadge("unreachable"))
		}
	}
	if !may.withCluster("ALTER_CONFIGS") || len(found.Resources) == 0 {
		return nil
	}
	v.include(v.logLevelEditor(nodes))
	return nil
}

func (v *visit) logLevelEditor(nodes []string) *part {
	editor := &part{Heading: "Set log level"}
	editor.addLine("faint", link{"The change applies immediately, to the nodes that are running. After a restart, the node uses log.level again.", ""})
	editor.Form = v.withTicket(&form{To: "/diagnostics/log", Post: true, Button: "Set", Fields: []field{
		{Name: "node", Label: "Node", Kind: "choice", Choices: nodes},
		{Name: "level", Label: "Level", Kind: "choice", Value: cmp.Or(v.get("level"), "INFO"), Choices: []string{"ERROR", "WARN", "INFO", "DEBUG"}},
	}}, nil)
	return editor
}

func (v *visit) loggers() (*v1.DescribeConfigsResponse, error) {
	return invoke[*v1.DescribeConfigsResponse](v, v1.ConfigServiceDescribeConfigsProcedure, &v1.DescribeConfigsRequest{Kind: nodeLoggers, All: true})
}

// setLogLevel plans to set the level of one node, or that of all.
func setLogLevel(v *visit) (*plan, error) {
	v.Title = "Log levels"
	nodes := []string{v.get("node")}
	editor := v.logLevelEditor(nodes)
	if nodes[0] == everyNode {
		found, err := v.loggers()
		if err != nil {
			return nil, err
		}
		nodes = nil
		for _, r := range found.Resources {
			nodes = append(nodes, r.Name)
		}
	}
	p := &plan{editor: editor, next: "/diagnostics/log", done: "Log level of node " + strings.Join(nodes, ", ") + " set to " + v.get("level")}
	p.apply = func(ctx context.Context) error {
		for _, node := range nodes {
			request := &v1.AlterConfigsRequest{Kind: nodeLoggers, Name: node, Set: map[string]string{"root": v.get("level")}}
			if err := v.calling(v1.ConfigServiceAlterConfigsProcedure, request)(ctx); err != nil {
				v.fail(err)
			}
		}
		if len(v.Errors) > 0 {
			p.editor = nil
			return logLevels(v)
		}
		return nil
	}
	return p, nil
}
