package ui

import (
	v1 "github.com/streambus/streambus/admin/api/streambus/v1"
)

// configKinds are the kinds of resources that the page offers. Topics have a page of their own, too.
var configKinds = []string{"broker", "broker-logger", "topic", "group", "client-metrics"}

// configsPage shows the configs of a resource, or those of two side by side.
func configsPage(v *visit) error {
	v.Title = "Configs"
	kind, name, other := v.get("kind"), v.get("name"), v.get("other")
	if kind == "" {
		kind = configKinds[0]
	}
	choose := v.add("")
	choose.Form = &form{To: "/configs", Button: "Apply", Fields: []field{
		{Name: "kind", Label: "Resource type", Kind: "choice", Value: kind, Choices: configKinds},
		{Name: "name", Label: "Name or broker ID", Value: name, Hint: "Cluster default"},
		{Name: "other", Label: "Compare with", Value: other, Hint: "Optional"},
		{Name: "filter", Label: "Search", Kind: "search", Live: true, Value: v.get("filter")},
	}}
	switch {
	case other != "":
		return v.compareConfigs(kind, name, other)
	case name == "" && kind != "broker":
		v.add("").say("empty", link{"Enter a resource name.", ""})
		return nil
	}
	return v.configs(kind, name)
}

// compareConfigs shows where two resources differ.
func (v *visit) compareConfigs(kind, name, other string) error {
	v.Command = command("config", "diff", kind, given(name), given(other))
	v.Curl = v.curl("/v1/configs:diff", "kind", kind, "name", name, "otherName", other)
	diff, err := ask[*v1.DiffConfigsResponse](v, v1.ConfigServiceDiffConfigsProcedure, &v1.DiffConfigsRequest{Kind: kind, Name: name, OtherName: other})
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
		list.Table.Rows = append(list.Table.Rows, []cell{text(d.Name), side(d.Name, d.Left, d.Sensitive), side(d.Name, d.Right, d.Sensitive)})
	}
	return nil
}
