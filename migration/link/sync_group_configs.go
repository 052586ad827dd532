package link

import (
	"context"
	"errors"
	"maps"
	"slices"

	"github.com/streambus/streambus/controller"
	"github.com/streambus/streambus/internal/config"
)

// groupConfigs holds the config overrides of groups, by group.
type groupConfigs map[string]map[string]string

const (
	groupConfigsHint   = "group configs (or --skip group-configs)"
	deadLetterTopicKey = "errors.deadletterqueue.topic.name"
)

// hashOfGroupConfig is negative, which distinguishes it from ACLs and quotas in controller.Link.Seen.
func hashOfGroupConfig(group, key string) int64 { return ^hashOf("%q %q", group, key) }

func (s *settings) copiesGroupConfigs() bool { return s.copies("groups") && s.copies("group-configs") }

// applyGroupConfigs sets the source's group configs, and removes those that were removed there.
func (s *source) applyGroupConfigs(ctx context.Context, configs groupConfigs, gone func(int64) bool) error {
	if !s.copiesGroupConfigs() {
		return nil
	}
	image := s.Quorum.Image()
	names := slices.AppendSeq(slices.Collect(maps.Keys(configs)), image.ConfigNames(controller.GroupConfig))
	slices.Sort(names)
	var changes []controller.ChangeConfig
	var errs []error
	for _, group := range slices.Compact(names) {
		have := image.Config(controller.GroupConfig, group)
		want := map[string]string{}
		maps.Copy(want, have)
		maps.DeleteFunc(want, func(key, _ string) bool { return gone(hashOfGroupConfig(group, key)) })
		maps.Copy(want, configs[group])
		if !s.groups.selects(group) || maps.Equal(have, want) {
			continue
		}
		checked, _ := config.WithoutRejected(have, want, s.Config.CheckGroup)
		if err := s.Config.CheckGroup(checked); err != nil {
			errs = append(errs, wrapError("group "+group, err))
			continue
		}
		changes = append(changes, controller.ChangeConfig{Kind: controller.GroupConfig, Name: group, Set: configChanges(have, want)})
	}
	return wrapError(groupConfigsHint, errors.Join(append(errs, s.changeConfigs(ctx, changes))...))
}
