package telemetry

import (
	"sync/atomic"
	"time"

	"github.com/prometheus/client_golang/prometheus"

	"github.com/streambus/streambus/controller"
	"github.com/streambus/streambus/controller/quorum"
	"github.com/streambus/streambus/kafkaproto"
	"github.com/streambus/streambus/partition"
)

type quorumMetrics struct {
	commits   prometheus.Histogram
	events    prometheus.Counter
	failures  prometheus.Counter
	snapshots prometheus.Counter
	elections *elections
	image     *atomic.Pointer[func() *controller.Image] // set by ResolveTopicNames
}

func newQuorumMetrics(r *prometheus.Registry) quorumMetrics {
	return quorumMetrics{
		commits:   histogram(r, "streambus_metadata_commit_seconds", "Time from proposing a batch of metadata events to its commit.", seconds),
		events:    counter(r, "streambus_metadata_events_total", "Metadata events committed by this controller."),
		failures:  counter(r, "streambus_metadata_failed_batches_total", "Batches of metadata events that were not committed."),
		snapshots: counter(r, "streambus_metadata_snapshots_total", "Metadata snapshots taken."),
		elections: newElections(r),
		image:     new(atomic.Pointer[func() *controller.Image]),
	}
}

// QuorumEvents returns the handlers of the metadata quorum's events.
func (m *Metrics) QuorumEvents() quorum.Events {
	q, l := &m.quorum, m.log
	return quorum.Events{
		Retrying: m.Retrying,
		LeaderChanged: func(id, epoch int32) {
			m.quorum.elections.controllerEpoch.Store(epoch)
			l.Info("active controller", "node", id, "epoch", epoch)
		},
		BatchCommitted: func(events, _ int, took time.Duration) {
			q.commits.Observe(took.Seconds())
			q.events.Add(float64(events))
			m.committed.add(events, took)
		},
		BatchFailed: func(err error) {
			q.failures.Inc()
			l.Warn("metadata batch was not committed", "error", err)
		},
		SnapshotTaken: func(bytes int64, took time.Duration) {
			q.snapshots.Inc()
			l.Debug("metadata snapshot", "bytes", bytes, "took", took)
		},
		DiskFull: func(full bool) {
			if full {
				l.Error("disk is full, rejecting metadata changes")
				return
			}
			l.Info("disk space available, accepting metadata changes")
		},
	}
}

// PartitionEvents returns the handlers of the partitions' events.
func (m *Metrics) PartitionEvents() partition.Events {
	l := m.log
	return partition.Events{
		Retrying: m.Retrying,
		Offline: func(ids []kafkaproto.TopicPartition, err error) {
			l.Error("partitions are offline", "count", len(ids), "first", ids[0].String(), m.topicAttr(ids[0]), "error", err)
		},
		Damaged: func(ids []kafkaproto.TopicPartition, err error) {
			attrs := []any{"count", len(ids), "first", ids[0].String(), m.topicAttr(ids[0])}
			if err != nil {
				attrs = append(attrs, "error", err)
			}
			l.Error("corrupt replicas are leaving the ISR to re-replicate from other brokers", attrs...)
		},
		LeaseChanged: func(expired bool, led partition.Leaderships) {
			switch {
			case led.Suspended > 0:
				l.Error("no contact with the controller or the followers, rejecting writes until either returns", "partitions", led.Suspended, "still_served", led.Confirmed)
			case expired:
				l.Warn("no contact with the controller, serving partitions while their followers fetch", "partitions", led.Confirmed)
			default:
				l.Info("contact with the controller restored")
			}
		},
		Moved: func(id kafkaproto.TopicPartition, to string) {
			l.Info("replica moved to another log directory", m.topicAttr(id), "log", id.String(), "dir", to)
		},
		SlowDisk: func(d partition.SlowDisk) {
			if d.Outlier {
				l.Warn("disk is slow, handing over its leaderships and leaving ISRs", "dir", d.Dir.Path, "sync", d.Latency, "peers", d.PeerLatency)
			} else {
				l.Info("disk is no longer slower than its peers", "dir", d.Dir.Path)
			}
		},
		BadConfig: func(topic string, err error) {
			l.Error("invalid topic configuration, using the broker defaults for the invalid configs", "topic", topic, "error", err)
		},
		SamplingStopped: func(topic string, cause error) {
			l.Warn("invalid batch, suspending sampled validation", "topic", topic, "error", cause)
		},
	}
}
