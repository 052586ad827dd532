package link

import (
	"context"
	"errors"
	"fmt"

	"github.com/streambus/streambus/controller"
	"github.com/streambus/streambus/groups"
	"github.com/streambus/streambus/kafkaproto"
)

// findFollowing is find for the commands that end the following.
func (s *Service) findFollowing(ctx context.Context, name string) (*controller.Link, *running, error) {
	l, r, err := s.find(ctx, name)
	if err == nil && l.State != controller.LinkFollowing {
		err = fmt.Errorf("link %s is %s here: run the command on the link's destination cluster", name, l.State)
	}
	return l, r, err
}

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
	notes := []string{fmt.Sprintf("%d partitions of link %s are writable here", lag.Partitions, l.Name)}
	unknown := 0
	for _, p := range all.Partitions {
		if p.SecondsBehind < 0 {
			unknown++
		}
		if p.Missing != "" && len(notes) < maxLines {
			notes = append(notes, fmt.Sprintf("%s is incomplete: %s", p.place(), p.Missing))
		}
	}
	if unknown < lag.Partitions {
		notes = append(notes, fmt.Sprintf("they lack %d records that the source had reported, and may lack its writes of the last %.1f s", lag.RecordsBehind, lag.SecondsBehind))
	}
	if unknown > 0 {
		notes = append(notes, fmt.Sprintf("the lag of %d of them is unknown: their leaders have not reached the source", unknown))
	}
	if lag.Stopped > 0 {
		notes = append(notes, fmt.Sprintf("%d of them had stopped copying, and keep their last consistent state", lag.Stopped))
	}
	notes = append(notes, run.registryNotes()...)
	notes = append(notes, all.abortedNotes()...)
	lags, groupNotes := run.gatherGroupLags(ctx, all)
	answer := done(r, append(notes, groupNotes...)...)
	answer.Groups = lags
	return answer, run.takeWrites(ctx, r.DryRun)
}

// abortedNotes name the transactions that a promotion aborts. Another partition may have the marker that commits one.
func (r *report) abortedNotes() (notes []string) {
	for _, p := range r.Partitions {
		for _, open := range p.Open {
			notes = append(notes, fmt.Sprintf("aborted in %s: the transaction of producer %d from offset %d on", p.place(), open.Producer, open.First))
		}
	}
	return notes
}

// takeWrites turns the mirrors into topics, whatever the source does.
func (s *source) takeWrites(ctx context.Context, dryRun bool) error {
	l, _, err := s.findFollowing(ctx, s.opened.Name)
	if err != nil {
		return err
	}
	c := turned(l, controller.LinkPromoting, l.Epoch+1)
	c.ValidateOnly = dryRun
	if err := s.alter(ctx, c); err != nil || dryRun {
		return err
	}
	s.Logger.Info("promoting mirrors", "link", l.Name, "epoch", c.Link.Epoch)
	return about("the promotion continues in the background; waiting for", s.retry(ctx, 2*nodeTimeout, func() error { return s.finishPromotion(ctx) }))
}

// finishPromotion lets the clients of a standby in, once no group is ahead of a log. A copy of __consumer_offsets may be newer than those of topics.
func (s *source) finishPromotion(ctx context.Context) error {
	l := s.Quorum.Image().Link(s.opened.Name)
	if l == nil || l.State != controller.LinkPromoting {
		return nil
	}
	all := s.gather(ctx) // a broker that has answered knows of the promotion, and rejects no write any more
	if l.Standby {
		if all.silent != nil {
			return all.silent
		}
		ends := all.ends()
		for _, id := range unfencedBrokers(s.Quorum.Image()) {
			if _, err := callNode[any](ctx, s, id, opLimit, request{Ends: ends}); err != nil {
				return err
			}
		}
	}
	return s.alter(ctx, turned(l, controller.LinkLeading, l.Epoch))
}

// ends returns where the logs end whose leaders have told.
func (r *report) ends() (ends []offset) {
	for _, p := range r.Partitions {
		if p.Next >= 0 {
			end := offset{place: p.place(), Offset: p.Next, Epoch: p.LastEpoch}
			if p.LogStart != nil && !kafkaproto.InternalTopic(p.Topic) {
				end.LogStart = *p.LogStart
			}
			ends = append(ends, end)
		}
	}
	return ends
}

// limitOffsets lowers the offsets of the groups that this node coordinates to the ends of their logs.
func (s *Service) limitOffsets(ctx context.Context, r *request) (any, error) {
	ends := map[place]offset{}
	for _, end := range r.Ends {
		ends[end.place] = end
	}
	shards, err := await[[]any](ctx, func(done func(any, error)) {
		s.Groups.Each(groups.Overview{}, func(values []any, err error) { done(values, err) })
	})
	if l := s.Quorum.Image().Link(r.Name); l == nil || l.State != controller.LinkPromoting {
		return nil, nil // another broker has finished it, and clients may have committed since
	}
	for _, shard := range shards {
		overview, _ := shard.([]groups.GroupOverview)
		for _, g := range overview {
			err = errors.Join(err, s.writeOffsets(ctx, g.Group, aheadOf(ends, g), func(some []groups.CommitOffset) any {
				return groups.LimitOffsets{Group: g.Group, Ends: some}
			}))
		}
	}
	return nil, err
}

// aheadOf returns the ends that a group is ahead of.
func aheadOf(ends map[place]offset, g groups.GroupOverview) (rows []groups.CommitOffset) {
	for _, t := range g.Topics {
		for _, p := range t.Partitions {
			if end, ok := ends[place{t.Topic, int32(p.Partition)}]; ok && int64(p.Offset) > end.Offset {
				rows = append(rows, end.commit(t.TopicID))
			}
		}
	}
	return rows
}
