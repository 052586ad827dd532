package monitor

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"time"

	"github.com/streambus/streambus/controller"
	"github.com/streambus/streambus/internal/health"
)

// InCluster returns an error unless the node serves clients. A broker does not need a controller for that.
func (m *Monitor) InCluster() error {
	if len(m.Local.stalls()) > 0 {
		return errors.New("disk_stalled: a disk does not complete writes")
	}
	if left := m.Local.probation(); left > 0 {
		return fmt.Errorf("disk_probation: a stalled disk has recovered; the broker returns in %s, or as soon as a partition needs it", left.Round(time.Second))
	}
	q := m.o.Quorum
	if m.o.Partitions == nil {
		if _, _, ok := q.Leader(); !ok {
			return errors.New("the node reaches no active controller")
		}
		return nil
	}
	if !q.Image().Active(m.o.NodeID) {
		return errors.New("the broker is fenced")
	}
	return m.servesWithoutController()
}

// servesWithoutController checks the readiness of a broker whose lease may have expired. Serving one replicated
// partition makes it ready, because taking it out of rotation would stop that too. A broker that leads nothing still
// directs clients to the others, if it reaches them.
func (m *Monitor) servesWithoutController() error {
	led, expired := m.o.Partitions.Leaderships()
	switch {
	case !expired || led.Confirmed > 0:
		return nil
	case led.Suspended > 0:
		return errors.New("the broker reaches no active controller, and its followers do not fetch")
	case led.Unreplicated > 0 || m.o.Liveness.ReachesAnyBroker(m.o.NodeID):
		return nil
	}
	return errors.New("the broker reaches no active controller and no other broker")
}

// CaughtUp returns an error until this broker has been in the ISR of all its partitions that have a leader, with all their
// acknowledged records, and nil from then on: a readiness probe must not take a serving broker out of rotation because one replica falls behind.
func (m *Monitor) CaughtUp() error {
	if m.caughtUp.Load() {
		return nil
	}
	behind := 0
	image := m.o.Quorum.Image()
	for t := range image.Topics() {
		for _, p := range t.Partitions {
			if catchingUp(p, m.o.NodeID) && !slices.Contains(p.Adding, m.o.NodeID) {
				behind++
			}
		}
	}
	if behind > 0 && (controller.SlowReplicas{Image: image}).Marked(m.o.NodeID) {
		return fmt.Errorf("disk_slow: %d replicas are not in sync, and those on a slow disk stay out until it recovers", behind)
	}
	if behind > 0 {
		return fmt.Errorf("catching up: %d replicas are not in sync yet", behind)
	}
	err := m.checkBacklog(image)
	if err != nil {
		return err
	}
	m.caughtUp.Store(true)
	return nil
}

// MayRestart returns the findings of this node's restart check as an error that names no objects.
func (m *Monitor) MayRestart(ctx context.Context, ignore []string) error {
	result, err := m.CheckRestart(ctx, m.o.NodeID, health.Options{Ignore: ignore})
	if err != nil {
		return err
	}
	var errs []error
	for _, f := range result.Findings {
		errs = append(errs, fmt.Errorf("%s: %s (%d)", f.Check, f.Summary, f.Count))
	}
	return errors.Join(errs...)
}
