package node

import (
	"context"
	"errors"
	"fmt"
	"math"
	"sync"
	"time"

	"github.com/streambus/streambus/internal/config"
	"github.com/streambus/streambus/internal/system/env"
)

// A starting node waits for the quorum indefinitely, unless one of these properties sets a timeout. Exiting would fix
// nothing: the node would be restarted with a growing backoff, and the quorum may need its vote.
const (
	maxStartupTime      = "server.max.startup.time.ms"
	registrationTimeout = "initial.broker.registration.timeout.ms"
)

const (
	firstWaitReport    = 2 * time.Second // a normal startup is faster, and logs no warning
	waitReportInterval = 10 * time.Second
)

// startTimeoutError is the cancellation cause of a context whose timeout comes from a property.
type startTimeoutError struct {
	property string
	limit    time.Duration
}

func (e startTimeoutError) Error() string {
	return fmt.Sprintf("%s (%v) has expired", e.property, e.limit)
}

// startContext returns the context of the whole startup. It ends after server.max.startup.time.ms, or on a fatal error
// of the node.
func (n *Node) startContext(ctx context.Context) (context.Context, context.CancelFunc) {
	limit := n.o.Config.Duration(maxStartupTime)
	ctx, cancel := context.WithTimeoutCause(ctx, limit, startTimeoutError{maxStartupTime, limit})
	stop := context.AfterFunc(n.ctx, cancel)
	return ctx, func() {
		stop()
		cancel()
	}
}

// registrationContext applies initial.broker.registration.timeout.ms to a wait that precedes the broker's registration.
// As in Kafka, the timeout counts from the first such wait, and does not apply to a dedicated controller.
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

// withExpiredLimit adds to err the property whose timeout has ended ctx, if any.
func withExpiredLimit(ctx context.Context, err error) error {
	if limit, expired := errors.AsType[startTimeoutError](context.Cause(ctx)); expired && err != nil && !errors.Is(err, limit) {
		return fmt.Errorf("%w: %w", limit, err)
	}
	return err
}

// awaitQuorum runs a startup step that needs the quorum. If the step is slow, it periodically reports the reason in the
// log and on the admin port.
func (n *Node) awaitQuorum(ctx context.Context, phase string, step func(context.Context) error) error {
	c := n.o.Config
	if n.o.QuorumTimeout > 0 && c.Origin(maxStartupTime) == config.OriginDefault && c.Origin(registrationTimeout) == config.OriginDefault {
		var cancel context.CancelFunc
		ctx, cancel = context.WithTimeout(ctx, n.o.QuorumTimeout)
		defer cancel()
	}
	n.http.setPhase(phase)
	waiting, stop := context.WithCancel(ctx)
	// The mutex ensures that no report follows the return, without making the return wait for the probes of
	// ExplainWait.
	var reporting sync.Mutex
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
