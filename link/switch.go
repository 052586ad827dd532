package link

// Switchover of paired clusters, driven by a broker of the standby:
//
//  1. hold: the source pauses writes and returns all log end offsets.
//  2. This cluster waits until it has committed up to those offsets.
//  3. hand over: the source becomes the standby, with the next epoch. This one event decides the switch.
//  4. This cluster sees that epoch, and becomes active.
//
// The broker may die at any step. Before 3 the source takes writes again at its deadline, which changes its link's version, so that a late
// request to hand over is rejected. After 3 another broker does step 4 (syncState). At no time do both take writes.

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"
	"time"

	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/streambus/streambus/controller"
	"github.com/streambus/streambus/link/wire"
	"github.com/streambus/streambus/security"
)

const (
	maxHold       = 20 * time.Second // below the 30 s after which clients give up a request
	settleTimeout = 5 * time.Second  // for partitions that wait for an election, before a switch
)

const notSwitched = "switch cancelled; the source accepts writes again"

func holdOf(r *request) (time.Duration, error) {
	if r.HoldMillis <= 0 || r.HoldMillis > maxHold.Milliseconds() {
		return 0, fmt.Errorf("--hold must be between 1ms and %v", maxHold)
	}
	return time.Duration(r.HoldMillis) * time.Millisecond, nil
}

func (s *Service) switchHere(ctx context.Context, r *request) (any, error) {
	l, run, err := s.findFollowing(ctx, r.Name)
	if err != nil {
		return nil, err
	}
	hold, err := holdOf(r)
	if err != nil {
		return nil, err
	}
	other, err := run.readPeerState(ctx, false)
	if err == nil && l.Paired && !r.DryRun {
		err = run.renumberCoordinators(ctx)
	}
	if err == nil {
		err = run.checkReady(ctx, l, r.MaxLag)
	}
	switch {
	case err != nil:
		return nil, err
	case !l.Paired:
		return run.switchFromIdle(ctx, l, r, hold)
	}
	if err := run.checkUsers(ctx); err != nil {
		return nil, err
	}
	began := s.now()
	var h held
	if err := run.callPeer(ctx, opHold, request{LinkRequest: r.LinkRequest}, &h); err != nil {
		return nil, err
	}
	note := fmt.Sprintf("this cluster accepts the writes of link %s, and cluster %s follows", l.Name, l.Peer)
	if r.DryRun {
		return done(r, note), nil
	}
	if err := run.takeOver(ctx, l, &h, h.Index != other.Index, hold); err != nil {
		return nil, err
	}
	took := s.now().Sub(began).Round(time.Millisecond)
	s.Logger.Info("link switched to this cluster", "link", l.Name, "took", took)
	return done(r, fmt.Sprintf("%s; requests were held for %v", note, took)), nil
}

// checkReady rejects a switch while something is not copied, a mirror does not match its source, or the copy is far behind.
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
			return fmt.Errorf("%d partitions are not being copied, such as %s: %s", lag.Stalled, all.Partitions[i].place(), all.Partitions[i].Error)
		}
		if i := slices.IndexFunc(all.Partitions, func(p partitionReport) bool { return p.Unconfirmed }); i >= 0 {
			return fmt.Errorf("timed out comparing %s with the source", all.Partitions[i].place())
		}
		return nil
	})
	if lag.Stopped == 0 && lag.RecordsBehind > maxLag {
		return fmt.Errorf("the copy is %d records and %.1f s behind, and --max-lag is %d", lag.RecordsBehind, lag.SecondsBehind, maxLag)
	}
	return err
}

// checkUsers rejects to send clients to a cluster at which they can't log in. No request tells the keys of users, so a link can't copy them.
func (s *source) checkUsers(ctx context.Context) error {
	resp, err := kmsg.NewPtrDescribeUserSCRAMCredentialsRequest().RequestWith(ctx, s)
	if err != nil {
		return err
	}
	errs := []error{s.sourceError(resp.ErrorCode, "Describe", "--cluster")}
	for _, user := range resp.Results {
		for _, c := range user.CredentialInfos {
			if m := security.ScramMechanism(c.Mechanism); s.Quorum.Image().ScramCredential(user.User, m) == nil {
				errs = append(errs, fmt.Errorf("user %s has no %v credentials in this cluster: create them with `streambus user add`", user.User, m))
			}
		}
	}
	return errors.Join(errs...)
}

// held answers opHold.
type held struct {
	Version int64    `json:"version"` // of the link that holds
	Index   uint64   `json:"index"`   // of the metadata before
	Ends    []offset `json:"ends"`
}

// takeOver is steps 2 to 4. changed says that the source's metadata is newer than what was copied.
func (s *source) takeOver(ctx context.Context, l *controller.Link, h *held, changed bool, hold time.Duration) (err error) {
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
		return about(notSwitched, err)
	}
	// The source has handed over, or may have.
	return s.retry(ctx, settleTimeout, func() error {
		var asking error
		if now := s.following(); now != nil {
			asking = s.followEpoch(ctx, now)
		}
		if s.following() == nil {
			return nil
		}
		return errors.Join(errors.New("switch outcome unknown; if the source has handed over, this cluster leads as soon as it reconnects: see `link describe`"), err, asking)
	})
}

// awaitEnds returns when the mirrors have committed all up to the source's ends, and have nothing else.
func (s *source) awaitEnds(ctx context.Context, ends []offset, within time.Duration) error {
	return s.retry(ctx, within, func() error {
		here := s.gather(ctx).byPlace()
		for _, end := range ends {
			switch p := here[end.place]; {
			case p == nil:
				return fmt.Errorf("%s has no mirror: it is new, or the link's user may not read it", end.place)
			case p.End != end.Offset || p.Next != end.Offset:
				return fmt.Errorf("timed out after %v: %s ends at offset %d here, but at %d on the source", within, end.place, p.End, end.Offset)
			case p.LogStart != nil && *p.LogStart < end.LogStart:
				return fmt.Errorf("timed out after %v: %s still has offsets %d to %d, which the source has deleted", within, end.place, *p.LogStart, end.LogStart-1)
			case p.LastEpoch != end.Epoch && p.LastEpoch >= 0 && end.Epoch >= 0:
				return fmt.Errorf("%s has diverged from the source: the last leader epochs differ", end.place)
			case p.State != wire.LinkCopying || p.Missing != "":
				return fmt.Errorf("%s is not known to match the source: %s", end.place, cmp.Or(p.Error, p.Missing))
			}
		}
		return nil
	})
}

// findPaired is find for requests of the other cluster.
func (s *Service) findPaired(ctx context.Context, r *request) (*controller.Link, *running, error) {
	l, run, err := s.find(ctx, r.Name)
	if err == nil && (!l.Paired || l.Peer != r.Caller) {
		err = fmt.Errorf("link %s is not paired with cluster %s", l.Name, r.Caller)
	}
	return l, run, err
}

// hold is step 1.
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
		return held{}, about("checking the --back connection", err)
	}
	h := held{Version: l.Version + 1, Index: s.Quorum.Image().LastIndex()}
	c := turned(l, controller.LinkHolding, l.Epoch)
	c.Link.Deadline = s.now().Add(hold).UnixMilli()
	if err := s.alter(ctx, c); err != nil {
		return nil, err
	}
	err = s.retry(ctx, min(hold, settleTimeout), func() error {
		all := run.gather(ctx)
		if h.Ends = all.ends(); len(h.Ends) < len(all.Partitions) {
			return errors.Join(fmt.Errorf("%d partitions have no reachable leader", len(all.Partitions)-len(h.Ends)), all.silent)
		}
		return nil
	})
	if err != nil {
		r.Version = h.Version
		if _, releasing := s.release(ctx, r); releasing != nil {
			return nil, errors.Join(err, releasing)
		}
		return nil, about(notSwitched, err)
	}
	return h, nil
}

// checkBackConnection finds out whether this cluster can read the topics of the one that follows it now.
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

// release ends a hold. Without an error this cluster has not handed over, and will not for that hold.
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
	return nil, s.alter(ctx, turned(l, controller.LinkLeading, l.Epoch))
}

// handOver is step 3.
func (s *Service) handOver(ctx context.Context, r *request) (any, error) {
	l, _, err := s.findPaired(ctx, r)
	if err != nil {
		return nil, err
	}
	if l.State != controller.LinkHolding || l.Version != r.Version {
		return nil, errors.New("the --hold timeout has expired")
	}
	c := turned(l, controller.LinkFollowing, l.Epoch+1)
	c.PeerEpoch, c.Copied, c.Link.Seen = r.PeerEpoch, r.Copied, r.Seen
	c.Link.Deadline = s.now().Add(relayFor).UnixMilli()
	return nil, s.alter(ctx, c)
}
