package rest

import (
	"maps"
	"slices"
	"strings"

	"github.com/streambus/streambus/admin/registry/internal/state"
)

type modeBody struct {
	Mode state.Mode `json:"mode"`
}

func getConfig(c *call, v state.View) (any, error) {
	return v.Config(c.subject, c.flag("defaultToGlobal"))
}

func updateConfig(c *call) (any, error) {
	var fields state.Fields
	if err := c.decode(&fields); err != nil {
		return nil, err
	}
	return c.commit(func(v state.View) (change, error) {
		records, err := v.UpdateConfig(c.subject, fields)
		return change{records, fields, c.subject, describeFields(fields)}, err
	})
}

// describeFields omits the contents of metadata and rules, which may be sensitive.
func describeFields(fields state.Fields) string {
	names := slices.Sorted(maps.Keys(fields))
	for i, name := range names {
		if value := string(fields[name]); !strings.ContainsAny(value, "{[") {
			names[i] += "=" + strings.Trim(value, `"`)
		}
	}
	return strings.Join(names, " ")
}

func deleteConfig(c *call) (any, error) {
	return c.commit(func(v state.View) (change, error) {
		config, records, err := v.DeleteConfig(c.subject)
		return change{records: records, body: config, subject: c.subject}, err
	})
}

func getMode(c *call, v state.View) (any, error) {
	mode, err := v.Mode(c.subject, c.flag("defaultToGlobal"))
	return modeBody{mode}, err
}

func setMode(c *call) (any, error) {
	var body modeBody
	if err := c.decode(&body); err != nil {
		return nil, err
	}
	body.Mode = state.Mode(strings.ToUpper(string(body.Mode)))
	return c.commit(func(v state.View) (change, error) {
		records, err := v.SetMode(c.subject, body.Mode, c.flag("force"))
		return change{records, body, c.subject, "mode=" + string(body.Mode)}, err
	})
}

func deleteMode(c *call) (any, error) {
	return c.commit(func(v state.View) (change, error) {
		mode, records, err := v.DeleteMode(c.subject)
		return change{records: records, body: modeBody{mode}, subject: c.subject}, err
	})
}

func listContexts(c *call, v state.View) (any, error) {
	prefix := string(state.ParseContext(c.query.Get("contextPrefix")))
	return page(c, slices.DeleteFunc(v.Contexts(), func(name state.Context) bool { return !strings.HasPrefix(string(name), prefix) })), nil
}

func deleteContext(c *call) (any, error) {
	return c.commit(func(v state.View) (change, error) {
		records, err := v.DeleteContext(c.context)
		return change{records: records, subject: c.subject}, err
	})
}
