package link

// Which groups `link back` returns, and the requests that translate and set their offsets. back_offsets.go decides what is written.

import (
	"context"
	"fmt"
	"maps"
	"math"
	"slices"
	"strings"
	"sync"

	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/streambus/streambus/kafkaproto"
	"github.com/streambus/streambus/migration/link/internal/copyback"
)

// planReaders collects the offsets of the groups that go back, by partition.
func (b *backRun) planReaders(_ context.Context, p *backPlan) error {
	for group, offsets := range p.local.groups() {
		for _, o := range offsets {
			if part := p.partition(o.topicPartition); part != nil && b.groups.selects(group) {
				part.readers = append(part.readers, o.Offset)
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
	p.aging = map[string]bool{}
	for _, g := range list.Groups {
		p.aging[g.Group] = g.ProtocolType != "" && (g.GroupType == "" || strings.EqualFold(g.GroupType, "classic"))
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
	groups := p.local.groups()
	return forEach(slices.Sorted(maps.Keys(groups)), func(group string) error {
		probe := offset{topicPartition: topicPartition{Topic: groups[group][0].Topic, Partition: math.MaxInt32}}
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
func (p *backPlan) noteLeftOffsets() {
	var left []string
	for _, g := range p.groups {
		for _, o := range without(g.there, p.local.consumers[g.name]) {
			if len(p.local.consumers[g.name]) > 0 && p.partition(o.topicPartition) != nil {
				left = append(left, g.name+" in "+o.Topic)
			}
		}
	}
	if len(left) > 0 {
		p.note("warning: the source keeps offsets that these groups lack here: %s: if the groups should start there by auto.offset.reset, delete those offsets", listOf(left))
	}
}

// checkRenewalACLs objects to a return unless the link may delete the groups that it must renew, and restore all their offsets.
func (b *backRun) checkRenewalACLs(ctx context.Context, p *backPlan) error {
	req := &kmsg.DescribeGroupsRequest{IncludeAuthorizedOperations: true}
	for _, g := range p.groups {
		if p.aging[g.name] {
			req.Groups = append(req.Groups, g.name)
		}
	}
	if len(req.Groups) == 0 {
		return nil
	}
	resp, err := req.RequestWith(ctx, b.source)
	if err != nil {
		return err
	}
	if slices.ContainsFunc(resp.Groups, func(g kmsg.DescribeGroupsResponseGroup) bool {
		return lacks(g.AuthorizedOperations, kmsg.ACLOperationDelete)
	}) {
		p.beforeReturn.object(wrapError("the source would expire the returned offsets early", b.denied("Delete", "--group '*'")))
	}
	return b.checkKeptOffsets(ctx, p)
}

// checkKeptOffsets concerns the topics that have stayed at the source. Deleting a group deletes its offsets in those too. OffsetFetch silently
// omits the topics that the link may not describe, and a commit needs Read.
func (b *backRun) checkKeptOffsets(ctx context.Context, p *backPlan) error {
	const reason = "a return recreates groups at the source, and must restore their offsets in the topics that have stayed there"
	hidden, err := b.hiddenTopics(ctx, filter{})
	if err != nil {
		p.note("warning: groups lose their offsets in any topic of the source that the link may not describe, which cannot be checked: %s", summary(lines(err)))
	}
	if len(hidden) > 0 {
		p.beforeReturn.object(wrapError(fmt.Sprintf("%s (%s)", reason, listOf(hidden)), b.denied("Describe", "--topic '*'")))
	}
	var stayed []string
	for _, g := range p.groups {
		for _, o := range g.there {
			if p.aging[g.name] && p.byName[o.Topic] == nil {
				stayed = append(stayed, o.Topic)
			}
		}
	}
	if len(stayed) == 0 {
		return nil
	}
	req := kmsg.NewPtrMetadataRequest()
	req.IncludeTopicAuthorizedOperations = true
	for _, name := range sortedSet(stayed) {
		req.Topics = append(req.Topics, kmsg.MetadataRequestTopic{Topic: &name})
	}
	m, err := req.RequestWith(ctx, b.source)
	if err != nil {
		return err
	}
	for _, t := range m.Topics {
		if lacks(t.AuthorizedOperations, kmsg.ACLOperationRead) {
			p.beforeReturn.object(wrapError(reason, b.denied("Read", "--topic "+textOf(t.Topic))))
		}
	}
	return nil
}

// commit returns the error codes of the response. offsets must be grouped by topic.
func (b *backRun) commit(ctx context.Context, p *backPlan, group string, offsets []offset) (codes []int16, _ error) {
	for chunk := range slices.Chunk(offsets, maxOffsetsPerCommit) {
		req := kmsg.NewPtrOffsetCommitRequest()
		req.Group = group
		for i, o := range chunk {
			if i == 0 || chunk[i-1].Topic != o.Topic {
				id, err := b.sourceTopicID(ctx, p, o.Topic)
				if err != nil {
					return nil, err
				}
				req.Topics = append(req.Topics, kmsg.OffsetCommitRequestTopic{Topic: o.Topic, TopicID: id})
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

func (b *backRun) sourceTopicID(ctx context.Context, p *backPlan, topic string) (kafkaproto.TopicID, error) {
	if t := p.byName[topic]; t != nil {
		return t.there.TopicID, nil
	}
	m, err := b.metadata(ctx, []string{topic})
	if err != nil || len(m.Topics) == 0 {
		return kafkaproto.TopicID{}, err
	}
	return m.Topics[0].TopicID, nil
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

// planPositions sets the positions of the partitions that have groups, as far as their leaders know them.
func (b *backRun) planPositions(ctx context.Context, p *backPlan) error {
	if !b.record.copiesIn(p.local.image) {
		return nil
	}
	byLeader := map[int32][]copyback.PositionQuery{}
	for _, t := range p.topics {
		for i, part := range t.partitions {
			if len(part.readers) > 0 {
				leader := t.Partitions[i].Leader
				byLeader[leader] = append(byLeader[leader], copyback.PositionQuery{TopicPartition: part.topicPartition, There: t.there.TopicID, Offsets: part.readers})
			}
		}
	}
	var mu sync.Mutex
	err := forEach(unfencedBrokers(p.local.image), func(id int32) error {
		queries := byLeader[id]
		resp, err := callNode[copyback.Positions](ctx, b.source, id, opBackPositions, request{Positions: queries})
		mu.Lock()
		defer mu.Unlock()
		p.counting = p.counting || resp.Counting
		for i, positions := range resp.Positions[:min(len(queries), len(resp.Positions))] {
			if len(positions) == len(queries[i].Offsets) {
				p.partition(queries[i].TopicPartition).positions = positions
			}
		}
		return err
	})
	return p.tolerate(err)
}

// servePositions serves opBackPositions.
func (s *Service) servePositions(ctx context.Context, r *request) (any, error) {
	_, run, err := s.find(ctx, r.Name)
	if err != nil {
		return nil, err
	}
	return run.back.Translate(ctx, r.Positions), nil
}
