package link

// An orphan is a mirror whose topic the source has deleted. The clients of a forwarding link must see the source's topics, including a new
// one with the same name, so an orphan is removed without an operator:
//
//  1. Each node hides it from clients when it next reads the source's metadata (sourceView).
//  2. The leader of each partition saves all its records in TOPIC.lost, and then reports the partition as saved.
//  3. A sync deletes it once all partitions are saved, and creates the mirror of its successor.
//
// In the other modes an orphan only stops, and `link recopy` deletes it.

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"time"

	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/streambus/streambus/controller"
	"github.com/streambus/streambus/kafkaproto"
)

// orphanDelay is how long the source must lack a topic before step 2. One of its brokers may not know a new topic yet.
const orphanDelay = time.Second

var (
	errOrphanSaving = errors.New("the source has deleted the topic; saving the mirror's records")
	errOrphanSaved  = errors.New("the source has deleted the topic; the mirror's records are saved, and it is about to be deleted")
)

// orphans returns those of a forwarding link. image must be older than topics, the source's list of all topics.
func (s *source) orphans(image *controller.Image, topics []kmsg.MetadataResponseTopic) []*controller.Topic {
	if !s.Forwarding {
		return nil
	}
	exists := make(map[kafkaproto.TopicID]bool, len(topics))
	for _, t := range topics {
		exists[t.TopicID] = true
	}
	return slices.DeleteFunc(mirrorsOf(image, s.opened.Name), func(t *controller.Topic) bool { return t.Internal || exists[t.Origin.SourceID] })
}

// isOrphan reports whether a mirror must be saved. t is the source's metadata for its name. A topic that the link's user may not
// describe has another error.
func (c *copier) isOrphan(m *mirror, t *kmsg.MetadataResponseTopic) bool {
	return c.Forwarding && t != nil && !kafkaproto.InternalTopic(m.Topic) &&
		(t.ErrorCode == kafkaproto.ErrUnknownTopicOrPartition.Num || t.ErrorCode == 0 && t.TopicID != m.sourceID)
}

// saveOrphan is step 2, in place of assignOne.
func (c *copier) saveOrphan(ctx context.Context, m *mirror) error {
	c.mu.Lock()
	defer c.mu.Unlock()
	switch {
	case errors.Is(m.err, errOrphanSaved):
		return errOrphanSaved
	case m.orphanedAt.IsZero():
		m.orphanedAt = c.now()
		c.upstream.Refresh(false)
		return errOrphanSaving
	case c.now().Sub(m.orphanedAt) < orphanDelay:
		return errOrphanSaving
	}
	m.verifying = true
	c.all.Go(func() {
		err := c.saveAllRecords(ctx, m)
		c.retryLater(m, err)
		c.mu.Lock()
		defer c.mu.Unlock()
		m.verifying = false
		if errors.Is(err, errOrphanSaved) {
			c.upstream.topics.reload()
		}
	})
	return nil
}

// saveAllRecords returns errOrphanSaved on success.
func (c *copier) saveAllRecords(ctx context.Context, m *mirror) error {
	select {
	case c.verifications <- struct{}{}:
		defer func() { <-c.verifications }()
	case <-ctx.Done():
		return ctx.Err()
	}
	records, err := remote{copier: c, mirror: m}.saveLostFrom(ctx, 0)
	if err != nil {
		return fmt.Errorf("the source has deleted the topic: %w; if you do not need the records, run `streambus link recopy %s --force`", err, m.Topic)
	}
	c.recordTruncation(m, fmt.Sprintf("the source has deleted the topic; %d records are saved in %s", records, m.Topic+lostSuffix))
	return errOrphanSaved
}

// deleteSavedOrphans is step 3. It reports whether it has deleted a mirror.
func (s *source) deleteSavedOrphans(ctx context.Context, orphans []*controller.Topic) (deleted bool, errs error) {
	if len(orphans) == 0 {
		return false, nil
	}
	reports := s.gather(ctx).byPartition()
	for _, t := range orphans {
		isUnsaved := func(p *controller.Partition) bool {
			report := reports[topicPartition{Topic: t.Name, Partition: int32(p.ID)}]
			return report == nil || !report.Saved
		}
		if slices.ContainsFunc(t.Partitions, isUnsaved) || s.following() == nil {
			continue
		}
		err := s.deleteMirror(ctx, controller.DeleteTopic{ID: t.ID})
		if err == nil {
			s.Logger.Warn("deleted a mirror whose topic the source has deleted", "link", s.opened.Name, "topic", t.Name, "saved_in", t.Name+lostSuffix)
		}
		if !errors.Is(err, kafkaproto.ErrUnknownTopicID) { // another node was first
			errs = errors.Join(errs, wrapError("cannot delete the mirror of the deleted topic "+t.Name, err))
		}
		deleted = deleted || err == nil
	}
	return deleted, errs
}

func (s *source) deleteMirror(ctx context.Context, t controller.DeleteTopic) error {
	results, err := submit[[]controller.DeleteTopicResult](ctx, s.Service, controller.DeleteTopics{Topics: []controller.DeleteTopic{t}})
	for _, result := range results {
		err = errors.Join(err, result.Err)
	}
	return err
}

// planWithoutOrphans is planTopics after step 3.
func (s *source) planWithoutOrphans(ctx context.Context) (*plan, error) {
	p, err := s.planTopics(ctx)
	if err != nil {
		return nil, err
	}
	deleted, deletionErr := s.deleteSavedOrphans(ctx, p.orphans)
	if deleted {
		p, err = s.planTopics(ctx)
	}
	if err == nil && deletionErr != nil {
		p.rejected = append(p.rejected, deletionErr)
	}
	return p, err
}

// lostTopics names the topics of lost records, which a forwarding standby does not list.
func (s *source) lostTopics() []string {
	var names []string
	for t := range s.Quorum.Image().Topics() {
		if t.KeepsLost() {
			names = append(names, t.Name)
		}
	}
	return names
}

func (s *source) noteLostTopics(f *findings) {
	if names := s.lostTopics(); len(names) > 0 {
		f.note("records that the source has deleted or lost are kept in %s: delete these topics when you no longer need them", listOf(names))
	}
}

// checkLostTopics objects because a switch makes them visible to running consumers.
func (s *source) checkLostTopics() error {
	if names := s.lostTopics(); len(names) > 0 {
		return fmt.Errorf("after the switch, consumers that subscribe by pattern could read the records that the source has deleted or lost: "+
			"save what you need from %s, and delete these topics", listOf(names))
	}
	return nil
}

// recopy serves `link recopy`, whose r.Name is that of a mirror.
func (s *Service) recopy(ctx context.Context, r *request) (any, error) {
	t, ok := s.Quorum.Image().Topic(r.Name)
	if !ok || t.MirroredBy() == "" {
		return nil, fmt.Errorf("this cluster has no mirror %.249q", r.Name)
	}
	l, run, err := s.find(ctx, t.MirroredBy())
	if err != nil {
		return nil, err
	}
	if l.State != controller.LinkFollowing || !l.Paired && l.Deadline != 0 {
		return nil, fmt.Errorf("link %s is switching: try again", l.Name)
	}
	m, err := run.metadata(ctx, []string{run.sourceName(t.Name)})
	if err != nil {
		return nil, wrapError("the mirror may be the only copy", err)
	}
	if !r.Force && (len(m.Topics) != 1 || m.Topics[0].TopicID != t.Origin.SourceID) {
		return nil, fmt.Errorf("the source no longer has the topic of mirror %s, which may be the only copy: --force deletes it anyway", t.Name)
	}
	if !r.DryRun {
		err = run.deleteMirror(ctx, controller.DeleteTopic{Name: t.Name}) // by id, __transaction_state would skip the check of its replicas
	}
	return commandResponse(r, fmt.Sprintf("mirror %s is deleted with its records; link %s copies the source's topic again, if there is one", t.Name, l.Name)), err
}
