package monitor

import (
	"context"
	"errors"
	"fmt"
	"slices"

	"github.com/streambus/streambus/health"
)

// InCluster returns an error if a disk is stalled, if the node knows no active controller, or if its broker may not accept writes.
func (m *Monitor) InCluster() error {
	if len(m.Local.stalls()) > 0 {
		return errors.New("disk_stalled: a disk does not complete writes")
	}
	q := m.o.Quorum
	if _, _, ok := q.Leader(); !ok {
		return errors.New("the node reaches no active controller")
	}
	if isBroker := m.o.Peers != nil; isBroker && (!q.Image().Active(m.o.NodeID) || m.o.Clock.Now().After(q.Lease())) {
		return errors.New("the broker is fenced, or its session with the controller has expired")
	}
	return nil
}

// CaughtUp returns an error until this broker has been in the ISR of all its partitions that have a leader, and nil from then on: a readiness
// probe must not take a serving broker out of rotation because one replica falls behind.
func (m *Monitor) CaughtUp() error {
	if m.caughtUp.Load() {
		return nil
	}
	behind := 0
	for t := range m.o.Quorum.Image().Topics() {
		for _, p := range t.Partitions {
			if catchingUp(p, m.o.NodeID) && !slices.Contains(p.Adding, m.o.NodeID) {
				behind++
			}
		}
	}
	if behind > 0 {
		return fmt.Errorf("catching up: %d replicas are not in sync yet", behind)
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
