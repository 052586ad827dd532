package operations

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"

	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/streambus/streambus/internal/config"
)

// ConfigOp is what a change does to a property.
type ConfigOp string

// Append and subtract are for lists. Appending a value that the list has, or removing one that it lacks, changes nothing.
const (
	ConfigSet      ConfigOp = "set"
	ConfigUnset    ConfigOp = "unset"
	ConfigAppend   ConfigOp = "append"
	ConfigSubtract ConfigOp = "subtract"
)

var configOps = map[ConfigOp]kmsg.IncrementalAlterConfigOp{
	ConfigSet: kmsg.IncrementalAlterConfigOpSet, ConfigUnset: kmsg.IncrementalAlterConfigOpDelete,
	ConfigAppend: kmsg.IncrementalAlterConfigOpAppend, ConfigSubtract: kmsg.IncrementalAlterConfigOpSubtract,
}

// ConfigChange is a change of one property.
type ConfigChange struct {
	Name   string   `json:"name"`
	Op     ConfigOp `json:"op"`
	Value  *string  `json:"value,omitempty"` // nil for unset, and for a sensitive value in a result
	Before *string  `json:"before"`          // null: unknown, or a secret
	// Consequence is set by a dry run, if the changes would remove records.
	Consequence string `json:"consequence,omitempty"`
}

// ParseConfigChanges reads key=value pairs, or keys for ConfigUnset. The error is a UsageError.
func ParseConfigChanges(op ConfigOp, args []string) ([]ConfigChange, error) {
	var list []ConfigChange
	seen := map[string]bool{}
	for _, arg := range args {
		c := ConfigChange{Name: arg, Op: op}
		if op != ConfigUnset {
			pairs, err := ParsePairs("config", []string{arg})
			if err != nil {
				return nil, err
			}
			c.Name, c.Value = pairs[0][0], &pairs[0][1]
		} else if arg == "" || strings.Contains(arg, "=") {
			return nil, Usagef("%q is not a property name", arg)
		}
		if seen[c.Name] {
			return nil, Usagef("property %q is given twice", c.Name)
		}
		seen[c.Name] = true
		list = append(list, c)
	}
	return list, nil
}

// AlterConfigsOptions specifies which properties of which resource to change.
type AlterConfigsOptions struct {
	Resource ConfigResource
	Changes  []ConfigChange
	DryRun   bool // the broker checks everything and changes nothing
	Blind    bool // skip reading the previous values, so that unsetting an unknown property is not an error
}

// AlteredConfigs lists the changes that were applied, or validated in a dry run.
type AlteredConfigs struct {
	Kind    string         `json:"kind"`
	Name    string         `json:"name"`
	DryRun  bool           `json:"dryRun,omitempty"`
	Changes []ConfigChange `json:"changes"`
	Warning string         `json:"warning,omitempty"` // names the properties that have no effect
}

// AlterConfigs changes some properties and leaves the others as they are (IncrementalAlterConfigs, key 44). Either all changes are made or
// none. Unsetting a property that is not set is not an error.
func AlterConfigs(ctx context.Context, t Target, o AlterConfigsOptions) (*AlteredConfigs, error) {
	if len(o.Changes) == 0 {
		return nil, Usagef("nothing to change")
	}
	client, done, err := t.open(ctx, kgo.RetryTimeout(t.timeout()))
	if err != nil {
		return nil, err
	}
	defer done()
	ctx, cancel := context.WithTimeout(ctx, t.timeout())
	defer cancel()
	a := &AlteredConfigs{Kind: o.Resource.Kind, Name: o.Resource.Name, DryRun: o.DryRun, Changes: withoutSensitiveValues(o)}
	if !o.Blind {
		if err := addPreviousValues(ctx, t.requestor(client, o.Resource), AlterConfigsOptions{Resource: o.Resource, Changes: a.Changes}); err != nil {
			return nil, err
		}
	}
	if err := alterConfigs(ctx, t.requestor(client, o.Resource), o.Resource, o.Changes, o.DryRun); err != nil {
		return nil, fmt.Errorf("alter configs of %v: %w", o.Resource, err)
	}
	if o.DryRun && !o.Blind {
		addConsequences(ctx, client, o.Resource, a.Changes)
	}
	var set []string
	for _, c := range o.Changes {
		if c.Op != ConfigUnset && c.Value != nil {
			set = append(set, c.Name+"="+*c.Value)
		}
	}
	a.Warning = ignoredWarning(o.Resource.kmsgType(), set)
	return a, nil
}

// withoutSensitiveValues copies the changes for the result. As in Kafka, a broker property of unknown type counts as sensitive.
func withoutSensitiveValues(o AlterConfigsOptions) []ConfigChange {
	changes := slices.Clone(o.Changes)
	if o.Resource.kmsgType() != kmsg.ConfigResourceTypeBroker {
		return changes
	}
	for i, c := range changes {
		if key, known := config.LookupDynamic(c.Name); !known || key.Sensitive {
			changes[i].Value = nil
		}
	}
	return changes
}

// addPreviousValues adds the values that the changes replace.
func addPreviousValues(ctx context.Context, client requestor, o AlterConfigsOptions) error {
	found, err := fetchConfigs(ctx, client, []ConfigResource{o.Resource}, false)
	if err != nil {
		return err
	}
	entries := map[string]*configEntry{}
	for i := range found[o.Resource] {
		e := &found[o.Resource][i]
		entries[e.Name] = e
	}
	for i := range o.Changes {
		c := &o.Changes[i]
		e := entries[c.Name]
		if e != nil {
			c.Before = e.Value
		}
		// The defaults of all brokers are described only if they are set.
		if e == nil && c.Op == ConfigUnset && o.Resource.Name != "" {
			return fmt.Errorf("unset config of %v: unknown property %q%s", o.Resource, c.Name, nameHint(o.Resource.kmsgType(), c.Name))
		}
	}
	return nil
}

func alterConfigs(ctx context.Context, client requestor, r ConfigResource, changes []ConfigChange, dryRun bool) error {
	req := kmsg.NewPtrIncrementalAlterConfigsRequest()
	req.ValidateOnly = dryRun
	resource := kmsg.NewIncrementalAlterConfigsRequestResource()
	resource.ResourceType, resource.ResourceName = r.kmsgType(), r.Name
	for _, c := range changes {
		config := kmsg.NewIncrementalAlterConfigsRequestResourceConfig()
		config.Name, config.Op, config.Value = c.Name, configOps[c.Op], c.Value
		resource.Configs = append(resource.Configs, config)
	}
	req.Resources = append(req.Resources, resource)
	responded := false
	for _, shard := range client.RequestSharded(ctx, req) {
		if shard.Err != nil {
			return shard.Err
		}
		for _, result := range shard.Resp.(*kmsg.IncrementalAlterConfigsResponse).Resources {
			if err := kafkaError(result.ErrorCode, result.ErrorMessage); err != nil {
				return err
			}
			responded = true
		}
	}
	if !responded {
		return errors.New("empty response from the broker")
	}
	return nil
}
