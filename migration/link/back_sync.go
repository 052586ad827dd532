package link

import (
	"context"
	"errors"
	"fmt"
	"strings"
	"time"

	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/streambus/streambus/controller"
	"github.com/streambus/streambus/internal/system/env"
	"github.com/streambus/streambus/kafkaproto"
	"github.com/streambus/streambus/migration/link/internal/copyback"
	"github.com/streambus/streambus/migration/link/internal/copying"
)

// backSync is the periodic task that prepares the source's topics and access rules, and sets its groups' offsets. While writes are rejected, only the
// command does so.
type backSync struct {
	*source
	failingSince time.Time // zero unless the last run has failed
}

// sync returns a transient error only once it has lasted for copyback.StallGrace.
func (s *backSync) sync(ctx context.Context, l *controller.Link) error {
	found, err := s.run(ctx, l)
	switch {
	case err == nil:
		s.failingSince = time.Time{}
	case s.failingSince.IsZero():
		s.failingSince = s.now()
	}
	if !copying.IsStopped(err) && s.now().Sub(s.failingSince) < copyback.StallGrace {
		return found
	}
	return errors.Join(found, err)
}

// run returns the topics and groups that wait for an operator, apart from its own error.
func (s *backSync) run(ctx context.Context, l *controller.Link) (found, _ error) {
	if !MayReturn(l) || isGoingBack(l) {
		return nil, nil
	}
	b := &backRun{source: s.source}
	b.load(l)
	if !b.isCopying() || !s.copies("acls") { // otherwise prepareSource records the same
		s.observeSource(ctx)
	}
	if !b.isCopying() {
		if b.record.Copying != "" {
			return fmt.Errorf("this cluster was restored from a backup, and no longer copies to the source: run `streambus link back %s` with --copy or --cancel", l.Name), nil
		}
		return nil, nil
	}
	p, err := b.prepareTopics(ctx)
	if !b.isCopying() || isGoingBack(&b.link) {
		return nil, nil
	}
	if p == nil {
		return nil, err
	}
	// After late writes, the source may be in use, and its groups must not skip them.
	if len(b.switched.Unsaved) == 0 {
		err = errors.Join(err, b.setOffsets(ctx, p))
	}
	return errors.Join(conflictAtSource(p.conflicts), b.checkAccess(p, func(*backTopic) bool { return true })), errors.Join(err, s.recordSwitchedOffsets(ctx))
}

// observeSource records the source's offsets and access rules after a switch, so that a later copy can recognize the changes of each cluster.
// The source may be retired, so errors are left to the next call.
func (s *source) observeSource(ctx context.Context) {
	b := &backRun{source: s, link: s.opened}
	if b.reload() != nil || !MayReturn(&b.link) || isGoingBack(&b.link) {
		return
	}
	ctx, cancel := context.WithTimeout(ctx, settleTimeout)
	defer cancel()
	_ = s.recordSwitchedOffsets(ctx)
	a, _ := s.readAccess(ctx)
	if changed, _ := b.syncAccess(ctx, a); changed {
		_ = b.store(ctx)
	}
}

// prepareTopics plans what the copying needs, and prepares the source for it. An error that concerns some topics comes with a plan.
func (b *backRun) prepareTopics(ctx context.Context) (p *backPlan, err error) {
	const attempts = 3
	for range attempts {
		p, err = b.prepareOnce(ctx)
		if !errors.Is(err, errTopicsChanged) && !errors.Is(err, kafkaproto.ErrInvalidUpdateVersion) {
			break
		}
		env.Sleep(ctx, b.Env.Clock, copyback.PollInterval)
	}
	return p, err
}

func (b *backRun) prepareOnce(ctx context.Context) (*backPlan, error) {
	err := b.reload()
	if err != nil || !b.isCopying() {
		return nil, err
	}
	p, err := b.planCopy(ctx)
	if err != nil {
		return nil, err
	}
	err = errors.Join(b.prepareSource(ctx, p), p.omitted)
	if p.err() != nil {
		err = errors.Join(copying.Stopped(p.err()), err)
	}
	return p, err
}

// prepareSource creates topics, aborts transactions and replaces configs at the source, and records which topics are ready. It returns an
// error after a change that the plan lacks. A topic that fails does not hold up the others.
func (b *backRun) prepareSource(ctx context.Context, p *backPlan) error {
	err := b.createMarksTopic(ctx)
	if err != nil {
		return err
	}
	changed := b.switched.Producer == nil
	err = b.initProducer(ctx)
	if err != nil {
		return err
	}
	accessChanged, accessErr := b.syncAccess(ctx, p.access)
	changed = changed || accessChanged
	errs := errors.Join(accessErr, b.createTopics(ctx, p, false), b.extendTopics(ctx, p, false), b.abortSpanning(ctx, p, false))
	ready, err := b.relaxConfigs(ctx, p)
	for _, t := range p.topics {
		if b.isUsable(t) {
			changed = b.recordTopic(p, t, ready[t]) || changed
		}
	}
	if changed && !isGoingBack(&b.link) { // which drops the deleted topics
		b.registerTopics(b.Quorum.Image())
	}
	if changed {
		err = errors.Join(err, b.store(ctx))
	}
	return errors.Join(errs, err)
}

// isUsable reports whether the source is known to have the topic, without any other's records.
func (b *backRun) isUsable(t *backTopic) bool {
	isKnown := t.there.TopicID == t.ID || b.copyOf(t) != nil
	return t.exists() && !t.isOther && (isKnown || !t.unlisted)
}

// recordTopic reports whether it has changed the record.
func (b *backRun) recordTopic(p *backPlan, t *backTopic, ready bool) (changed bool) {
	copied := b.copyOf(t)
	if copied == nil {
		copied = &topicCopy{Name: t.Name, ID: kafkaproto.TopicID(t.there.TopicID).String()}
		b.record.Topics[t.ID.String()] = copied
		changed = true
	}
	if (ready || copied.Ready) && !copied.Compacted && strings.Contains(t.configs.text("cleanup.policy"), "compact") {
		copied.Compacted = true
		changed = true
	}
	switch policy := b.node().TopicConfig(p.local.image, t.Name, "cleanup.policy"); {
	case t.keepsLess && copied.Ready:
		copied.Ready = false
	case ready && (!copied.Ready || copied.Policy == nil || *copied.Policy != policy):
		copied.Ready = true
		copied.Policy = &policy
	default:
		return changed
	}
	return true
}

// copyOf returns nil unless the record names the topic that the source has now.
func (b *backRun) copyOf(t *backTopic) *topicCopy {
	if copied := b.record.Topics[t.ID.String()]; copied != nil && copied.ID == kafkaproto.TopicID(t.there.TopicID).String() {
		return copied
	}
	return nil
}

// initProducer obtains the producer ID, which the caller stores.
func (b *backRun) initProducer(ctx context.Context) error {
	if b.switched.Producer != nil {
		return nil
	}
	resp, err := kmsg.NewPtrInitProducerIDRequest().RequestWith(ctx, b.source)
	if err == nil {
		err = b.rejection(resp.ErrorCode, nil, "IdempotentWrite", "--cluster")
	}
	if err == nil {
		b.switched.Producer = &resp.ProducerID
	}
	return err
}
