package link

// A switchover moves the writes of paired clusters to the standby, without losing a record. A broker of the standby
// drives it, once checkReady has passed:
//
//  1. Hold. The source pauses writes, sets a deadline, and returns all log end offsets.
//  2. This cluster waits until it has replicated and committed exactly up to those offsets (see awaitEnds).
//  3. Hand over. The source becomes the standby, with the next link epoch. This one metadata change decides the
//     switchover.
//  4. This cluster sees that epoch, and starts to accept writes (see followEpoch).
//
// The source stops accepting writes in step 1, and this cluster starts only after step 3, so the two never accept
// writes at the same time. The driving broker or the network may fail at any point:
//
//   - Before step 3, the source resumes writes at its deadline. That increments its link's version, so a delayed
//     hand-over request is rejected.
//   - After step 3, the source never resumes, and syncState performs step 4 on any broker of this cluster.
//
// For example, the source's link is leading, with epoch 3 and version 10. The hold makes it version 11, and the
// hand-over request names that version. If the request arrives in time, the source follows with epoch 4, and this
// cluster leads with epoch 4. If the deadline comes first, the source leads again with epoch 3 and version 12, and
// rejects the request.
//
// A source that is not paired cannot hold its writes; see switchFromIdle and switchLive.

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"
	"time"

	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/streambus/streambus/controller"
	"github.com/streambus/streambus/migration/link/wire"
)

const (
	maxHold       = 20 * time.Second // below the clients' default request timeout of 30 s
	settleTimeout = 5 * time.Second  // max wait for elections and other transient states
)

const notSwitched = "switch cancelled; the source accepts writes again"

func holdOf(r *request) (time.Duration, error) {
	if r.HoldMillis <= 0 || r.HoldMillis > maxHold.Milliseconds() {
		return 0, fmt.Errorf("--hold must be between 1ms and %v", maxHold)
	}
	return time.Duration(r.HoldMillis) * time.Millisecond, nil
}

// switchover serves `link switch`.
func (s *Service) switchover(ctx context.Context, r *request) (any, error) {
	l, run, err := s.findFollowing(ctx, r.Name)
	if err != nil {
		return nil, err
	}
	hold, err := holdOf(r)
	if err != nil {
		return nil, err
	}
	limited, cancel := context.WithTimeout(ctx, nodeTimeout) // or the command would time out first, without an outcome
	defer cancel()
	other, err := run.readPeerState(limited, false)
	if err == nil && l.Paired && !r.DryRun {
		err = run.renumberCoordinators(ctx)
	}
	if err == nil {
		err = run.checkReady(ctx, l, r.MaxLag)
	}
	switch {
	case err != nil:
		return nil, err
	case run.Forwarding:
		defer run.observeSource(ctx)
		return run.switchLive(ctx, l, r, hold)
	case !l.Paired:
		defer run.observeSource(ctx)
		return run.switchFromIdle(ctx, l, r, hold)
	}
	if err := run.checkUsers(ctx); err != nil {
		return nil, err
	}
	f := &findings{}
	if other.State == controller.LinkLeading { // otherwise the source rejects the hold
		run.checkOffsets(ctx, f)
	}
	checked, err := f.verdict(r.Force)
	if err != nil {
		return nil, err
	}
	began := s.now()
	var h holdResponse
	if err := run.callPeer(ctx, opHold, request{LinkRequest: r.LinkRequest}, &h); err != nil {
		return nil, err
	}
	note := fmt.Sprintf("this cluster accepts the writes of link %s, and cluster %s follows", l.Name, l.Peer)
	if r.DryRun {
		return commandResponse(r, append([]string{note}, checked...)...), nil
	}
	if err := run.takeOver(ctx, l, &h, h.Index != other.Index, hold); err != nil {
		return nil, err
	}
	took := s.now().Sub(began).Round(time.Millisecond)
	s.Logger.Info("link switched to this cluster", "link", l.Name, "took", took)
	note += fmt.Sprintf("; requests were held for %v", took)
	return commandResponse(r, append([]string{note}, checked...)...), nil
}

// checkReady rejects a switchover if any metadata cannot be copied, a mirror is not being copied or is not confirmed to
// match its source, or the lag exceeds maxLag. These checks run before the hold, so that clients do not wait for a
// switchover that cannot succeed.
func (s *source) checkReady(ctx context.Context, l *controller.Link, maxLag int64) error {
	if err := s.syncMetadata(ctx, l); err != nil {
		return err
	}
	for _, id := range unfencedBrokers(s.Quorum.Image()) {
		if _, err := callNode[report](ctx, s, id, opReport, request{Confirm: true}); err != nil {
			return err
		}
	}
	var lag wire.LinkLag
	err := s.retry(ctx, settleTimeout, func() error {
		all := s.gather(ctx)
		lag = all.lag()
		if stops := append(all.stoppedNotes(), all.incompleteNotes()...); len(stops) > 0 {
			return errors.New(summary(stops))
		}
		if i := slices.IndexFunc(all.Partitions, func(p partitionReport) bool { return p.State != wire.LinkCopying }); i >= 0 {
			return fmt.Errorf("%d partitions are not being copied, such as %s: %s", lag.Stalled, all.Partitions[i].topicPartition(), all.Partitions[i].Error)
		}
		if i := slices.IndexFunc(all.Partitions, func(p partitionReport) bool { return p.Unconfirmed }); i >= 0 {
			return fmt.Errorf("timed out comparing %s with the source", all.Partitions[i].topicPartition())
		}
		return nil
	})
	if lag.Stopped == 0 && lag.RecordsBehind > maxLag {
		return fmt.Errorf("the copy is %d records and %.1f s behind, and --max-lag is %d", lag.RecordsBehind, lag.SecondsBehind, maxLag)
	}
	return err
}

// holdResponse is the response to opHold.
type holdResponse struct {
	Version int64    `json:"version"` // the source link's version during the hold
	Index   uint64   `json:"index"`   // the source's metadata index before the hold
	Ends    []offset `json:"ends"`
}

// takeOver performs steps 2 to 4. changed indicates that the source's metadata has changed since checkReady copied it.
//
// A failed hand-over request may still have been applied. So takeOver reports a cancellation only if the source
// confirms the release of the hold, which excludes a hand-over. In any other case it polls the source's link epoch for
// the outcome.
func (s *source) takeOver(ctx context.Context, l *controller.Link, h *holdResponse, changed bool, hold time.Duration) (err error) {
	if changed {
		err = s.syncMetadata(ctx, l)
	}
	if err == nil {
		err = s.awaitEnds(ctx, h.Ends, hold)
	}
	if now := s.following(); err == nil && now != nil {
		err = s.callPeer(ctx, opHandOver, request{
			Version: h.Version, PeerEpoch: s.Quorum.Image().HighestLeaderEpoch(), Copied: int32(len(h.Ends)), Seen: now.Seen,
		}, new(any))
	}
	if err != nil && s.callPeer(ctx, opRelease, request{Version: h.Version}, new(any)) == nil {
		return wrapError(notSwitched, err)
	}
	// The source has handed over, or may have.
	return s.retry(ctx, settleTimeout, func() error {
		var followErr error
		if now := s.following(); now != nil {
			followErr = s.followEpoch(ctx, now)
		}
		if s.following() == nil {
			return nil
		}
		return errors.Join(errors.New("switch outcome unknown; if the source has handed over, this cluster leads as soon as it reconnects: see `link describe`"), err, followErr)
	})
}

// awaitEnds waits until every mirror matches the source's partition in ends. It requires that:
//
//   - The partition has a mirror. Otherwise a whole partition would be lost.
//   - The high watermark equals the source's end, so that every record is replicated within this cluster. The log end
//     offset must equal it too, or the mirror would have records that the source lacks.
//   - The log start offset is not below the source's, or deleted records would reappear.
//   - The last leader epochs are equal, if both are known. Equal offsets alone could belong to different histories.
//   - The mirror is being copied, which implies that it has passed the comparison with the source, and lacks no records
//     at its start.
func (s *source) awaitEnds(ctx context.Context, ends []offset, timeout time.Duration) error {
	return s.retry(ctx, timeout, func() error {
		local := s.gather(ctx).byPartition()
		for _, end := range ends {
			switch p := local[end.topicPartition]; {
			case p == nil:
				return fmt.Errorf("%s has no mirror: it is new, or the link's user may not read it", end.topicPartition)
			case p.End != end.Offset || p.Next != end.Offset:
				return fmt.Errorf("timed out after %v: %s ends at offset %d here, but at %d on the source", timeout, end.topicPartition, p.End, end.Offset)
			case p.LogStart != nil && *p.LogStart < end.LogStart:
				return fmt.Errorf("timed out after %v: %s still has offsets %d to %d, which the source has deleted", timeout, end.topicPartition, *p.LogStart, end.LogStart-1)
			case p.LastEpoch != end.Epoch && p.LastEpoch >= 0 && end.Epoch >= 0:
				return fmt.Errorf("%s has diverged from the source: the last leader epochs differ", end.topicPartition)
			case p.State != wire.LinkCopying || p.Missing != "":
				return fmt.Errorf("%s is not known to match the source: %s", end.topicPartition, cmp.Or(p.Error, p.Missing))
			}
		}
		return nil
	})
}

// findPaired is find for requests of the other cluster.
func (s *Service) findPaired(ctx context.Context, r *request) (*controller.Link, *runningLink, error) {
	l, run, err := s.find(ctx, r.Name)
	if err == nil && (!l.Paired || l.Peer != r.Caller) {
		err = fmt.Errorf("link %s is not paired with cluster %s", l.Name, r.Caller)
	}
	return l, run, err
}

// hold serves step 1 on the source. It first checks that this cluster will be able to mirror the caller afterwards. If
// it cannot collect all log end offsets, it releases the hold.
func (s *Service) hold(ctx context.Context, r *request) (any, error) {
	l, run, err := s.findPaired(ctx, r)
	if err != nil {
		return nil, err
	}
	hold, err := holdOf(r)
	if err != nil {
		return nil, err
	}
	if l.State != controller.LinkLeading {
		return nil, fmt.Errorf("link %s is %s", l.Name, l.State)
	}
	if err := run.checkBackConnection(ctx); err != nil || r.DryRun {
		return holdResponse{}, wrapError("checking the --back connection", err)
	}
	h := holdResponse{Version: l.Version + 1, Index: s.Quorum.Image().LastIndex()}
	c := stateChange(l, controller.LinkHolding, l.Epoch)
	c.Link.Deadline = s.now().Add(hold).UnixMilli()
	if err := s.alter(ctx, c); err != nil {
		return nil, err
	}
	err = s.retry(ctx, min(hold, settleTimeout), func() error {
		all := run.gather(ctx)
		if h.Ends = all.ends(); len(h.Ends) < len(all.Partitions) {
			return errors.Join(fmt.Errorf("%d partitions have no reachable leader", len(all.Partitions)-len(h.Ends)), all.unreachable)
		}
		return nil
	})
	if err != nil {
		r.Version = h.Version
		if _, releaseErr := s.release(ctx, r); releaseErr != nil {
			return nil, errors.Join(err, releaseErr)
		}
		return nil, wrapError(notSwitched, err)
	}
	return h, nil
}

// checkBackConnection checks that this cluster can read the topics of its current standby, which it will mirror after
// the switchover.
func (s *source) checkBackConnection(ctx context.Context) error {
	ctx, cancel := context.WithTimeout(ctx, peerTimeout)
	defer cancel()
	m, err := s.metadata(ctx, nil)
	if err != nil {
		return err
	}
	readable := slices.ContainsFunc(m.Topics, func(t kmsg.MetadataResponseTopic) bool { return t.AuthorizedOperations&(1<<kmsg.ACLOperationRead) != 0 })
	if !readable && slices.ContainsFunc(slices.Collect(s.Quorum.Image().Topics()), func(t *controller.Topic) bool { return !t.KeepsLost() }) {
		return s.denied("Read", "--topic '*'")
	}
	return nil
}

// release ends a hold on the source. If it returns no error, this cluster has not handed over for that hold, and never
// will.
func (s *Service) release(ctx context.Context, r *request) (any, error) {
	l, _, err := s.findPaired(ctx, r)
	switch {
	case err != nil:
		return nil, err
	case l.State == controller.LinkLeading && l.Version > r.Version:
		return nil, nil
	case l.State != controller.LinkHolding || l.Version != r.Version:
		return nil, fmt.Errorf("link %s is %s", l.Name, l.State)
	}
	return nil, s.alter(ctx, stateChange(l, controller.LinkLeading, l.Epoch))
}

// handOver serves step 3 on the source. The version check ensures that the hold in which the caller read the end
// offsets has not been interrupted. The controller also checks r.Copied against the number of partitions, in case a
// topic was created during the hold.
func (s *Service) handOver(ctx context.Context, r *request) (any, error) {
	l, _, err := s.findPaired(ctx, r)
	if err != nil {
		return nil, err
	}
	if l.State != controller.LinkHolding || l.Version != r.Version {
		return nil, errors.New("the --hold timeout has expired")
	}
	c := stateChange(l, controller.LinkFollowing, l.Epoch+1)
	c.PeerEpoch, c.Copied, c.Link.Seen = r.PeerEpoch, r.Copied, r.Seen
	c.Link.Deadline = s.now().Add(relayPeriod).UnixMilli()
	return nil, s.alter(ctx, c)
}

// holding reports whether a switch has set a deadline that has not passed. The deadline is another node's wall-clock time. It is converted
// once, so whatever the clocks do, clients wait no longer than maxHold.
func (s *source) holding(l *controller.Link) bool {
	now := s.now()
	return l.Deadline != 0 && !now.After(s.holdEnd.Resolve(now, time.UnixMilli(l.Deadline), maxHold))
}
