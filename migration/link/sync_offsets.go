package link

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"slices"
	"sync"
	"time"

	"golang.org/x/sync/errgroup"

	"github.com/streambus/streambus/controller"
	"github.com/streambus/streambus/groups"
	"github.com/streambus/streambus/kafkaproto"
	"github.com/streambus/streambus/migration/link/wire"
)

// offsetSync copies the committed offsets of the source's groups to this cluster. Paired clusters do not need it,
// because they mirror __consumer_offsets.
type offsetSync struct {
	*source
	committed map[groupPartition]offset
	since     time.Time
	readAt    uint64     // see commitOrder
	copied    *copyTimes // may be nil
	conflicts []string   // the groups that the current pass has found to commit here
	final     bool       // set in a switchover, where an offset that cannot be copied is an error
}

type groupPartition struct {
	group     string
	mirror    *controller.Origin // a mirror that is deleted and copied again has the same topic ID, but no offsets
	partition int32
}

// recommitInterval is how often unchanged offsets are committed again. Their groups have no members in this cluster, so
// the offsets would otherwise expire.
const recommitInterval = 10 * time.Minute

// maxGroupsPerRequest is the max number of groups in one request.
const maxGroupsPerRequest = 500

func (s *source) copiesOffsets() bool { return !s.mirrorsCoordinators() && s.copies("groups") }

func (s *source) mirrorsCoordinators() bool { return s.opened.Paired || s.Forwarding }

func (o *offsetSync) sync(ctx context.Context, l *controller.Link) error {
	if l.State != controller.LinkFollowing || !o.copiesOffsets() {
		return nil
	}
	if o.committed == nil || o.now().Sub(o.since) > recommitInterval {
		o.committed, o.since = map[groupPartition]offset{}, o.now()
	}
	began := o.now()
	o.conflicts = nil
	o.readAt = o.Quorum.Image().LastIndex()
	consumers, shares, readErr := o.groupReader().readGroups(ctx)
	listed := slices.Collect(maps.Keys(consumers))
	incomplete := map[string]bool{}
	for group, list := range consumers {
		incomplete[group] = len(list) == 0 // for example after a coordinator error
	}
	err := o.copyOffsets(ctx, opCommit, consumers, incomplete)
	if o.copied != nil {
		o.copied.record(began, listed, incomplete, readErr == nil)
	}
	err = errors.Join(readErr, err, o.copyOffsets(ctx, opShares, shares, map[string]bool{}))
	if len(o.conflicts) > 0 {
		err = errors.Join(&conflictError{o.conflicts, "in this cluster: exclude each group with --exclude-groups, or delete it here to get the source's offsets"}, err)
	}
	return err
}

// copyOffsets commits the offsets that have changed. It marks a group in incomplete if it could not commit all of them.
// op is opCommit or opShares.
func (o *offsetSync) copyOffsets(ctx context.Context, op string, offsets map[string][]offset, incomplete map[string]bool) error {
	image := o.Quorum.Image()
	if o.dropCommitted(image, offsets); len(offsets) == 0 {
		return nil
	}
	// The mirrors' states are read after the offsets. If the offsets belong to a topic that the source has re-created,
	// the mirror of the old topic is no longer being copied, and withinCopy omits them.
	ends := o.gather(ctx).byPartition()
	for group, list := range offsets {
		offsets[group] = withinCopy(list, ends)
		incomplete[group] = len(offsets[group]) < len(list)
		if o.final && incomplete[group] {
			return fmt.Errorf("group %s has offsets in a partition that is not being copied", group)
		}
	}
	o.dropCommitted(image, offsets)
	err := o.commit(ctx, image, op, offsets)
	o.dropCommitted(image, offsets)
	for group := range offsets {
		incomplete[group] = true
	}
	return err
}

// withinCopy lowers offsets to the high watermarks of their mirrors, because a group that was ahead would skip the
// first records after a promotion. It omits the offsets of mirrors that are not being copied.
func withinCopy(offsets []offset, ends map[topicPartition]*partitionReport) (limited []offset) {
	for _, at := range offsets {
		end := ends[at.topicPartition]
		if end == nil || end.State != wire.LinkCopying {
			continue
		}
		if at.Offset > end.End {
			at.Offset, at.Epoch = end.End, -1
		}
		limited = append(limited, at)
	}
	return limited
}

// key returns the key of an offset in o.committed, or false if the link does not mirror its topic.
func (o *offsetSync) key(image *controller.Image, group string, at offset) (groupPartition, bool) {
	t, ok := image.Topic(at.Topic)
	if !ok || t.MirroredBy() != o.opened.Name {
		return groupPartition{}, false
	}
	return groupPartition{group, t.Origin, at.Partition}, true
}

// dropCommitted removes the offsets that are already committed, and those of topics that the link does not mirror.
func (o *offsetSync) dropCommitted(image *controller.Image, offsets map[string][]offset) {
	for group, list := range offsets {
		offsets[group] = slices.DeleteFunc(list, func(at offset) bool {
			key, ok := o.key(image, group, at)
			return !ok || o.committed[key] == at
		})
		if len(offsets[group]) == 0 {
			delete(offsets, group)
		}
	}
}

// commit sends offsets to the brokers that coordinate their groups.
func (o *offsetSync) commit(ctx context.Context, image *controller.Image, op string, offsets map[string][]offset) error {
	o.CreateOffsetsTopic()
	t, ok := o.Quorum.Image().Topic(kafkaproto.OffsetsTopic)
	if !ok {
		return kafkaproto.ErrCoordinatorNotAvailable
	}
	var errs []error
	for chunk := range slices.Chunk(slices.Collect(maps.Keys(offsets)), maxGroupsPerRequest) {
		byNode := map[int32]map[string][]offset{}
		for _, group := range chunk {
			id := t.Partitions[kafkaproto.CoordinatorPartition(group, int32(len(t.Partitions)))].Leader
			if byNode[id] == nil {
				byNode[id] = map[string][]offset{}
			}
			byNode[id][group] = offsets[group]
		}
		for id, nodeOffsets := range byNode {
			errs = append(errs, o.commitAt(ctx, image, op, id, nodeOffsets))
		}
	}
	return errors.Join(errs...)
}

func (o *offsetSync) commitAt(ctx context.Context, image *controller.Image, op string, node int32, offsets map[string][]offset) error {
	r := request{Offsets: offsets}
	if !o.final {
		r.Order = &commitOrder{Node: o.NodeID, Sequence: o.commits.sent.Add(1), ReadAt: o.readAt}
	}
	rejected, err := callNode[map[string]string](ctx, o.source, node, op, r)
	if err != nil {
		return err
	}
	var errs []error
	for group, list := range offsets {
		if rejected[group] == groups.ErrCommittedLocally.Error() {
			o.conflicts = append(o.conflicts, group)
			continue
		}
		if why, ok := rejected[group]; ok {
			errs = append(errs, wrapError("group "+group, errors.New(why)))
			continue
		}
		for _, at := range list {
			key, _ := o.key(image, group, at)
			o.committed[key] = at
		}
	}
	return errors.Join(errs...)
}

// commitOffsets serves commitAt. It returns the error of each rejected group.
func (s *Service) commitOffsets(ctx context.Context, r *request) (any, error) {
	return s.commitGroups(r, func(group string, rows []groups.CommitOffset) error {
		return s.writeOffsets(ctx, group, rows, func(chunk []groups.CommitOffset) any {
			return groups.OffsetCommit{Group: group, Generation: -1, Retention: -1, Offsets: chunk, IsCopy: true}
		})
	}), nil
}

// commitGroups calls write with each group's offsets in the link's mirrors, and returns the errors by group.
func (s *Service) commitGroups(r *request, write func(group string, rows []groups.CommitOffset) error) map[string]string {
	image, rejected := s.Quorum.Image(), map[string]string{}
	if !s.commits.admit(r) {
		for group := range r.Offsets {
			rejected[group] = "a later request has overtaken this one"
		}
		return rejected
	}
	var mu sync.Mutex
	inParallel(slices.Collect(maps.Keys(r.Offsets)), maxGroupsPerRequest, func(group string) {
		var rows []groups.CommitOffset
		for _, at := range r.Offsets[group] {
			if t, ok := image.Topic(at.Topic); ok && t.MirroredBy() == r.Name { // never overwrite offsets after a promotion
				rows = append(rows, at.commit(t.ID))
			}
		}
		if len(rows) == 0 {
			return
		}
		err := write(group, rows)
		if errors.Is(err, kafkaproto.ErrUnknownMemberID) || errors.Is(err, kafkaproto.ErrNonEmptyGroup) {
			err = errors.New("offsets are not copied while the group has members in this cluster: exclude it with --exclude-groups")
		}
		if err != nil {
			mu.Lock()
			defer mu.Unlock()
			rejected[group] = err.Error()
		}
	})
	return rejected
}

// maxOffsetsPerCommit is the number of offsets that fit into one coordinator batch, even with metadata of the max
// length.
const maxOffsetsPerCommit = 200

// writeOffsets submits offsets to the group's coordinator on this node, in chunks. input builds the coordinator's input
// for a chunk.
func (s *Service) writeOffsets(ctx context.Context, group string, rows []groups.CommitOffset, input func([]groups.CommitOffset) any) error {
	for chunk := range slices.Chunk(rows, maxOffsetsPerCommit) {
		if err := s.submitToGroup(ctx, group, input(chunk)); err != nil {
			return err
		}
	}
	return nil
}

// submitToGroup submits an input to the group's coordinator on this node. The error includes those of single offsets.
func (s *Service) submitToGroup(ctx context.Context, group string, input any) error {
	n, ok := s.Groups.Partitions()
	if !ok {
		return kafkaproto.ErrCoordinatorNotAvailable
	}
	results, err := await[[]groups.OffsetCommitResult](ctx, func(done func(any, error)) {
		s.Groups.Submit(kafkaproto.CoordinatorPartition(group, n), input, done)
	})
	for _, a := range results {
		err = errors.Join(err, a.Err)
	}
	return err
}

// inParallel calls do for each element, with at most limit concurrent calls, and waits for all of them.
func inParallel[T any](list []T, limit int, do func(T)) {
	if len(list) == 1 {
		do(list[0])
		return
	}
	var group errgroup.Group
	group.SetLimit(limit)
	for _, element := range list {
		group.Go(func() error {
			do(element)
			return nil
		})
	}
	_ = group.Wait() // the calls return no errors
}
