package link

// The periodic sync only commits offsets. A group that was deleted at the source, for example to reset an application,
// would therefore resume at its old offsets after a switchover.

import (
	"context"
	"errors"
	"slices"
	"sync"

	"golang.org/x/sync/errgroup"

	"github.com/streambus/streambus/groups"
	"github.com/streambus/streambus/kafkaproto"
	"github.com/streambus/streambus/migration/link/wire"
)

// pruneEverywhere deletes the offsets that the source does not have, and returns their groups. It does so only on a
// standby, because the mirrors of a readable link may have local groups.
func (s *source) pruneEverywhere(ctx context.Context, dryRun bool) (pruned []string, err error) {
	if !s.prunesOffsets() {
		return nil, nil
	}
	var mu sync.Mutex
	inParallel(unfencedBrokers(s.Quorum.Image()), maxConcurrentPartitions, func(id int32) {
		names, nodeErr := callNode[[]string](ctx, s, id, opPrune, request{LinkRequest: wire.LinkRequest{DryRun: dryRun}})
		mu.Lock()
		defer mu.Unlock()
		pruned = append(pruned, names...)
		err = errors.Join(err, nodeErr)
	})
	return pruned, wrapError("finding the offsets that the source has deleted", err)
}

func (s *source) prunesOffsets() bool { return s.standby && s.copiesOffsets() && s.hasMigrationLevel() }

// pruneOffsets serves opPrune, for the groups that this node coordinates. It requests each group from the source by
// name, so that a coordinator that is unavailable there causes an error, not an empty result.
func (s *Service) pruneOffsets(ctx context.Context, r *request) (any, error) {
	_, run, err := s.findFollowing(ctx, r.Name)
	if err != nil || !run.prunesOffsets() {
		return nil, err
	}
	if !r.DryRun {
		s.commits.admit(r) // rejects the offsets that were read earlier
	}
	local, err := s.localGroups(ctx)
	if err != nil {
		return nil, err
	}
	local = slices.DeleteFunc(local, func(g groups.GroupOverview) bool { return !run.groups.selects(g.Group) })
	var consumerNames, unlisted []string
	_, listed, listErr := run.groupReader().listGroups(ctx)
	for _, g := range local {
		if g.Type != "share" {
			consumerNames = append(consumerNames, g.Group)
		} else if !slices.Contains(listed, g.Group) { // Kafka may hide the offsets of a share group that exists
			unlisted = append(unlisted, g.Group)
		}
	}
	consumers, consumersErr := run.groupReader().readOffsets(ctx, consumerNames)
	shares, sharesErr := run.groupReader().readShareOffsets(ctx, unlisted)
	if err := errors.Join(listErr, consumersErr, sharesErr); err != nil {
		return nil, err
	}
	var pruned []string
	var deletions errgroup.Group
	deletions.SetLimit(maxGroupsPerRequest)
	for _, g := range local {
		var input any
		if stale := run.staleOffsets(g, consumers[g.Group]); len(stale) > 0 {
			input = groups.DeleteOffsets{Group: g.Group, Topics: stale}
		} else if slices.Contains(unlisted, g.Group) && len(shares[g.Group]) == 0 {
			input = groups.DeleteGroup{Group: g.Group}
		} else {
			continue
		}
		pruned = append(pruned, g.Group)
		if !r.DryRun && run.following() != nil {
			s.Logger.Info("deleting offsets that the source has deleted", "link", r.Name, "group", g.Group)
			deletions.Go(func() error { return wrapError("group "+g.Group, s.submitToGroup(ctx, g.Group, input)) })
		}
	}
	return pruned, deletions.Wait()
}

// staleOffsets returns the mirror partitions in which a group has an offset here, but not at the source.
func (s *source) staleOffsets(g groups.GroupOverview, atSource []offset) (stale []groups.OffsetFetchTopic) {
	has := map[topicPartition]bool{}
	for _, at := range atSource {
		has[at.topicPartition] = true
	}
	for _, t := range g.Topics {
		var partitions []kafkaproto.PartitionID
		for _, p := range t.Partitions {
			if !has[topicPartition{Topic: t.Topic, Partition: int32(p.Partition)}] {
				partitions = append(partitions, p.Partition)
			}
		}
		if mirror, ok := s.Quorum.Image().Topic(t.Topic); ok && mirror.MirroredBy() == s.opened.Name && len(partitions) > 0 {
			stale = append(stale, groups.OffsetFetchTopic{Topic: t.Topic, TopicID: mirror.ID, Partitions: partitions})
		}
	}
	return stale
}
