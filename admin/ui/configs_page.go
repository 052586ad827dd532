package ui

import (
	"slices"
	"strings"

	"github.com/twmb/franz-go/pkg/kmsg"

	v1 "github.com/streambus/streambus/admin/api/streambus/v1"
)

// configKinds returns the kinds of resources whose configs the user may see. Topics have a page of their own, too.
func (v *visit) configKinds() []string {
	cluster := v.mayOnCluster(kmsg.ACLOperationDescribeConfigs)
	return slices.Concat(when(cluster, "broker", "broker-logger"), when(v.mayDescribeConfigs(kmsg.ACLResourceTypeTopic, ""), "topic"),
		when(v.mayDescribeConfigs(kmsg.ACLResourceTypeGroup, ""), "group"), when(cluster, "client-metrics"))
}

// matchesFilter reports whether a name contains the page's search text, in any case.
func (v *visit) matchesFilter(name string) bool {
	return strings.Contains(strings.ToLower(name), strings.ToLower(v.get("filter")))
}

// configsPage shows the configs of a resource, or those of two side by side.
func configsPage(v *visit) error {
	v.Title = "Configs"
	kind, name, other := v.get("kind"), v.get("name"), v.get("other")
	kinds := v.configKinds()
	if len(kinds) == 0 {
		kinds = []string{"broker"} // whose error names the missing permission
	}
	if kind == "" {
		kind = kinds[0]
	}
	choose := v.add("")
	choose.Form = &form{To: "/configs", Button: "Apply", Fields: []field{
		{Name: "kind", Label: "Resource type", Kind: "choice", Value: kind, Choices: kinds},
		{Name: "name", Label: "Name or broker ID", Value: name, Hint: "Cluster default"},
		{Name: "other", Label: "Compare with", Value: other, Hint: "Optional"},
		{Name: "filter", Label: "Search", Kind: "search", Live: true, Value: v.get("filter")},
	}}
	switch {
	case other != "":
		return v.compareConfigs(kind, name, other)
	case name == "" && kind != "broker":
		v.add("").addLine("empty", link{"Enter a resource name.", ""})
		return nil
	}
	if err := v.configs(kind, name); err != nil || name != "" {
		return err
	}
	return effectiveConfigs(v)
}

// effectiveConfigs lists the values of the first broker, because the cluster default has only the dynamic overrides.
func effectiveConfigs(v *visit) error {
	found, err := invokeWithTimeout[*v1.DescribeConfigsResponse](v, v1.ConfigServiceDescribeConfigsProcedure, &v1.DescribeConfigsRequest{Kind: "broker", All: true, Verbose: true})
	if err != nil {
		return err
	}
	v.errors(found.Errors)
	brokers := slices.DeleteFunc(found.Resources, func(r *v1.ConfigDescription) bool { return r.Name == "" })
	if len(brokers) == 0 {
		return nil
	}
	list := v.add("Effective values on node " + brokers[0].Name)
	for _, r := range brokers {
		list.Choices = append(list.Choices, choice{link: link{"Node " + r.Name, buildURL("/configs", "kind", "broker", "name", r.Name, "filter", v.get("filter"))}})
	}
	var set, defaults [][]cell
	for _, c := range brokers[0].Configs {
		row := []cell{{Text: c.Name, Detail: aboutConfig(c)}, configCell(c.Name, configValue(c)), orDash(sourceName(c.Source))}
		switch {
		case !v.matchesFilter(c.Name):
		case c.Source == defaultSource:
			defaults = append(defaults, row)
		default:
			set = append(set, row)
		}
	}
	list.Table = &table{Head: head("Name", "Value", "Source"), Empty: "No configs found."}
	list.Table.Rows = currentPage(v, list.Table, append(set, defaults...))
	return nil
}

// compareConfigs shows where two resources differ.
func (v *visit) compareConfigs(kind, name, other string) error {
	v.Command = command("config", "diff", kind, positional(name), positional(other))
	v.Curl = v.shell.curl("/v1/configs:diff", "kind", kind, "name", name, "otherName", other)
	diff, err := invoke[*v1.DiffConfigsResponse](v, v1.ConfigServiceDiffConfigsProcedure, &v1.DiffConfigsRequest{Kind: kind, Name: name, OtherName: other})
	if err != nil {
		return err
	}
	list := v.add("")
	list.Table = &table{Head: head("Name", diff.Left, diff.Right), Empty: "No differences."}
	side := func(name string, value *string, secret bool) cell {
		switch {
		case value != nil:
			return configCell(name, *value)
		case secret:
			return text("(sensitive)")
		}
		return text("–")
	}
	for _, d := range diff.Differences {
		if !v.matchesFilter(d.Name) {
			continue
		}
		list.Table.Rows = append(list.Table.Rows, []cell{text(d.Name), side(d.Name, d.Left, d.Sensitive), side(d.Name, d.Right, d.Sensitive)})
	}
	return nil
}
