package ui

import (
	"fmt"
	"slices"
	"strconv"
	"strings"
	"time"

	v1 "github.com/streambus/streambus/admin/api/streambus/v1"
	"github.com/streambus/streambus/internal/text/timetext"
)

const defaultSource = "DEFAULT_CONFIG"

// configs shows all configs of one resource: first the overrides, then the defaults.
func (v *visit) configs(kind, name string) error {
	request := &v1.DescribeConfigsRequest{Kind: kind, Names: []string{name}, All: true, Verbose: true}
	words, path := []string{"config", "describe", kind, positional(name)}, "/v1/configs"+segment(kind)+segment(name)
	if name == "" {
		request.Names, request.Default = nil, true
		words, path = []string{"config", "describe", kind, "--default"}, "/v1/configs"+segment(kind)+"?default=true"
	}
	v.Command = command(append(words, "--all", "--verbose")...)
	if name == "" {
		v.Curl = v.shell.curl(path + "&all=true&verbose=true")
	} else {
		v.Curl = v.shell.curl(path, "all", "true", "verbose", "true")
	}
	found, err := invoke[*v1.DescribeConfigsResponse](v, v1.ConfigServiceDescribeConfigsProcedure, request)
	if err != nil {
		return err
	}
	v.errors(found.Errors)
	if v.mayConfigure(kind, name) {
		var keys []string
		for _, r := range found.Resources {
			for _, c := range r.Configs {
				keys = append(keys, when(!c.ReadOnly, c.Name)...)
			}
		}
		v.include(&part{Heading: "Edit config", Folded: true, Form: configForm(kind, name, "", "", keys...)})
	}
	for _, r := range found.Resources {
		set := v.add("Overrides")
		inherited := &table{Head: head("Name", "Value", "Default", "Source")}
		others := &part{Heading: "Defaults"}
		set.Table = &table{Head: head("Name", "Value", "Default", "Source"), Empty: "No overrides."}
		if name == "" {
			set.Heading = "Cluster-wide overrides"
		}
		others.Table = &table{Head: head("Name", "Value"), Empty: "None."}
		var asDefault [][]cell
		for _, c := range r.Configs {
			if !v.matchesFilter(c.Name) {
				continue
			}
			label := cell{Text: c.Name, Detail: aboutConfig(c)}
			if c.Source == defaultSource {
				asDefault = append(asDefault, []cell{label, configCell(c.Name, configValue(c))})
				continue
			}
			list := set.Table
			if kind == "topic" && c.Source != "DYNAMIC_TOPIC_CONFIG" {
				list = inherited
			}
			list.Rows = append(list.Rows, []cell{label, configCell(c.Name, configValue(c)), configCell(c.Name, c.GetDefault()), orDash(sourceName(c.Source))})
		}
		if len(inherited.Rows) > 0 {
			v.add("Inherited from the broker").Table = inherited
		}
		if others.Table.Rows = currentPage(v, others.Table, asDefault); len(asDefault) > 0 {
			v.include(others)
		}
	}
	return nil
}

// mayConfigure reports whether the user may alter configs. Broker and client configs are authorized on the cluster.
func (v *visit) mayConfigure(kind, name string) bool {
	const operation = "ALTER_CONFIGS"
	switch kind {
	case "topic":
		return protectedTopics[name] == "" && v.allowed(name).with(name, operation)
	case "group":
		return v.allowedWith(&v1.ListOperationsRequest{Groups: []string{name}}).withGroup(name, operation)
	}
	return v.allowed().withCluster(operation)
}

func configForm(kind, name, key, value string, keys ...string) *form {
	return namedForm("/configs", name, "Change…", []field{
		{Name: "kind", Kind: "hidden", Value: kind},
		{Name: "default", Kind: "hidden", Value: strconv.FormatBool(name == "")},
		{Name: "key", Label: "Name", Value: key, Choices: keys, Required: true}, {Name: "value", Label: "Value", Value: value},
		{Name: "unset", Label: "Reset to default", Kind: "check", Value: "true"},
	}...)
}

func configValue(c *v1.ConfigValue) string {
	switch {
	case c.Sensitive:
		return "(sensitive)"
	case c.Value == nil:
		return "–"
	}
	return *c.Value
}

func aboutConfig(c *v1.ConfigValue) string {
	lines := []string{c.GetDocumentation(), "Type: " + strings.ToLower(c.GetType())}
	if c.ReadOnly {
		lines = append(lines, "Read-only: a change requires a restart.")
	}
	return strings.TrimSpace(strings.Join(lines, "\n"))
}

// sourceName converts DYNAMIC_TOPIC_CONFIG to "dynamic topic config".
func sourceName(source string) string { return strings.ToLower(strings.ReplaceAll(source, "_", " ")) }

// resolveDuration converts a value such as 3d for a config in milliseconds. It returns any other unchanged.
func resolveDuration(key, value string) string {
	if d, err := timetext.ParseDuration(value); err == nil && d > 0 && d%time.Millisecond == 0 && strings.HasSuffix(key, ".ms") {
		return strconv.FormatInt(d.Milliseconds(), 10)
	}
	return value
}

// alterConfig plans to set or unset a config.
func alterConfig(v *visit) (*plan, error) {
	kind, name, key, value := v.get("kind"), v.exact("name"), v.get("key"), v.get("value")
	v.Title = fmt.Sprintf("Change %s of %s %s", key, kind, name)
	if name == "" && v.get("default") != "true" {
		return nil, invalid("the resource name is empty")
	}
	if name == "" {
		v.Title = "Change the cluster-wide " + key
	}
	if v.get("unset") != "" && value != "" {
		v.add("").Form = configForm(kind, name, key, value)
		return nil, invalid("either enter a value, or select Reset to default")
	}
	value = resolveDuration(key, value)
	request := &v1.AlterConfigsRequest{Kind: kind, Name: name}
	words := []string{"config", "set", kind, positional(name), positional(key + "=" + value)}
	if v.get("unset") != "" {
		request.Unset, words = []string{key}, []string{"config", "unset", kind, positional(name), positional(key)}
	} else {
		request.Set = map[string]string{key: value}
	}
	if name == "" {
		words = append(slices.Delete(words, 3, 4), "--default")
	}
	response, err := dryRun[*v1.AlterConfigsResponse](v, v1.ConfigServiceAlterConfigsProcedure, request)
	if err != nil {
		v.add("").Form = configForm(kind, name, key, value)
		return nil, err
	}
	depends := dependencies{}
	next := buildURL("/configs", "kind", kind, "name", name)
	if response.Kind == "topic" {
		if err := checkUnprotected(name); err != nil {
			return nil, err
		}
		_, depends, err = v.lookUpTopics(name)
		if err != nil {
			return nil, err
		}
		next = topicPage(name, "/configs")
	}
	preview := v.add("")
	if response.Warning != nil {
		preview.Banner = &banner{warn, "No effect", *response.Warning}
	}
	if key == "delivery.delay.ms" {
		preview.addLine("caution", link{"The delay also applies to existing records. A shorter one can release waiting records at once.", ""})
	}
	preview.Table = &table{Head: head("Name", "Current value", "New value")}
	for _, c := range response.Changes {
		depends.on("the current value", c.Before).on("whether records are removed", c.Consequence != nil)
		if c.Consequence != nil {
			preview.Banner = &banner{warn, "Affects existing records", *c.Consequence}
		}
		before, after := text("–"), text("(sensitive)")
		if c.Before != nil {
			before = configCell(c.Name, *c.Before)
		}
		if c.Value != nil {
			after = configCell(c.Name, *c.Value)
		} else if request.Set == nil {
			after = v.valueAfterReset(response.Kind, name, key)
		}
		preview.Table.Rows = append(preview.Table.Rows, []cell{text(c.Name), before, after})
	}
	path := "/v1/configs" + segment(kind)
	if name != "" {
		path += segment(name)
	}
	v.Command, v.Curl = command(words...), v.shell.curlJSON("PATCH", path, request, "kind", "name")
	return &plan{
		button: "Apply change", depends: depends, apply: v.calling(v1.ConfigServiceAlterConfigsProcedure, request), next: next, done: describeConfigChange(request, response),
	}, nil
}

// describeConfigChange takes the value from the response, which omits a sensitive one.
func describeConfigChange(request *v1.AlterConfigsRequest, response *v1.AlterConfigsResponse) string {
	resource := request.Kind + " " + exactName(request.Name)
	if request.Name == "" {
		resource = "the cluster"
	}
	var changes []string
	for _, c := range response.Changes {
		effect := "changed"
		if request.Set == nil {
			effect = "reset to its default"
		} else if c.Value != nil {
			effect = "set to " + shortened(*c.Value, shortValue)
		}
		changes = append(changes, c.Name+" of "+resource+" "+effect)
	}
	return strings.Join(changes, ", ")
}
