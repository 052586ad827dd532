package link

import (
	"context"
	"slices"

	"github.com/streambus/streambus/controller"
	"github.com/streambus/streambus/internal/config"
	"github.com/streambus/streambus/internal/system/env"
	"github.com/streambus/streambus/kafkaproto"
	"github.com/streambus/streambus/partition"
)

// compactionConfigs are the topic configs that determine which records compaction may remove.
var compactionConfigs = []string{"cleanup.policy", "delete.retention.ms", "min.compaction.lag.ms"}

// runCompactionGrants calls grantCompaction periodically. It runs on every broker, because followers compact
// independently of their leader.
func (s *source) runCompactionGrants(ctx context.Context) {
	for env.Sleep(ctx, s.Env.Clock, metadataInterval) {
		if err := s.grantCompaction(ctx); err != nil && ctx.Err() == nil && s.Retrying != nil {
			s.Retrying("link_sync_metadata", err, "link", s.opened.Name)
		}
	}
}

// grantCompaction allows this broker's replicas to compact their records, after it has confirmed that the source has
// the same compaction configs. Under a stale config a mirror could remove records that the source keeps. See
// partition.CompactionGrant.
func (s *source) grantCompaction(ctx context.Context) error {
	if s.following() == nil {
		return nil
	}
	ctx, cancel := context.WithTimeout(ctx, requestTimeout)
	defer cancel()
	image := s.Quorum.Image()
	var topics []controller.MirrorTopic
	grants := map[string][]partition.CompactionGrant{}
	for _, t := range mirrorsOf(image, s.opened.Name) {
		if pending := s.pendingGrants(t); len(pending) > 0 {
			grants[t.Name] = pending
			topics = append(topics, controller.MirrorTopic{Name: t.Name})
		}
	}
	if len(topics) == 0 {
		return nil
	}
	if _, err := s.metadata(ctx, []string{s.sourceName(topics[0].Name)}); err != nil { // checks the source's cluster ID
		return err
	}
	for chunk := range slices.Chunk(topics, maxTopicsPerRequest) {
		configs, err := s.readConfigs(ctx, chunk, &plan{}) // syncMetadata reports per-topic errors
		if err != nil {
			return err
		}
		for name, want := range configs {
			have := image.Config(controller.TopicConfig, name)
			if slices.ContainsFunc(compactionConfigs, func(key string) bool { return config.Canonical(have, key) != config.Canonical(want, key) }) {
				continue
			}
			for _, g := range grants[name] {
				g.Confirm()
			}
		}
	}
	return nil
}

func (s *source) pendingGrants(t *controller.Topic) (grants []partition.CompactionGrant) {
	for _, part := range t.Partitions {
		p, err := s.Partitions.Partition(kafkaproto.TopicPartition{Topic: t.ID, Partition: part.ID})
		if err != nil {
			continue // no local replica
		}
		if g, ok := p.Holds.PendingCompaction(); ok {
			grants = append(grants, g)
		}
	}
	return grants
}
