package partition

// This file has the client and the server of extension.SyncLatency, with which a broker compares a suspect disk with
// those of other brokers (slow_disks.go).

import (
	"context"
	"encoding/json"
	"slices"
	"time"

	"github.com/streambus/streambus/internal/extension"
	"github.com/streambus/streambus/partition/interbroker"
	"github.com/streambus/streambus/partition/internal/slowdisk"
)

const maxComparedBrokers = 8

// syncLatencies is the result of the call.
type syncLatencies struct {
	Dirs []slowdisk.Sample `json:"dirs"`
}

// SyncLatency returns the encoded result of the private call with which other brokers compare their disks. It never waits for a disk. An
// idle directory begins a sync, so that the next call finds a fresh measurement.
func (m *Manager) SyncLatency() ([]byte, error) {
	w := &m.disks
	var result syncLatencies
	for _, d := range w.dirs {
		if d.dir.Failed() != nil {
			continue
		}
		w.mu.Lock()
		result.Dirs = append(result.Dirs, d.meter.Sample(m.runningTime()))
		w.mu.Unlock()
		d.probeIfIdle()
	}
	return json.Marshal(result)
}

// requestSamples returns the samples of the brokers that respond. After the first response, it waits only briefly for
// the others: an unresponsive broker must not delay the verdict, and the earlier samples would become stale.
func (w *diskMonitor) requestSamples(brokers []int32) (samples []slowdisk.Sample) {
	ctx, cancel := context.WithTimeout(w.m.ctx, diskRequestTimeout)
	defer cancel()
	results := make(chan []slowdisk.Sample, len(brokers))
	for _, id := range brokers {
		go func() {
			dirs, err := w.requestFrom(ctx, id)
			if ctx.Err() == nil {
				w.m.reportRetry("compare_disks", err, "broker", id)
			}
			results <- dirs
		}()
	}
	for range brokers {
		dirs := <-results
		if len(samples) == 0 && len(dirs) > 0 {
			defer w.m.env.Clock.AfterFunc(maxDiskInterval, cancel).Stop()
		}
		samples = append(samples, dirs...)
	}
	return samples
}

func (w *diskMonitor) requestFrom(ctx context.Context, broker int32) ([]slowdisk.Sample, error) {
	req, err := extension.SyncLatency.Encode(struct{}{})
	if err != nil {
		return nil, err
	}
	resp, err := w.m.peers.Do(ctx, broker, interbroker.HealthLane, req)
	if err != nil {
		return nil, err
	}
	var result syncLatencies
	if err := extension.SyncLatency.Decode(resp, &result); err != nil {
		return nil, err
	}
	return result.Dirs, nil
}

// medianLatency returns 0 if no latency is known.
func medianLatency(samples []slowdisk.Sample) time.Duration {
	var known []time.Duration
	for _, s := range samples {
		if s.Known {
			known = append(known, s.Latency)
		}
	}
	if len(known) == 0 {
		return 0
	}
	slices.Sort(known)
	return known[(len(known)-1)/2]
}
