package link

import (
	"context"
	"errors"
	"maps"
	"slices"
	"sync"
	"time"

	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/streambus/streambus/cli"
	"github.com/streambus/streambus/controller"
	"github.com/streambus/streambus/groups"
	"github.com/streambus/streambus/kafkaproto"
)

// offsetSync commits here what groups have committed at the source. Paired clusters don't need it: they copy __consumer_offsets.
type offsetSync struct {
	*source
	committed map[groupPartition]offset
	since     time.Time
}

type groupPartition struct {
	group     string
	topic     kafkaproto.TopicID
	partition int32
}

// recommitInterval is how often offsets that have not changed are committed again. Their groups have no members here, so they would expire.
const recommitInterval = 10 * time.Minute

// groupsAtOnce is how many groups one request has.
const groupsAtOnce = 500

func (s *source) copiesOffsets() bool { return !s.opened.Paired && s.copies("groups") }

func (o *offsetSync) sync(ctx context.Context, l *controller.Link) error {
	if l.State != controller.LinkFollowing || !o.copiesOffsets() {
		return nil
	}
	if o.committed == nil || o.now().Sub(o.since) > recommitInterval {
		o.committed, o.since = map[groupPartition]offset{}, o.now()
	}
	offsets, err := o.readOffsets(ctx)
	image := o.Quorum.Image()
	if o.dropCommitted(image, offsets); len(offsets) == 0 {
		return err
	}
	// After the offsets were read: if the source has made a topic anew before, its mirror is not being copied any more.
	ends := o.gather(ctx).byPlace()
	for group, list := range offsets {
		offsets[group] = withinCopy(list, ends)
	}
	o.dropCommitted(image, offsets)
	return errors.Join(err, o.commit(ctx, image, offsets))
}

// withinCopy lowers offsets to the ends of their mirrors: a group that was ahead would skip the first records after a promotion.
func withinCopy(offsets []offset, ends map[place]*partitionReport) (within []offset) {
	for _, at := range offsets {
		end := ends[at.place]
		if end == nil || end.State != cli.LinkCopying {
			continue
		}
		if at.Offset > end.End {
			at.Offset, at.Epoch = end.End, -1
		}
		within = append(within, at)
	}
	return within
}

// key is not ok for the offset of a topic that the link does not copy.
func (o *offsetSync) key(image *controller.Image, group string, at offset) (groupPartition, bool) {
	t, ok := image.Topic(at.Topic)
	if !ok || t.MirroredBy() != o.opened.Name {
		return groupPartition{}, false
	}
	return groupPartition{group, t.ID, at.Partition}, true
}

// dropCommitted leaves only new offsets of mirrors.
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

// readOffsets returns the offsets of the selected groups, with the names that topics have here. With an error there may be those of some groups.
func (s *source) readOffsets(ctx context.Context) (map[string][]offset, error) {
	list, err := kmsg.NewPtrListGroupsRequest().RequestWith(ctx, s)
	if list == nil {
		return nil, err
	}
	errs := []error{err, s.refusal(list.ErrorCode, "Describe", "--cluster")}
	var asked []kmsg.OffsetFetchRequestGroup
	for _, g := range list.Groups {
		if s.groups.selects(g.Group) && g.ProtocolType != "share" {
			asked = append(asked, kmsg.OffsetFetchRequestGroup{Group: g.Group, MemberEpoch: -1})
		}
	}
	offsets := map[string][]offset{}
	for some := range slices.Chunk(asked, groupsAtOnce) {
		resp, err := (&kmsg.OffsetFetchRequest{Groups: some}).RequestWith(ctx, s)
		if kind, _ := cli.BrokerError(err); kind != nil { // the coordinator was not told
			err = s.refusal(kind.Code, "Describe", "--group '*'")
		}
		if errs = append(errs, err); resp == nil {
			continue
		}
		for _, g := range resp.Groups {
			if g.ErrorCode != kafkaproto.ErrGroupIDNotFound.Num {
				errs = append(errs, s.refusal(g.ErrorCode, "Describe", "--group "+g.Group))
				offsets[g.Group] = s.offsetsOf(g.Topics)
			}
		}
	}
	return offsets, about("groups (or --skip groups)", errors.Join(errs...))
}

func (s *source) offsetsOf(topics []kmsg.OffsetFetchResponseGroupTopic) (offsets []offset) {
	for _, t := range topics {
		for _, p := range t.Partitions {
			if p.ErrorCode == 0 && p.Offset >= 0 {
				offsets = append(offsets, offset{place{s.Rename + t.Topic, p.Partition}, p.Offset, p.LeaderEpoch, textOf(p.Metadata)})
			}
		}
	}
	return offsets
}

// commit sends offsets to the brokers that coordinate their groups.
func (o *offsetSync) commit(ctx context.Context, image *controller.Image, offsets map[string][]offset) error {
	o.CreateOffsetsTopic()
	t, ok := o.Quorum.Image().Topic(kafkaproto.OffsetsTopic)
	if !ok {
		return kafkaproto.ErrCoordinatorNotAvailable
	}
	var errs []error
	for some := range slices.Chunk(slices.Collect(maps.Keys(offsets)), groupsAtOnce) {
		byNode := map[int32]map[string][]offset{}
		for _, group := range some {
			id := t.Partitions[kafkaproto.CoordinatorPartition(group, int32(len(t.Partitions)))].Leader
			if byNode[id] == nil {
				byNode[id] = map[string][]offset{}
			}
			byNode[id][group] = offsets[group]
		}
		for id, its := range byNode {
			errs = append(errs, o.commitAt(ctx, image, id, its))
		}
	}
	return errors.Join(errs...)
}

func (o *offsetSync) commitAt(ctx context.Context, image *controller.Image, node int32, offsets map[string][]offset) error {
	refused, err := callNode[map[string]string](ctx, o.source, node, opCommit, request{Offsets: offsets})
	if err != nil {
		return err
	}
	var errs []error
	for group, list := range offsets {
		if why, ok := refused[group]; ok {
			errs = append(errs, about("group "+group, errors.New(why)))
			continue
		}
		for _, at := range list {
			key, _ := o.key(image, group, at)
			o.committed[key] = at
		}
	}
	return errors.Join(errs...)
}

// commitOffsets answers commitAt with the reasons why groups were refused.
func (s *Service) commitOffsets(ctx context.Context, r *request) (any, error) {
	image, refused := s.Quorum.Image(), map[string]string{}
	var mu sync.Mutex
	inParallel(slices.Collect(maps.Keys(r.Offsets)), groupsAtOnce, func(group string) {
		var rows []groups.CommitOffset
		for _, at := range r.Offsets[group] {
			if t, ok := image.Topic(at.Topic); ok && t.MirroredBy() == r.Name { // not after a promotion
				rows = append(rows, at.commit(t.ID))
			}
		}
		err := s.writeOffsets(ctx, group, rows, func(some []groups.CommitOffset) any {
			return groups.OffsetCommit{Group: group, Generation: -1, Retention: -1, Offsets: some}
		})
		if errors.Is(err, kafkaproto.ErrUnknownMemberID) {
			err = errors.New("it has members here, and keeps its own offsets while it has: leave it out with --exclude-groups")
		}
		if err != nil {
			mu.Lock()
			defer mu.Unlock()
			refused[group] = err.Error()
		}
	})
	return refused, nil
}

// offsetsAtOnce is how many offsets fit into one batch of a coordinator, each with the longest metadata.
const offsetsAtOnce = 200

// writeOffsets gives a coordinator on this node the inputs that are made of some offsets each.
func (s *Service) writeOffsets(ctx context.Context, group string, rows []groups.CommitOffset, input func([]groups.CommitOffset) any) error {
	n, ok := s.Groups.Partitions()
	if !ok {
		return kafkaproto.ErrCoordinatorNotAvailable
	}
	for some := range slices.Chunk(rows, offsetsAtOnce) {
		answers, err := await[[]groups.OffsetCommitAnswer](ctx, func(done func(any, error)) {
			s.Groups.Submit(kafkaproto.CoordinatorPartition(group, n), input(some), done)
		})
		for _, a := range answers {
			err = errors.Join(err, a.Err)
		}
		if err != nil {
			return err
		}
	}
	return nil
}

// inParallel calls do for each element, at most so many at a time, and returns when all calls have.
func inParallel[T any](list []T, most int, do func(T)) {
	if len(list) == 1 {
		do(list[0])
		return
	}
	room := make(chan struct{}, most)
	var all sync.WaitGroup
	for _, element := range list {
		room <- struct{}{}
		all.Go(func() {
			defer func() { <-room }()
			do(element)
		})
	}
	all.Wait()
}
