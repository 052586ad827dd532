package link

// The switchover of a forwarding standby. README.md has its steps, and why it loses no acknowledged write.

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"sync"
	"time"

	"github.com/streambus/streambus/controller"
	"github.com/streambus/streambus/internal/system/env"
	"github.com/streambus/streambus/kafkaproto"
)

var errHoldExpired = errors.New("the --hold timeout has expired")

// switchLive serves `link switch` for a forwarding link, once checkReady has passed.
func (s *source) switchLive(ctx context.Context, l *controller.Link, r *request, hold time.Duration) (any, error) {
	if r.IdleMillis > directWindow.Milliseconds() {
		return nil, fmt.Errorf("a forwarding link always checks the last %v for direct writes: --idle cannot be longer", directWindow)
	}
	f := &findings{}
	err := s.checkCoordinatorTopics(ctx, f)
	if err != nil { // Force does not override the loss of all offsets
		return nil, err
	}
	s.checkOffsets(ctx, f)
	f.add(s.checkSwitch(ctx, l)) // last, because its results age fastest
	notes, err := f.verdict(r.Force)
	if err == nil {
		err = s.callEveryBroker(ctx, opReport)
	}
	if err != nil {
		return nil, err
	}
	lowered, err := s.adoptTransactionVersion(ctx, r.DryRun)
	if err != nil {
		return nil, err
	}
	notes = slices.Concat([]string{fmt.Sprintf("this cluster accepts the writes of link %s; forwarding and copying have ended", l.Name)}, notes, lowered)
	if r.DryRun {
		return commandResponse(r, notes...), nil
	}
	began := s.now()
	paused := s.following()
	if paused == nil || s.holding(paused) {
		return nil, errors.New("another switch is in progress")
	}
	deadline := began.Add(hold)
	if err := s.takeOverLive(ctx, paused, deadline, r.Force); err != nil {
		if err := s.cancelLive(ctx, deadline, err); err != nil {
			return nil, err
		}
	}
	took := s.now().Sub(began).Round(time.Millisecond)
	s.Logger.Info("link switched to this cluster", "link", l.Name, "took", took)
	notes[0] += fmt.Sprintf("; requests were held for %v", took)
	return commandResponse(r, notes...), nil
}

const newestTransactionVersion = 2

// adoptTransactionVersion lowers transaction.version to the level that the clients have negotiated.
func (s *source) adoptTransactionVersion(ctx context.Context, dryRun bool) (notes []string, _ error) {
	versions, err := s.readVersions(ctx)
	if err != nil || versions.Transactions >= newestTransactionVersion {
		return nil, err
	}
	update := controller.FeatureUpdate{Name: controller.TransactionVersion, Level: versions.Transactions, Type: controller.SafeDowngrade}
	if s.Quorum.Image().Features()[update.Name] > update.Level { // a cancelled switch has lowered it already
		_, err = s.Quorum.Submit(ctx, controller.UpdateFeatures{Updates: []controller.FeatureUpdate{update}, ValidateOnly: dryRun})
	}
	const note = "%s is %d, as at the source: raise it later with `streambus feature upgrade %[1]s=%[3]d`"
	return []string{fmt.Sprintf(note, update.Name, update.Level, newestTransactionVersion)}, err
}

// takeOverLive performs steps 1 to 4. The deadline also identifies the attempt.
func (s *source) takeOverLive(ctx context.Context, l *controller.Link, deadline time.Time, force bool) error {
	left := func() time.Duration { return deadline.Sub(s.now()).Round(time.Millisecond) }
	step := func(name string) { s.Logger.Info("live switch progressed", "link", s.opened.Name, "step", name) }
	c := controller.AlterLink{Link: *l}
	c.Link.Deadline = deadline.UnixMilli()
	if err := s.alter(ctx, c); err != nil {
		return err
	}
	step("paused")
	if err := s.callEveryBroker(ctx, opSettle); err != nil {
		return err
	}
	if err := s.drainLive(ctx, l, left); err != nil {
		return err
	}
	step("drained")

	l = s.following()
	if l == nil || l.Deadline != deadline.UnixMilli() || left() <= 0 {
		return errHoldExpired
	}
	c.Link = *l
	c.Link.State = controller.LinkHolding
	if err := s.alter(ctx, c); err != nil {
		return err
	}
	c.Link.Version++
	step("sealed")
	all, err := s.verifySealed(ctx, left())
	if err != nil {
		return err
	}
	known, err := s.gatherClients(ctx)
	if err == nil && !force { // a direct producer may have written since checkSwitch
		err = errors.Join(known.checkWrites(), s.checkOpenTransactions(ctx, known, all))
	}
	if err != nil {
		return err
	}
	step("verified")
	c = stateChange(&c.Link, controller.LinkLeading, l.Epoch+1)
	s.recordSwitch(&c.Link, all)    // for switchRecord.Switched, which needs all open transactions
	for i := range all.Partitions { // forwarded transactions continue here, so they are no late writes if the source commits them too
		all.Partitions[i].Open = known.directTransactions(&all.Partitions[i])
	}
	s.recordSwitch(&c.Link, all)
	return s.alter(ctx, c)
}

// callEveryBroker includes fenced brokers, which may still reach clients and the source. A broker that responds has this node's metadata.
func (s *source) callEveryBroker(ctx context.Context, op string) (errs error) {
	var mu sync.Mutex
	inParallel(slices.Collect(s.Quorum.Image().Brokers()), maxConcurrentPartitions, func(b *controller.Broker) {
		_, err := callNode[any](ctx, s, b.ID, op, request{})
		mu.Lock()
		defer mu.Unlock()
		errs = errors.Join(errs, err)
	})
	return wrapError("a live switch needs every registered broker", errs)
}

// settle serves opSettle. It waits for the responses to forwarded requests, whose clients would otherwise have to send them again.
func (s *Service) settle(ctx context.Context, _ *request) (any, error) {
	return nil, s.retry(ctx, settleTimeout, func() error {
		if n := s.upstream.pending.Load(); n > 0 {
			return fmt.Errorf("the source has not responded to %d forwarded requests", n)
		}
		return nil
	})
}

// cancelLive resumes forwarding after takeOverLive has failed. It returns nil if step 4 was applied after all. It changes the link's version
// even if it sees no hold, so that no delayed step can follow.
func (s *source) cancelLive(ctx context.Context, deadline time.Time, cause error) error {
	switched := false
	err := s.retry(ctx, settleTimeout, func() error {
		l := s.Quorum.Image().Link(s.opened.Name)
		switch {
		case l == nil || l.State == controller.LinkPromoting:
			return errors.New("the link was deleted or promoted")
		case l.State == controller.LinkLeading:
			switched = true
			return nil
		case s.holding(l) && l.Deadline != deadline.UnixMilli():
			return errors.New("another switch is in progress")
		}
		return s.alter(ctx, stateChange(l, controller.LinkFollowing, l.Epoch))
	})
	switch {
	case err != nil:
		return errors.Join(errors.New("switch outcome unknown; unless the link is leading, forwarding resumes by itself: see `link describe`"), cause, err)
	case switched:
		return nil
	}
	if errors.Is(cause, kafkaproto.ErrInvalidUpdateVersion) && s.now().After(deadline) {
		cause = errHoldExpired
	}
	s.Logger.Warn("switch failed; forwarding again", "link", s.opened.Name, "error", cause)
	return wrapError(notSwitched, cause)
}

// cancelOverdueSwitches runs on every broker, so that clients need not wait until a failed driver is fenced.
func (s *source) cancelOverdueSwitches(ctx context.Context) {
	for s.Forwarding && env.Sleep(ctx, s.Env.Clock, stateInterval) {
		l := s.Quorum.Image().Standby()
		if l == nil || l.Deadline == 0 || s.holding(l) {
			continue
		}
		limited, cancel := context.WithTimeout(ctx, nodeTimeout)
		err := s.alter(limited, stateChange(l, controller.LinkFollowing, l.Epoch))
		cancel()
		switch {
		case err == nil:
			s.Logger.Warn("switch timed out; forwarding again", "link", l.Name)
		case s.Retrying != nil && ctx.Err() == nil && !errors.Is(err, kafkaproto.ErrInvalidUpdateVersion):
			s.Retrying("link_sync_state", err, "link", l.Name)
		}
	}
}
