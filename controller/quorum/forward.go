package quorum

import (
	"context"
	"encoding/binary"
	"time"

	"github.com/streambus/streambus/controller"
	"github.com/streambus/streambus/internal/backoff"
	"github.com/streambus/streambus/kafkaproto"
)

// Pauses before a command is tried again that was certainly not carried out. A change of leadership ends a pause.
const (
	firstRetry = 5 * time.Millisecond
	lastRetry  = 80 * time.Millisecond
)

// maxForward limits how long a controller works on a command of another node that has no earlier deadline.
const maxForward = 60 * time.Second

// forward passes a command on to the active controller. errRetry: it was certainly not carried out; errUnknown: it may have been.
func (q *Quorum) forward(ctx context.Context, leader leadership, c controller.Command) (any, error) {
	body := binary.BigEndian.AppendUint32(nil, millisLeft(ctx))
	body, err := controller.EncodeCommand(body, c)
	if err != nil {
		return nil, kafkaproto.ErrUnknownServerError.With("%w", err)
	}
	if len(body) > maxFrame-frameHeader {
		return nil, errTooLarge
	}
	links := q.commandLinks
	if _, beat := c.(controller.BrokerHeartbeat); beat {
		links = q.heartbeatLinks
	}
	f, err := q.askLeader(ctx, links, leader, askCommand, body)
	if err != nil {
		return nil, err
	}
	index, rest, ok := f.indexed()
	if !ok || f.kind != answerValue && f.kind != answerFailure {
		return nil, errUnknown
	}
	q.follower.needed.Store(index)
	if err := q.feed.wait(ctx, index); err != nil {
		return nil, errTimeout(err)
	}
	if f.kind == answerFailure {
		failure, bad := controller.DecodeError(rest)
		if bad != nil || failure == nil {
			return nil, errUnknown
		}
		return nil, failure
	}
	value, err := controller.DecodeAnswer(c, rest)
	if err != nil {
		return nil, errUnknown
	}
	return value, nil
}

// askLeader sends one request to a leader. Errors are as those of forward, and REQUEST_TIMED_OUT.
func (q *Quorum) askLeader(ctx context.Context, links *links, leader leadership, kind byte, body []byte) (frame, error) {
	leading, lost := context.WithCancel(ctx)
	defer lost()
	go q.whenLost(leading, leader, lost)
	l, err := links.get(leading, leader)
	if err != nil {
		return frame{}, errRetry
	}
	if links == q.heartbeatLinks {
		q.follower.tellProgress(ctx, l)
	}
	f, err := l.ask(ctx, kind, body, leading.Done())
	switch {
	case err == errNotSent, err == nil && f.kind == answerNotHere:
		return frame{}, errRetry
	case ctx.Err() != nil && err != nil:
		return frame{}, errTimeout(ctx.Err())
	case err != nil, f.kind == answerUnknown:
		return frame{}, errUnknown
	}
	return f, nil
}

// whenLost calls lost when another node becomes leader, so that callers don't wait for a leader that hangs. It returns when ctx ends.
func (q *Quorum) whenLost(ctx context.Context, leader leadership, lost func()) {
	defer lost()
	for {
		q.mu.Lock()
		now, changed := q.leader, q.changed
		q.mu.Unlock()
		if now.known && now.server != leader.server {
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

// millisLeft returns how long the caller will wait, which the request tells the controller. It is at least one.
func millisLeft(ctx context.Context) uint32 {
	left := maxForward
	if end, ok := ctx.Deadline(); ok {
		left = min(left, time.Until(end))
	}
	return uint32(max(left.Milliseconds(), 1))
}

// backOff waits before the next try, or until the leader changes.
func (q *Quorum) backOff(ctx context.Context, leader leadership, try int) error {
	wait := backoff.Delay(firstRetry, lastRetry, try)
	t := q.options.Env.Clock.NewTimer(wait)
	defer t.Stop()
	q.mu.Lock()
	now, changed := q.leader, q.changed
	q.mu.Unlock()
	if now != leader {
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
		return errFailed
	}
}
