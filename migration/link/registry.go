package link

// After the switchover of an unpaired link the source stays writable. If a schema registry ran on each side, both would
// assign the same IDs.

import (
	"context"
	"errors"
	"fmt"
	"strconv"

	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/streambus/streambus/controller/topicconfig"
)

const registryListenerKey = "schema.registry.listener"

func (s *source) mirrorsSchemas() bool {
	t, ok := s.Quorum.Image().Topic(topicconfig.Topic)
	return ok && t.MirroredBy() == s.opened.Name
}

// registryNotes returns instructions for completing the schema registry's move. A pair needs none, because the
// ownership moves with the writes.
func (s *source) registryNotes() []string {
	if s.opened.Paired || !s.mirrorsSchemas() {
		return nil
	}
	return []string{"the built-in schema registry here is read-only: once no registry writes at the source, run `streambus schema adopt`"}
}

// checkRegistry fails while a schema registry may write at the source.
func (s *source) checkRegistry(ctx context.Context) (err error) {
	if s.mirrorsSchemas() {
		err = errors.Join(s.checkRegistryOwner(ctx), s.checkRegistryGroups(ctx))
	} else if s.opened.Standby && s.copies("groups") { // an external registry's topic can have any name
		err = s.checkRegistryGroups(ctx)
	}
	if s.opened.Standby && !s.mirrorsSchemas() && s.Config.String(registryListenerKey) != "" {
		err = errors.Join(err, s.checkRegistryListeners(ctx))
	}
	if err == nil {
		return nil
	}
	return errors.New("two schema registries could assign the same ids: " + summary(lines(err)))
}

func (s *source) checkRegistryOwner(ctx context.Context) error {
	name := s.sourceName(topicconfig.Topic)
	req := kmsg.NewPtrDescribeConfigsRequest()
	req.Resources = []kmsg.DescribeConfigsRequestResource{{ResourceType: kmsg.ConfigResourceTypeTopic, ResourceName: name}}
	resp, err := req.RequestWith(ctx, s)
	switch {
	case err != nil:
		return err
	case len(resp.Resources) != 1:
		return fmt.Errorf("the source returned no configs for %s", name)
	case topicconfig.Owned(copiedConfigs(resp.Resources[0].Configs, nil)):
		return fmt.Errorf("the source's registry owns %s, so run `streambus schema release` there first", name)
	}
	return s.sourceError(resp.Resources[0].ErrorCode, "DescribeConfigs", "--topic "+name)
}

// checkRegistryListeners detects a built-in registry at the source that has no topic yet. Each cluster would create the
// topic for its first schema, and own it.
func (s *source) checkRegistryListeners(ctx context.Context) error {
	cluster, err := s.metadata(ctx, []string{})
	if err != nil {
		return err
	}
	req := kmsg.NewPtrDescribeConfigsRequest()
	for _, b := range cluster.Brokers {
		req.Resources = append(req.Resources, kmsg.DescribeConfigsRequestResource{
			ResourceType: kmsg.ConfigResourceTypeBroker, ResourceName: strconv.Itoa(int(b.NodeID)), ConfigNames: []string{registryListenerKey},
		})
	}
	resp, err := req.RequestWith(ctx, s)
	if err != nil {
		return fmt.Errorf("cannot read the configs of the source's brokers: %w", err)
	}
	for _, r := range resp.Resources {
		if err := s.sourceError(r.ErrorCode, "DescribeConfigs", "--cluster"); err != nil {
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

func (s *source) checkRegistryGroups(ctx context.Context) error {
	resp, err := kmsg.NewPtrListGroupsRequest().RequestWith(ctx, s)
	if err == nil {
		err = s.sourceError(resp.ErrorCode, "Describe", "--cluster")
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
