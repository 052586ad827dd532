package link

// How `link back` sets the groups' offsets at the source.

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"math"
	"slices"

	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/streambus/streambus/kafkaproto"
)

// planReaders collects the offsets of the groups that go back, by partition.
func (b *backRun) planReaders(_ context.Context, p *backPlan) error {
	for _, groups := range []map[string][]offset{p.local.consumers, p.local.shares} {
		for group, offsets := range groups {
			for _, o := range offsets {
				if part := p.partition(o.topicPartition); part != nil && b.groups.selects(group) {
					part.readers = append(part.readers, o.Offset)
				}
			}
		}
	}
	for _, t := range p.topics {
		for _, part := range t.partitions {
			part.readers = sortedSet(part.readers)
		}
	}
	return nil
}

// planGroups reduces the local groups to the offsets that go back, and objects to those that the source cannot accept.
func (b *backRun) planGroups(ctx context.Context, p *backPlan) error {
	var excluded []string
	for _, groups := range []map[string][]offset{p.local.consumers, p.local.shares} {
		for group, offsets := range groups {
			offsets = slices.DeleteFunc(offsets, func(o offset) bool { return p.partition(o.topicPartition) == nil })
			groups[group] = offsets
			if len(offsets) > 0 && !b.groups.selects(group) {
				excluded = append(excluded, group)
				offsets = nil
			}
			if len(offsets) == 0 {
				delete(groups, group)
			}
		}
	}
	if len(excluded) > 0 {
		p.note("warning: the link excludes these groups, so their offsets are not set: %s", listOf(excluded))
	}
	versions, err := maxVersions(ctx, b.source)
	if err != nil {
		return err
	}
	if _, supported := versions[kmsg.AlterShareGroupOffsets]; !supported && len(p.local.shares) > 0 {
		p.beforeReturn.object(fmt.Errorf("the source cannot set the offsets of share groups: upgrade it, or delete %s here", listOf(slices.Collect(maps.Keys(p.local.shares)))))
		clear(p.local.shares)
	}
	list, err := kmsg.NewPtrListGroupsRequest().RequestWith(ctx, b.source)
	if err != nil {
		return err
	}
	var active, onlyThere []string
	for _, g := range list.Groups {
		if len(p.local.consumers[g.Group])+len(p.local.shares[g.Group]) == 0 && b.groups.selects(g.Group) {
			onlyThere = append(onlyThere, g.Group)
		}
		if len(p.local.consumers[g.Group])+len(p.local.shares[g.Group]) > 0 && g.GroupState != "Empty" && g.GroupState != "Dead" {
			active = append(active, g.Group)
			delete(p.local.consumers, g.Group)
			delete(p.local.shares, g.Group)
		}
	}
	if len(onlyThere) > 0 {
		p.note("warning: these groups have no offsets here, and keep any at the source: %s: if they should start anew, delete them there", listOf(onlyThere))
	}
	if len(active) > 0 {
		p.beforeReturn.object(fmt.Errorf("these groups have members at the source: %s: stop them, or wait until their sessions have expired", listOf(active)))
	}
	return b.sourceError(list.ErrorCode, "Describe", "--cluster")
}

// partition returns nil for a partition that does not go back.
func (p *backPlan) partition(at topicPartition) *backPartition {
	if t := p.byName[at.Topic]; t != nil && at.Partition >= 0 && int(at.Partition) < len(t.partitions) {
		return t.partitions[at.Partition]
	}
	return nil
}

// checkGroupACLs commits an offset for a partition that cannot exist. The source authorizes the group first.
func (b *backRun) checkGroupACLs(ctx context.Context, p *backPlan) error {
	groups := maps.Clone(p.local.consumers)
	maps.Copy(groups, p.local.shares)
	return forEach(slices.Sorted(maps.Keys(groups)), func(group string) error {
		probe := offset{topicPartition: topicPartition{groups[group][0].Topic, math.MaxInt32}}
		codes, err := b.commit(ctx, p, group, []offset{probe})
		if err != nil {
			return b.groupReader().coordinatorError(err)
		}
		if slices.Contains(codes, kafkaproto.ErrGroupAuthorizationFailed.Num) {
			return b.denied("Read", "--group "+group)
		}
		return nil
	})
}

// noteLeftOffsets warns of offsets that a returning group has only at the source, because they were deleted here.
func (b *backRun) noteLeftOffsets(ctx context.Context, p *backPlan) error {
	stored, err := b.groupReader().readOffsets(ctx, slices.Collect(maps.Keys(p.local.consumers)))
	var left []string
	for group, offsets := range stored {
		here := map[topicPartition]bool{}
		for _, o := range p.local.consumers[group] {
			here[o.topicPartition] = true
		}
		for _, o := range offsets {
			if !here[o.topicPartition] && p.partition(o.topicPartition) != nil {
				left = append(left, group+" in "+o.Topic)
			}
		}
	}
	if len(left) > 0 {
		p.note("warning: the source keeps offsets that these groups lack here: %s: if the groups should start there by auto.offset.reset, delete those offsets", listOf(left))
	}
	return err
}

// setOffsets sets the groups' offsets. With a partial plan, it omits those that cannot be translated yet.
func (b *backRun) setOffsets(ctx context.Context, p *backPlan) error {
	reader := b.groupReader()
	return errors.Join(
		b.setGroups(ctx, p, p.local.consumers, reader.readOffsets, b.commit),
		b.setGroups(ctx, p, p.local.shares, reader.readShareOffsets, b.alterShareOffsets))
}

// setGroups writes the translated offsets that differ at the source. It reads the final ones again.
func (b *backRun) setGroups(ctx context.Context, p *backPlan, local map[string][]offset,
	read func(context.Context, []string) (map[string][]offset, error),
	write func(context.Context, *backPlan, string, []offset) ([]int16, error)) error {
	wanted := map[string][]offset{}
	for group, offsets := range local {
		for _, o := range offsets {
			part := p.partition(o.topicPartition)
			if part.positions == nil && !p.partial {
				return fmt.Errorf("the leader of %s has not translated its offsets yet", part)
			}
			if p.partial && (part.positions == nil || !part.listed) {
				continue
			}
			o.Offset = part.translate(o.Offset)
			o.Epoch = -1 // this cluster's leader epochs mean nothing there
			wanted[group] = append(wanted[group], o)
		}
	}
	differing := func() (groups []string, err error) {
		stored, err := read(ctx, slices.Collect(maps.Keys(wanted)))
		for group, offsets := range wanted {
			has := map[offset]bool{}
			for _, o := range stored[group] {
				has[o] = true
			}
			if slices.ContainsFunc(offsets, func(o offset) bool { return !has[o] }) {
				groups = append(groups, group)
			}
		}
		return groups, err
	}
	groups, _ := differing() // an unreadable group is written
	err := forEach(groups, func(group string) error {
		if b.isOutdated() { // a later run may have set newer offsets
			return p.tolerate(kafkaproto.ErrInvalidUpdateVersion)
		}
		codes, err := write(ctx, p, group, wanted[group])
		for _, code := range slices.Compact(slices.Sorted(slices.Values(codes))) {
			err = errors.Join(err, b.rejection(code, nil, "Read", "--group "+group))
		}
		return err
	})
	if err != nil || p.partial {
		return err
	}
	groups, err = differing()
	if err == nil && len(groups) > 0 {
		return fmt.Errorf("the source does not return the offsets that were set for %s", listOf(groups))
	}
	return err
}

// commit returns the error codes of the response. offsets must be grouped by topic.
func (b *backRun) commit(ctx context.Context, p *backPlan, group string, offsets []offset) (codes []int16, _ error) {
	for chunk := range slices.Chunk(offsets, maxOffsetsPerCommit) {
		req := kmsg.NewPtrOffsetCommitRequest()
		req.Group = group
		for i, o := range chunk {
			if i == 0 || chunk[i-1].Topic != o.Topic {
				req.Topics = append(req.Topics, kmsg.OffsetCommitRequestTopic{Topic: o.Topic, TopicID: p.byName[o.Topic].there.TopicID})
			}
			t := &req.Topics[len(req.Topics)-1]
			t.Partitions = append(t.Partitions, kmsg.OffsetCommitRequestTopicPartition{Partition: o.Partition, Offset: o.Offset, LeaderEpoch: o.Epoch, Metadata: &o.Metadata})
		}
		resp, err := req.RequestWith(ctx, b.source)
		if err != nil {
			return nil, err
		}
		for _, t := range resp.Topics {
			for _, got := range t.Partitions {
				codes = append(codes, got.ErrorCode)
			}
		}
	}
	return codes, nil
}

// alterShareOffsets is commit for a share group. The source delivers all records from the start offsets on.
func (b *backRun) alterShareOffsets(ctx context.Context, _ *backPlan, group string, offsets []offset) (codes []int16, _ error) {
	req := kmsg.NewPtrAlterShareGroupOffsetsRequest()
	req.GroupID = group
	for i, o := range offsets {
		if i == 0 || offsets[i-1].Topic != o.Topic {
			req.Topics = append(req.Topics, kmsg.AlterShareGroupOffsetsRequestTopic{Topic: o.Topic})
		}
		t := &req.Topics[len(req.Topics)-1]
		t.Partitions = append(t.Partitions, kmsg.AlterShareGroupOffsetsRequestTopicPartition{Partition: o.Partition, StartOffset: o.Offset})
	}
	resp, err := req.RequestWith(ctx, b.source)
	if err != nil {
		return nil, err
	}
	for _, t := range resp.Topics {
		for _, got := range t.Partitions {
			codes = append(codes, got.ErrorCode)
		}
	}
	return append(codes, resp.ErrorCode), nil
}
