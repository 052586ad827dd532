package operations

import (
	"context"
	"errors"

	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/kmsg"
)

// DescribeConfigsOptions selects the resources to describe, and the level of detail.
type DescribeConfigsOptions struct {
	Kind    string   // one of ConfigKinds
	Names   []string // empty: all of the kind
	Default bool     // of kind broker: the values set for all brokers; excludes Names
	All     bool     // also properties that have their default
	Verbose bool     // with types, synonyms and documentation
}

// ConfigDescription is the configuration of one resource, sorted by key.
type ConfigDescription struct {
	Kind    string        `json:"kind"`
	Name    string        `json:"name"` // empty: the default of all brokers
	Configs []ConfigValue `json:"configs"`

	Verbose bool `json:"-"`
}

// ConfigValue is one property. The last four fields are set only with Verbose.
type ConfigValue struct {
	Name          string               `json:"name"`
	Value         *string              `json:"value"` // null: none, or a secret
	Source        string               `json:"source"`
	ReadOnly      bool                 `json:"readOnly,omitempty"`
	Sensitive     bool                 `json:"sensitive,omitempty"`
	Type          string               `json:"type,omitempty"`
	Default       *string              `json:"default,omitempty"`
	Synonyms      []ConfigValueSynonym `json:"synonyms,omitempty"`
	Documentation string               `json:"documentation,omitempty"`
}

// ConfigValueSynonym is a place that can set the value. The first one that does wins.
type ConfigValueSynonym struct {
	Name   string  `json:"name"`
	Value  *string `json:"value"`
	Source string  `json:"source"`
}

// ConfigDescriptions are in request order, or sorted by name.
type ConfigDescriptions []ConfigDescription

// DescribeConfigs returns configurations (DescribeConfigs, key 32). If some can't be described, it returns the others and an
// error that joins the reasons.
func DescribeConfigs(ctx context.Context, t Target, o DescribeConfigsOptions) (ConfigDescriptions, error) {
	resources, err := o.named()
	if err != nil {
		return nil, err
	}
	client, done, err := t.open(ctx, kgo.RetryTimeout(t.timeout()))
	if err != nil {
		return nil, err
	}
	defer done()
	ctx, cancel := context.WithTimeout(ctx, t.timeout())
	defer cancel()
	if len(resources) == 0 {
		kind, _ := parseConfigKind(o.Kind) // named has checked it
		if resources, err = listResources(ctx, kadm.NewClient(client), kind); err != nil {
			return nil, err
		}
	}
	found, err := fetchConfigs(ctx, t.requestor(client, resources...), resources, o.Verbose)
	list := ConfigDescriptions{}
	for _, r := range resources {
		if entries, ok := found[r]; ok {
			list = append(list, describeConfig(r, entries, o))
		}
	}
	return list, err
}

// named returns the resources that were requested by name.
func (o *DescribeConfigsOptions) named() ([]ConfigResource, error) {
	kind, err := parseConfigKind(o.Kind)
	if err != nil {
		return nil, err
	}
	if o.Default {
		if kind != "broker" || len(o.Names) > 0 {
			return nil, &UsageError{errors.New("--default applies only to brokers and cannot be combined with a name")}
		}
		return []ConfigResource{{Kind: kind}}, nil
	}
	var list []ConfigResource
	for _, name := range Distinct(o.Names) {
		r, err := ParseConfigResource(kind, name)
		if err != nil {
			return nil, err
		}
		list = append(list, r)
	}
	return list, nil
}

func describeConfig(r ConfigResource, entries []configEntry, o DescribeConfigsOptions) ConfigDescription {
	d := ConfigDescription{Kind: r.Kind, Name: r.Name, Configs: []ConfigValue{}, Verbose: o.Verbose}
	for i := range entries {
		e := &entries[i]
		if !o.All && e.Source == kmsg.ConfigSourceDefaultConfig {
			continue
		}
		c := ConfigValue{Name: e.Name, Value: e.Value, Source: e.Source.String(), ReadOnly: e.ReadOnly, Sensitive: e.IsSensitive}
		if o.Verbose {
			c.verbose(e)
		}
		d.Configs = append(d.Configs, c)
	}
	return d
}

func (c *ConfigValue) verbose(e *configEntry) {
	if e.ConfigType != kmsg.ConfigTypeUnknown {
		c.Type = e.ConfigType.String()
	}
	c.Default = defaultOf(e)
	for _, s := range e.ConfigSynonyms {
		c.Synonyms = append(c.Synonyms, ConfigValueSynonym{s.Name, s.Value, s.Source.String()})
	}
	if e.Documentation != nil {
		c.Documentation = *e.Documentation
	}
}
