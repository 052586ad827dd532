package main

// The sustained rate: the highest at which no backlog grows.
//
// A search by trials would take minutes for each system. Instead the producer runs at full speed while the sorting backlog is small, and is
// slowed down in proportion as it grows. The rate then settles where sorting keeps up. A backlog that grows too slowly to reach that limit
// within the round is subtracted.

import (
	"context"
	"errors"
	"fmt"
	"math"
	"time"

	"github.com/streambus/streambus/internal/testing/clickstream"
)

const (
	producedRate = "records/s produced"
	backlogMB    = "backlog MB"

	backlogInterval = 500 * time.Millisecond
	// The producer slows down from lowBacklog, which is three WAL files of the cloud disk, and all but stops at highBacklog.
	lowBacklog, highBacklog = 160e6, 400e6
	minSpeed                = 0.05
	minBacklogSamples       = 6
)

// backlogSample has the bytes of the average node, and the highest backlog of any.
type backlogSample struct{ seconds, appended, backlog, highest float64 }

func runSustained(ctx context.Context, u *headlineRun, y *system) (values, error) {
	var samples []backlogSample
	v, err := u.withCosts(ctx, y, func() (values, error) {
		client, err := u.stockClient(ctx)
		if err != nil {
			return nil, err
		}
		stop := func() error { return nil }
		if y.name != onKafka {
			began := time.Now()
			regulate := func() error {
				sample, err := y.sampleBacklog(ctx, began)
				if err != nil {
					return err
				}
				samples = append(samples, sample)
				return client.limitRate(producerLimit(samples) / clickstream.MeanBytes)
			}
			err = regulate()
			stop = every(ctx, backlogInterval, regulate)
		}
		v, loadErr := u.produce(ctx, y, stockStream, u.duration, maxStreamBytes(2*u.streamBytes))
		return v, errors.Join(err, loadErr, stop())
	})
	if err != nil {
		return nil, err
	}
	v[producedRate] = v[recordsSec]
	if y.name != onKafka {
		last := len(samples) - 1 // taken after the load
		bytesPerRecord := (samples[last].appended - samples[0].appended) / v[recordCount]
		samples = samples[:last]
		bytesPerSecond, err := sustainedRate(samples)
		if err != nil {
			return nil, err
		}
		v[recordsSec] = bytesPerSecond / bytesPerRecord
		v[backlogMB] = mean(settledSamples(samples), func(s backlogSample) float64 { return s.backlog }) / 1e6
	}
	if y.volume.BytesPerSecond > 0 { // the page cache hides a backlog of write-back for longer than a round
		v[recordsSec] = min(v[recordsSec], float64(y.volume.BytesPerSecond)/(v[diskTraffic]*clickstream.MeanBytes))
	}
	return v, nil
}

func (y *system) sampleBacklog(ctx context.Context, began time.Time) (s backlogSample, _ error) {
	const appended = "streambus_log_appended_bytes_total"
	nodes := y.node.nodes()
	for _, n := range nodes {
		metrics, err := n.metrics(ctx, appended, sortBacklogMetric)
		if err != nil {
			return s, err
		}
		s.seconds += time.Since(began).Seconds() / float64(len(nodes))
		s.appended += metrics[appended] / float64(len(nodes))
		s.backlog += metrics[sortBacklogMetric] / float64(len(nodes))
		s.highest = max(s.highest, metrics[sortBacklogMetric])
	}
	return s, nil
}

// producerLimit returns bytes per second: a share of the rate before the first slowdown.
func producerLimit(samples []backlogSample) float64 {
	speed := (highBacklog - samples[len(samples)-1].highest) / (highBacklog - lowBacklog)
	if speed >= 1 || len(samples) < 2 {
		return math.Inf(1)
	}
	unlimited := 2
	for unlimited < len(samples) && samples[unlimited-1].highest <= lowBacklog {
		unlimited++
	}
	return max(speed, minSpeed) * slope(samples[:unlimited], func(s backlogSample) float64 { return s.appended })
}

// settledSamples omits the first third of a round, in which the backlog finds its level.
func settledSamples(samples []backlogSample) []backlogSample { return samples[len(samples)/3:] }

// sustainedRate returns the bytes per second that were appended, less the growth of the backlog.
func sustainedRate(samples []backlogSample) (float64, error) {
	if len(samples) < minBacklogSamples {
		return 0, fmt.Errorf("the round took less than %s: raise -duration and -stream-bytes", minBacklogSamples*backlogInterval)
	}
	samples = settledSamples(samples)
	growth := slope(samples, func(s backlogSample) float64 { return s.backlog })
	return slope(samples, func(s backlogSample) float64 { return s.appended }) - max(growth, 0), nil
}

func mean(samples []backlogSample, of func(backlogSample) float64) (result float64) {
	for _, s := range samples {
		result += of(s) / float64(len(samples))
	}
	return result
}

// slope is the change per second by least squares, which evens out the steps in which a backlog changes.
func slope(samples []backlogSample, of func(backlogSample) float64) float64 {
	middle := mean(samples, func(s backlogSample) float64 { return s.seconds })
	level := mean(samples, of)
	covariance := mean(samples, func(s backlogSample) float64 { return (s.seconds - middle) * (of(s) - level) })
	return covariance / mean(samples, func(s backlogSample) float64 { return (s.seconds - middle) * (s.seconds - middle) })
}
