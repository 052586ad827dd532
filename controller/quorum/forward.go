package quorum

import (
	"context"
	"sync/atomic"
	"time"

	"github.com/streambus/streambus/controller"
	"github.com/streambus/streambus/internal/concurrency/backoff"
	"github.com/streambus/streambus/kafkaproto"
)

// Backoff before a command is retried. A change of leadership ends the wait early.
const (
	minRetryBackoff = 5 * time.Millisecond
	maxRetryBackoff = 80 * time.Millisecond
)

// maxForwardTimeout limits how long the controller works on a forwarded command that has no earlier deadline.
const maxForwardTimeout = 60 * time.Second

// forwarder sends requests to the active controller on another node. Heartbeats have their own connection, so that
// commands cannot delay them.
type forwarder struct {
	q          *Quorum
	commands   *leaderLink
	heartbeats *leaderLink

	lastHeartbeat atomic.Uint64 // see numberHeartbeat
}

// forward sends a command to the active controller on another node, and waits until the local watchers have seen its
// effect. It returns errRetry if the command was certainly not executed, and errUnknownOutcome if it may have been.
func (w *forwarder) forward(ctx context.Context, leader leadership, c controller.Command) (any, error) {
	q := w.q
	body, err := controller.EncodeCommand(nil, c)
	if err != nil {
		return nil, kafkaproto.ErrUnknownServerError.With("%w", err)
	}
	if len(body) > maxFrame-frameHeader-maxCommandHeader {
		return nil, errTooLarge
	}
	via := w.commands
	if _, _, ok := renewedSession(c); ok {
		via = w.heartbeats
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

// renewedSession returns the broker of a command that belongs on the heartbeat connection. Those are all that can unfence
// it, so an unfenced broker always has a connection whose end reveals its death, and suspends its lease.
func renewedSession(c controller.Command) (broker int32, epoch int64, ok bool) {
	switch c := c.(type) {
	case controller.BrokerHeartbeat:
		return c.ID, c.Epoch, true
	case controller.UnfenceBroker:
		return c.ID, c.Epoch, true
	}
	return 0, 0, false
}

// request sends one request other than a command to the leader. It returns errRetry and errUnknownOutcome as forward does, or
// REQUEST_TIMED_OUT.
func (w *forwarder) request(ctx context.Context, leader leadership, kind byte, body []byte) (frame, error) {
	return w.commands.exchange(ctx, leader, func(l *link, abort <-chan struct{}) (frame, error) { return l.request(ctx, kind, body, abort) })
}

// exchange is forwarder.request for a function that sends the request. abort is closed when another node becomes the leader.
func (via *leaderLink) exchange(ctx context.Context, leader leadership, send func(l *link, abort <-chan struct{}) (frame, error)) (frame, error) {
	q := via.q
	leaderCtx, cancel := context.WithCancel(ctx)
	defer cancel()
	go q.leader.cancelOnNewLeader(leaderCtx, leader, cancel)
	l, err := via.get(leaderCtx, leader)
	if err != nil {
		return frame{}, errRetry
	}
	if via == q.forwarder.heartbeats {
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
func (t *leaderTracker) cancelOnNewLeader(ctx context.Context, leader leadership, cancel func()) {
	defer cancel()
	for {
		current, changed := t.watch()
		if current.known && current.server != leader.server {
			return
		}
		select {
		case <-changed:
		case <-ctx.Done():
			return
		case <-t.q.closing:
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

// numberHeartbeat returns the next number if c is a routine heartbeat of this node's broker, and otherwise 0.
func (w *forwarder) numberHeartbeat(c controller.Command) uint64 {
	if h, ok := c.(controller.BrokerHeartbeat); !ok || h.ID != w.q.options.NodeID || h.WantFenced || h.WantShutdown {
		return 0
	}
	return w.lastHeartbeat.Add(1)
}

// retryDelay returns the backoff after an attempt. heartbeat is the command's result of numberHeartbeat.
//
// A broker pipelines its heartbeats, so they accumulate while there is no active controller. If all were retried
// promptly, a hundred brokers would send 10,000 requests a second to a voter that is struggling to be elected. Only the
// newest one is needed to renew the session and the lease.
func (w *forwarder) retryDelay(attempt int, heartbeat uint64) time.Duration {
	if heartbeat != 0 && heartbeat != w.lastHeartbeat.Load() {
		return min(w.q.options.Defaults.Session()/5, time.Second)
	}
	return backoff.Delay(minRetryBackoff, maxRetryBackoff, attempt)
}

// backOff waits before the next attempt, or until the leader changes.
func (w *forwarder) backOff(ctx context.Context, leader leadership, wait time.Duration) error {
	q := w.q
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
