package link

// After the switch of a one-way link the source stays writable. If a schema registry ran on each side, both would assign the same ids.

import (
	"context"
	"errors"
	"fmt"
	"strconv"

	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/streambus/streambus/registry/topicconfig"
)

const registryListenerKey = "schema.registry.listener"

// registryCheck looks for a schema registry at the source of a link.
type registryCheck struct{ source *source }

func (c registryCheck) mirrorsSchemas() bool {
	s := c.source
	t, ok := s.Quorum.Image().Topic(topicconfig.Topic)
	return ok && t.MirroredBy() == s.opened.Name
}

// notes tells the operator how to complete the registry's move. In a pair, the ownership moves with the writes.
func (c registryCheck) notes() []string {
	if c.source.opened.Paired || !c.mirrorsSchemas() {
		return nil
	}
	return []string{"the built-in schema registry here is read-only: once no registry writes at the source, run `streambus schema adopt`"}
}

// beforeSwitch fails while a registry may write at the source. With force it returns that as a warning among the notes.
func (c registryCheck) beforeSwitch(ctx context.Context, force bool) (notes []string, err error) {
	if c.mirrorsSchemas() {
		err = errors.Join(c.checkOwner(ctx), c.checkGroups(ctx))
	} else if c.source.opened.Standby && c.source.copies("groups") { // an external registry's topic can have any name
		err = c.checkGroups(ctx)
	}
	if c.source.opened.Standby && !c.mirrorsSchemas() && c.source.Config.String(registryListenerKey) != "" {
		err = errors.Join(err, c.checkListeners(ctx))
	}
	if err == nil {
		return c.notes(), nil
	}
	risk := "two schema registries could assign the same ids: " + summary(lines(err))
	if !force {
		return nil, errors.New(risk + "; --force switches anyway")
	}
	return append(c.notes(), "warning: "+risk), nil
}

func (c registryCheck) checkOwner(ctx context.Context) error {
	name := c.source.sourceName(topicconfig.Topic)
	req := kmsg.NewPtrDescribeConfigsRequest()
	req.Resources = []kmsg.DescribeConfigsRequestResource{{ResourceType: kmsg.ConfigResourceTypeTopic, ResourceName: name}}
	resp, err := req.RequestWith(ctx, c.source)
	switch {
	case err != nil:
		return err
	case len(resp.Resources) != 1:
		return fmt.Errorf("the source returned no configs for %s", name)
	case topicconfig.Owned(copiedConfigs(resp.Resources[0].Configs, nil)):
		return fmt.Errorf("the source's registry owns %s, so run `streambus schema release` there first", name)
	}
	return c.source.sourceError(resp.Resources[0].ErrorCode, "DescribeConfigs", "--topic "+name)
}

// checkListeners finds a built-in registry without a topic. Each side would create one for its first schema, and own it.
func (c registryCheck) checkListeners(ctx context.Context) error {
	cluster, err := c.source.metadata(ctx, []string{})
	if err != nil {
		return err
	}
	req := kmsg.NewPtrDescribeConfigsRequest()
	for _, b := range cluster.Brokers {
		req.Resources = append(req.Resources, kmsg.DescribeConfigsRequestResource{
			ResourceType: kmsg.ConfigResourceTypeBroker, ResourceName: strconv.Itoa(int(b.NodeID)), ConfigNames: []string{registryListenerKey},
		})
	}
	resp, err := req.RequestWith(ctx, c.source)
	if err != nil {
		return fmt.Errorf("cannot read the configs of the source's brokers: %w", err)
	}
	for _, r := range resp.Resources {
		if err := c.source.sourceError(r.ErrorCode, "DescribeConfigs", "--cluster"); err != nil {
			return err
		}
		for _, config := range r.Configs {
			if config.Name == registryListenerKey && textOf(config.Value) != "" {
				return fmt.Errorf("the source serves a registry, so run `streambus schema release` there first, and let the link's user read %s", topicconfig.Topic)
			}
		}
	}
	return nil
}

func (c registryCheck) checkGroups(ctx context.Context) error {
	resp, err := kmsg.NewPtrListGroupsRequest().RequestWith(ctx, c.source)
	if err == nil {
		err = c.source.sourceError(resp.ErrorCode, "Describe", "--cluster")
	}
	if err != nil {
		return fmt.Errorf("cannot list the source's groups: %w", err)
	}
	for _, g := range resp.Groups {
		if topicconfig.IsRunningRegistry(g.ProtocolType, g.GroupState) {
			return fmt.Errorf("a registry is running at the source (group %q has members), so stop it first", g.Group)
		}
	}
	return nil
}
