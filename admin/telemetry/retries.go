package telemetry

import (
	"errors"
	"fmt"
	"log/slog"
	"maps"
	"slices"
	"sync"
	"time"

	"github.com/prometheus/client_golang/prometheus"

	"github.com/streambus/streambus/coordinator/txns"
	"github.com/streambus/streambus/kafkaproto"
)

const (
	// retryLogInterval is the minimum time between two log lines for one operation and class of error.
	retryLogInterval = 10 * time.Second
	// transientGrace is how long transient errors must persist before they are logged. Every leader change causes a few.
	transientGrace = 5 * time.Second
	// retryResetAfter is the time without a failure after which the grace period starts over.
	retryResetAfter = 15 * time.Second
	// maxUnlogged is how many grace periods in a row may pass without a log line. A loop with a long backoff begins one with each attempt.
	maxUnlogged = 4
	// retryForgetAfter is the time without a failure after which earlier grace periods no longer count.
	retryForgetAfter = 5 * time.Minute
	// maxRetrySubjects limits the subjects with a grace period of their own. Further ones share that of their operation.
	maxRetrySubjects = 4096
)

// transientErrors are expected while metadata propagates or a node restarts.
var transientErrors = []error{
	kafkaproto.ErrNotLeaderOrFollower, kafkaproto.ErrLeaderNotAvailable, kafkaproto.ErrUnknownLeaderEpoch, kafkaproto.ErrFencedLeaderEpoch,
	kafkaproto.ErrUnknownTopicID, kafkaproto.ErrUnknownTopicOrPartition, kafkaproto.ErrNetworkException, kafkaproto.ErrNotController,
	kafkaproto.ErrNotCoordinator, kafkaproto.ErrCoordinatorNotAvailable, kafkaproto.ErrCoordinatorLoadInProgress,
	kafkaproto.ErrFetchSessionIDNotFound, kafkaproto.ErrInvalidFetchSessionEpoch, kafkaproto.ErrInvalidUpdateVersion, kafkaproto.ErrIneligibleReplica,
	txns.ErrNoPartition,
}

// subjectAttrs are the attributes that identify what an operation has failed on. An epoch is among them, because the failures of two
// epochs are separate events, however close they are.
var subjectAttrs = []string{"topic", "topic_id", "partition", "leader", "leader_epoch", "partition_epoch", "broker", "member", "node", "link", "key"}

// retries counts and logs the failures of all background retry loops.
type retries struct {
	log   *slog.Logger
	total *prometheus.CounterVec

	mu      sync.Mutex
	streaks map[retryKey]retryStreak
	nextLog map[retryKey]time.Time // the rate limit, by keys without a subject
	pruned  time.Time
}

// retryKey separates transient errors from others, so that they can't suppress them. Transient errors also have a subject: where topics
// are created and moved all the time, some partition always fails, but a fault is one that keeps failing.
type retryKey struct {
	operation string
	transient bool
	subject   string
}

type retryStreak struct {
	last, graceEnd time.Time
	failures       int // since the last log line
	graces         int // grace periods since the last log line
}

func newRetries(r *prometheus.Registry, logger *slog.Logger) *retries {
	total := counters(r, "streambus_retries_total", "Background operations that failed and are retried, by operation.", "operation")
	total.WithLabelValues("replica_fetch") // so that the metric exists before the first failure
	return &retries{log: logger, total: total, streaks: map[retryKey]retryStreak{}, nextLog: map[retryKey]time.Time{}}
}

// Retrying reports that a background operation failed and will be retried. It counts every call and logs a rate-limited warning.
// operation is a metric label, so it must be a constant. attrs are slog attributes that name the affected object.
func (m *Metrics) Retrying(operation string, err error, attrs ...any) {
	m.retries.observe(time.Now(), operation, err, attrs...)
}

func (r *retries) observe(now time.Time, operation string, err error, attrs ...any) {
	r.total.WithLabelValues(operation).Inc()
	key := retryKey{operation: operation, transient: slices.ContainsFunc(transientErrors, func(e error) bool { return errors.Is(err, e) })}
	for i := 0; key.transient && i+1 < len(attrs); i++ {
		if name, ok := attrs[i].(string); ok && slices.Contains(subjectAttrs, name) {
			i++
			key.subject += fmt.Sprint(attrs[i], " ")
		}
	}
	if n := r.failuresToLog(now, key); n > 0 {
		r.log.Warn("operation failed, retrying", slices.Concat([]any{"operation", operation}, attrs, []any{"error", err, "failures", n})...)
	}
}

// failuresToLog adds a failure. It returns the number of failures since the last log line if another line is due, otherwise 0.
func (r *retries) failuresToLog(now time.Time, key retryKey) (n int) {
	r.mu.Lock()
	defer r.mu.Unlock()
	r.prune(now)
	class := retryKey{operation: key.operation, transient: key.transient}
	if _, known := r.streaks[key]; !known && len(r.streaks) >= maxRetrySubjects {
		key = class
	}
	s := r.streaks[key]
	if key.transient && now.Sub(s.last) > retryForgetAfter {
		s = retryStreak{}
	}
	if key.transient && now.Sub(s.last) > retryResetAfter && s.graces < maxUnlogged {
		s.graces++
		s.graceEnd = now.Add(transientGrace)
	}
	s.last = now
	s.failures++
	if !now.Before(s.graceEnd) && !now.Before(r.nextLog[class]) {
		n = s.failures
		s.failures = 0
		s.graces = 0
		r.nextLog[class] = now.Add(retryLogInterval)
	}
	r.streaks[key] = s
	return n
}

// prune forgets the subjects that no longer fail, sooner if there are many. It scans at most once per second.
func (r *retries) prune(now time.Time) {
	if now.Sub(r.pruned) < time.Second {
		return
	}
	r.pruned = now
	age := retryForgetAfter
	if len(r.streaks) > maxRetrySubjects/2 {
		age = retryResetAfter
	}
	maps.DeleteFunc(r.streaks, func(key retryKey, s retryStreak) bool { return key.subject != "" && now.Sub(s.last) > age })
}
