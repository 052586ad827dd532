package link

import (
	"context"
	"errors"
	"fmt"

	"github.com/streambus/streambus/controller"
	"github.com/streambus/streambus/groups"
	"github.com/streambus/streambus/kafkaproto"
)

// findFollowing is find for switchovers and promotions, which require a following link.
func (s *Service) findFollowing(ctx context.Context, name string) (*controller.Link, *runningLink, error) {
	l, r, err := s.find(ctx, name)
	switch {
	case err != nil || l.State == controller.LinkFollowing:
	case l.State != controller.LinkLeading:
		err = fmt.Errorf("link %s is %s here: a switch or promotion is in progress, which `link describe` shows", name, l.State)
	case l.Paired:
		err = fmt.Errorf("link %s is leading here, so this cluster already accepts the writes: to move them to cluster %s, run the command there", name, l.Peer)
	default:
		err = fmt.Errorf("link %s is leading here: its switch or promotion is complete. Run `link delete` when you retire the source", name)
	}
	return l, r, err
}

// promote serves `link promote`, the failover to this cluster. It needs no response from the source, so it cannot fence
// the source or wait for missing records. Unless forced, it rejects a reachable source, for which a switchover would
// lose nothing. It reports the expected loss, and then proceeds as follows:
//
//  1. The link changes to LinkPromoting, with the next link epoch. In the same metadata batch the mirrors become
//     ordinary topics, and their leader epochs jump above any that the source is likely to use. Their leaders abort the
//     open transactions, because no coordinator will end them.
//  2. On a standby, committed offsets beyond the end of a log are lowered to that end (see finishPromotion).
//  3. The link changes to LinkLeading, and a standby starts to serve clients.
//
// Step 1 is the decision. If this broker fails after it, syncState completes the other steps on another one.
//
// For example, the source fails with offsets 0-119 in leader epoch 5, of which this cluster has copied 0-99. After the
// promotion, new records start at offset 100 in a much higher epoch. When a paired source returns, it sees the higher
// link epoch and becomes the standby (see followEpoch). Its first fetch shows that epoch 5 ends at 100, so it saves
// offsets 100-119 in TOPIC.lost and truncates them (see rollBack).
func (s *Service) promote(ctx context.Context, r *request) (any, error) {
	l, run, err := s.findFollowing(ctx, r.Name)
	if err != nil {
		return nil, err
	}
	if !r.Force {
		probe, cancel := context.WithTimeout(ctx, peerTimeout)
		defer cancel()
		if _, err := run.metadata(probe, []string{}); err == nil {
			return nil, errors.New("the source is reachable: use `link switch`, which loses no records, or --force to promote anyway, without the records that are not copied yet")
		}
	}
	all := run.gather(ctx)
	lag := all.lag()
	notes := append([]string{fmt.Sprintf("%d partitions of link %s are writable here", lag.Partitions, l.Name)}, all.missingNotes()...)
	if lag.Stopped > 0 {
		notes = append(notes, fmt.Sprintf("%d of them had stopped copying, and keep their last consistent state", lag.Stopped))
	}
	notes = append(notes, run.registryNotes()...)
	notes = append(notes, all.abortedNotes()...)
	lags, groupNotes := run.gatherGroupLags(ctx, all)
	resp := commandResponse(r, append(notes, groupNotes...)...)
	resp.Groups = lags
	return resp, run.promoteMirrors(ctx, r.DryRun, nil)
}

// missingNotes says what the mirrors are known to lack, and what they may lack.
func (r *report) missingNotes() (notes []string) {
	var unknown, ranges []string
	for _, p := range r.Partitions {
		if p.SecondsBehind < 0 {
			unknown = append(unknown, p.topicPartition().String())
		}
		if p.Missing != "" {
			ranges = append(ranges, fmt.Sprintf("%s is incomplete: %s", p.topicPartition(), p.Missing))
		}
		if p.Next >= 0 && p.SourceEnd > p.Next {
			ranges = append(ranges, fmt.Sprintf("%s lacks at least offsets %d to %d", p.topicPartition(), p.Next, p.SourceEnd-1))
		}
	}
	if lag := r.lag(); len(unknown) < lag.Partitions {
		notes = append(notes, fmt.Sprintf("they lack at least %d records that the source had reported or acknowledged, and may lack its other writes of the last %.1f s",
			lag.RecordsBehind, lag.SecondsBehind))
	}
	if len(unknown) > 0 {
		notes = append(notes, fmt.Sprintf("the lag of %d of them is unknown, because their leaders have not reached the source: %s", len(unknown), listOf(unknown)))
	}
	return append(notes, firstLines(ranges)...)
}

// abortedNotes lists the transactions that a promotion aborts. Partitions are copied independently, so another
// partition may already have the commit marker of the same transaction.
func (r *report) abortedNotes() (notes []string) {
	for _, p := range r.Partitions {
		for _, open := range p.Open {
			notes = append(notes, fmt.Sprintf("aborted in %s: the transaction of producer %d from offset %d on", p.topicPartition(), open.Producer, open.First))
		}
	}
	return notes
}

// promoteMirrors turns the mirrors into writable topics, regardless of the source's state. A switchover passes the
// report of the drained mirrors, and a promotion nil.
func (s *source) promoteMirrors(ctx context.Context, dryRun bool, drained *report) error {
	l, _, err := s.findFollowing(ctx, s.opened.Name)
	if err != nil {
		return err
	}
	c := stateChange(l, controller.LinkPromoting, l.Epoch+1)
	c.ValidateOnly = dryRun
	if drained != nil {
		s.recordSwitch(&c.Link, drained)
	}
	if err := s.alter(ctx, c); err != nil || dryRun {
		return err
	}
	s.Logger.Info("promoting mirrors", "link", l.Name, "epoch", c.Link.Epoch)
	return wrapError("the promotion continues in the background; waiting for", s.retry(ctx, 2*nodeTimeout, func() error { return s.finishPromotion(ctx) }))
}

// finishPromotion lets a promoted standby serve clients, once no group's committed offset is beyond the end of a log.
//
// The mirror of __consumer_offsets may be more recent than that of a topic. For example, a group has committed offset
// 110, but the topic was copied only up to offset 100. The group would skip the first ten records that are produced
// after the promotion, so its offset is lowered to 100. Every unfenced broker must respond, because any of them may
// lead a partition or coordinate a group.
func (s *source) finishPromotion(ctx context.Context) error {
	l := s.Quorum.Image().Link(s.opened.Name)
	if l == nil || l.State != controller.LinkPromoting {
		return nil
	}
	all := s.gather(ctx) // a broker that has responded has applied the promotion, and accepts writes
	if l.Standby {
		if all.unreachable != nil {
			return all.unreachable
		}
		ends := all.ends()
		for _, id := range unfencedBrokers(s.Quorum.Image()) {
			if _, err := callNode[any](ctx, s, id, opLimit, request{Ends: ends}); err != nil {
				return err
			}
		}
	}
	return s.alter(ctx, stateChange(l, controller.LinkLeading, l.Epoch))
}

// ends returns the log end offsets of the partitions whose leaders have reported them.
func (r *report) ends() (ends []offset) {
	for _, p := range r.Partitions {
		if p.Next >= 0 {
			end := offset{topicPartition: p.topicPartition(), Offset: p.Next, Epoch: p.LastEpoch}
			if p.LogStart != nil && !kafkaproto.InternalTopic(p.Topic) {
				end.LogStart = *p.LogStart
			}
			ends = append(ends, end)
		}
	}
	return ends
}

// limitOffsets serves opLimit. It lowers the committed offsets of the groups that this node coordinates to the log end
// offsets.
func (s *Service) limitOffsets(ctx context.Context, r *request) (any, error) {
	ends := map[topicPartition]offset{}
	for _, end := range r.Ends {
		ends[end.topicPartition] = end
	}
	local, err := s.localGroups(ctx)
	if l := s.Quorum.Image().Link(r.Name); l == nil || l.State != controller.LinkPromoting {
		return nil, nil // another broker has finished the promotion, and clients may have committed since
	}
	for _, g := range local {
		err = errors.Join(err, s.writeOffsets(ctx, g.Group, aheadOf(ends, g), func(chunk []groups.CommitOffset) any {
			return groups.LimitOffsets{Group: g.Group, Ends: chunk}
		}))
	}
	return nil, err
}

// localGroups returns the groups that this node coordinates. After an error the result is partial.
func (s *Service) localGroups(ctx context.Context) (local []groups.GroupOverview, err error) {
	shards, err := await[[]any](ctx, func(done func(any, error)) {
		s.Groups.Each(groups.Overview{}, func(values []any, err error) { done(values, err) })
	})
	for _, shard := range shards {
		overview, _ := shard.([]groups.GroupOverview)
		local = append(local, overview...)
	}
	return local, err
}

// aheadOf returns the log end offsets that a group's committed offsets exceed.
func aheadOf(ends map[topicPartition]offset, g groups.GroupOverview) (rows []groups.CommitOffset) {
	for _, t := range g.Topics {
		for _, p := range t.Partitions {
			if end, ok := ends[topicPartition{Topic: t.Topic, Partition: int32(p.Partition)}]; ok && int64(p.Offset) > end.Offset {
				rows = append(rows, end.commit(t.TopicID))
			}
		}
	}
	return rows
}
