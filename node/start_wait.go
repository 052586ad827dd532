package node

import (
	"context"
	"errors"
	"fmt"
	"math"
	"sync"
	"time"

	"github.com/streambus/streambus/config"
	"github.com/streambus/streambus/internal/env"
)

// A starting node waits for the quorum without a limit, unless one of these properties sets it. An exit would fix nothing: the node would
// be restarted with a growing backoff, and the quorum may need its vote.
const (
	maxStartupTime      = "server.max.startup.time.ms"
	registrationTimeout = "initial.broker.registration.timeout.ms"
)

const (
	firstWaitReport    = 2 * time.Second // an ordinary start takes less, and stays quiet
	waitReportInterval = 10 * time.Second
)

// startTimeoutError is the cause of a context whose limit a property has set.
type startTimeoutError struct {
	property string
	limit    time.Duration
}

func (e startTimeoutError) Error() string {
	return fmt.Sprintf("%s (%v) has expired", e.property, e.limit)
}

// startContext returns the context of the whole start. It also ends with a fatal error of the node.
func (n *Node) startContext(ctx context.Context) (context.Context, context.CancelFunc) {
	limit := n.o.Config.Duration(maxStartupTime)
	ctx, cancel := context.WithTimeoutCause(ctx, limit, startTimeoutError{maxStartupTime, limit})
	stop := context.AfterFunc(n.ending, cancel)
	return ctx, func() {
		stop()
		cancel()
	}
}

// registrationContext limits a wait that precedes the broker's registration. As in Kafka, the time counts from the first of them, and does
// not apply to a dedicated controller.
func (n *Node) registrationContext(ctx context.Context) (context.Context, context.CancelFunc) {
	c := n.o.Config
	if !n.settings.broker || c.Int64(registrationTimeout) == math.MaxInt32 {
		return context.WithCancel(ctx)
	}
	limit := c.Duration(registrationTimeout)
	deadline := &n.session.deadline
	if deadline.IsZero() {
		*deadline = time.Now().Add(limit)
	}
	return context.WithDeadlineCause(ctx, *deadline, startTimeoutError{registrationTimeout, limit})
}

// withExpiredLimit adds to an error the property that has ended ctx, if one has.
func withExpiredLimit(ctx context.Context, err error) error {
	if limit, expired := errors.AsType[startTimeoutError](context.Cause(ctx)); expired && err != nil && !errors.Is(err, limit) {
		return fmt.Errorf("%w: %w", limit, err)
	}
	return err
}

// awaitQuorum runs a step that needs the quorum. While that takes long, it reports the reason in the log and on the admin port.
func (n *Node) awaitQuorum(ctx context.Context, phase string, step func(context.Context) error) error {
	c := n.o.Config
	if n.o.QuorumTimeout > 0 && c.Origin(maxStartupTime) == config.OriginDefault && c.Origin(registrationTimeout) == config.OriginDefault {
		var cancel context.CancelFunc
		ctx, cancel = context.WithTimeout(ctx, n.o.QuorumTimeout)
		defer cancel()
	}
	n.http.setPhase(phase)
	waiting, stop := context.WithCancel(ctx)
	var reporting sync.Mutex // no report may follow the return, which must not wait for the probes of ExplainWait either
	began := time.Now()
	n.running.Go(func() {
		for pause := firstWaitReport; env.Sleep(waiting, n.o.Env.Clock, pause); pause = waitReportInterval {
			w := n.quorum.ExplainWait()
			reporting.Lock()
			if waiting.Err() == nil {
				n.http.reportWait(phase + ": " + w.Reason)
				n.log.Warn(phase, "reason", w.Reason, "detail", w.Detail, "waited", time.Since(began).Round(time.Second))
			}
			reporting.Unlock()
		}
	})
	err := withExpiredLimit(ctx, step(ctx))
	reporting.Lock()
	defer reporting.Unlock()
	stop()
	if err != nil {
		return fmt.Errorf("%s: %w", phase, err)
	}
	return nil
}
