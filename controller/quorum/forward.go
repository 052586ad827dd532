package quorum

import (
	"context"
	"time"

	"github.com/streambus/streambus/controller"
	"github.com/streambus/streambus/internal/backoff"
	"github.com/streambus/streambus/kafkaproto"
)

// Backoff before a command is retried. A change of leadership ends the wait early.
const (
	minRetryBackoff = 5 * time.Millisecond
	maxRetryBackoff = 80 * time.Millisecond
)

// maxForwardTimeout limits how long the controller works on a forwarded command that has no earlier deadline.
const maxForwardTimeout = 60 * time.Second

// forward sends a command to the active controller on another node, and waits until the local watchers have seen its
// effect. It returns errRetry if the command was certainly not executed, and errUnknownOutcome if it may have been.
func (q *Quorum) forward(ctx context.Context, leader leadership, c controller.Command) (any, error) {
	body, err := controller.EncodeCommand(nil, c)
	if err != nil {
		return nil, kafkaproto.ErrUnknownServerError.With("%w", err)
	}
	if len(body) > maxFrame-frameHeader-maxCommandHeader {
		return nil, errTooLarge
	}
	via := q.commandLink
	if _, isHeartbeat := c.(controller.BrokerHeartbeat); isHeartbeat {
		via = q.heartbeatLink
	}
	var mayArriveUntil time.Time
	f, err := via.exchange(ctx, leader, func(l *link, abort <-chan struct{}) (f frame, err error) {
		f, mayArriveUntil, err = l.command(ctx, body, abort)
		return f, err
	})
	if err != nil {
		if !changesNothing(c, q.LatestImage()) { // a routine heartbeat must be retried at once, to keep the lease
			via.awaitArrivalWindow(leader, mayArriveUntil)
		}
		return nil, err
	}
	index, payload, ok := f.splitIndex()
	if !ok || f.kind != respValue && f.kind != respFailure {
		return nil, errUnknownOutcome
	}
	q.follower.committedIndex.Store(index)
	if err := q.feed.wait(ctx, index); err != nil {
		return nil, errTimeout(err)
	}
	if f.kind == respFailure {
		failure, decodeErr := controller.DecodeError(payload)
		if decodeErr != nil || failure == nil {
			return nil, errUnknownOutcome
		}
		return nil, failure
	}
	value, err := controller.DecodeResult(c, payload)
	if err != nil {
		return nil, errUnknownOutcome
	}
	return value, nil
}

// requestLeader sends one request to the leader. It returns errRetry and errUnknownOutcome as forward does, or
// REQUEST_TIMED_OUT.
func (q *Quorum) requestLeader(ctx context.Context, via *leaderLink, leader leadership, kind byte, body []byte) (frame, error) {
	return via.exchange(ctx, leader, func(l *link, abort <-chan struct{}) (frame, error) { return l.request(ctx, kind, body, abort) })
}

// exchange is requestLeader for a function that sends the request. abort is closed when another node becomes the leader.
func (via *leaderLink) exchange(ctx context.Context, leader leadership, send func(l *link, abort <-chan struct{}) (frame, error)) (frame, error) {
	q := via.q
	leaderCtx, cancel := context.WithCancel(ctx)
	defer cancel()
	go q.cancelOnNewLeader(leaderCtx, leader, cancel)
	l, err := via.get(leaderCtx, leader)
	if err != nil {
		return frame{}, errRetry
	}
	if via == q.heartbeatLink {
		q.follower.reportProgress(ctx, l)
	}
	f, err := send(l, leaderCtx.Done())
	switch {
	case err == errNotSent, err == nil && f.kind == respNotLeader:
		return frame{}, errRetry
	case ctx.Err() != nil && err != nil:
		return frame{}, errTimeout(ctx.Err())
	case err != nil, f.kind == respUnknownOutcome:
		return frame{}, errUnknownOutcome
	}
	return f, nil
}

// cancelOnNewLeader calls cancel when another node becomes the leader, so that callers do not wait for a leader that
// hangs. It also returns, and calls cancel, when ctx ends or the quorum closes.
func (q *Quorum) cancelOnNewLeader(ctx context.Context, leader leadership, cancel func()) {
	defer cancel()
	for {
		current, changed := q.leader.watch()
		if current.known && current.server != leader.server {
			return
		}
		select {
		case <-changed:
		case <-ctx.Done():
			return
		case <-q.closing:
			return
		}
	}
}

// timeout returns the caller's remaining time, at most maxForwardTimeout.
func timeout(ctx context.Context) time.Duration {
	if end, ok := ctx.Deadline(); ok {
		return min(maxForwardTimeout, time.Until(end))
	}
	return maxForwardTimeout
}

// millisLeft returns the timeout of reqCommand. It is at least 1.
func millisLeft(ctx context.Context) uint32 { return uint32(max(timeout(ctx).Milliseconds(), 1)) }

// backOff waits before the next attempt, or until the leader changes.
func (q *Quorum) backOff(ctx context.Context, leader leadership, attempt int) error {
	wait := backoff.Delay(minRetryBackoff, maxRetryBackoff, attempt)
	t := q.options.Env.Clock.NewTimer(wait)
	defer t.Stop()
	current, changed := q.leader.watch()
	if current != leader {
		return nil
	}
	select {
	case <-t.C():
		return nil
	case <-changed:
		return nil
	case <-ctx.Done():
		return errTimeout(ctx.Err())
	case <-q.closing:
		return errClosed
	case <-q.fatal.done:
		return errStoreFailed
	}
}
