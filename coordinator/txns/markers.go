package txns

import (
	"errors"
	"maps"
	"slices"
	"time"

	"github.com/streambus/streambus/internal/machine"
	"github.com/streambus/streambus/internal/testing/planted"
	"github.com/streambus/streambus/kafkaproto"
)

// A failed marker is resent after minBackoff. The delay doubles with each retry, up to maxBackoff. Retries never stop,
// because the decision is final and the partition's last stable offset cannot advance without the marker.
const (
	minBackoff = 20 * time.Millisecond
	maxBackoff = time.Second
)

// sendMarkers sends a marker to every partition of a transaction in a Prepare state. A transaction without partitions
// completes immediately.
//
// This file tracks and retries the markers, and package markerchannel routes and batches them. Together they correspond to
// Kafka's TransactionMarkerChannelManager.
func (m *Machine) sendMarkers(t *transaction) {
	t.pendingMarkers, t.retries = make(map[machine.Place]markerState, len(t.partitions)), 0
	m.decisions++
	t.decision = m.decisions
	for _, p := range t.partitions {
		m.sendMarker(t, p)
	}
	m.completeIfWritten(t)
}

func (m *Machine) sendMarker(t *transaction, to machine.Place) {
	t.pendingMarkers[to] = markerInFlight
	marker := Marker{
		TransactionalID: t.id, Producer: t.producer, Commit: t.isCommit(), CoordinatorEpoch: m.epoch, Version: t.version,
		Token: t.tokens[to], decision: t.decision,
	}
	if t.version < 2 {
		marker.DecidedAt = t.updatedAt
	}
	m.res.Sends = append(m.res.Sends, machine.Send{To: to, Message: marker})
}

func (t *transaction) setToken(p machine.Place, token uint64) {
	if t.tokens == nil {
		t.tokens = map[machine.Place]uint64{}
	}
	t.tokens[p] = token
}

// handleMarkerOutcome processes the result of one attempt to write a marker, like Kafka's
// TransactionMarkerRequestCompletionHandler. The partition is done if the marker was committed or is unnecessary. After
// any other error, except for a fenced coordinator, the marker is resent. A failed attempt may still have written the
// marker, but a duplicate has no effect while the producer has no open transaction in the partition. The partition
// rejects a duplicate that arrives during the next transaction: under version 2 by its epoch, and under version 1 by its
// token. A marker that is rejected for its token is resent at once with the right one, which is safe only while its
// transaction is still in the Prepare state.
//
// An outcome can be stale, because topicsDeleted stops waiting for markers that are still in flight. By the time it
// arrives, the ID may have expired (t is nil), the transaction may be complete (not preparing), a later transaction may
// be in its Prepare state (another decision), or only the other partitions may be pending.
func (m *Machine) handleMarkerOutcome(o machine.Outcome) {
	marker := o.Send.Message.(Marker)
	t := m.transactions[marker.TransactionalID]
	if t == nil || !t.preparing() || t.decision != marker.decision {
		return // the marker's transaction is already complete
	}
	if _, pending := t.pendingMarkers[o.Send.To]; !pending {
		return
	}
	if rejected, ok := o.Answer.(MarkerRejected); ok {
		t.setToken(o.Send.To, rejected.Token)
		m.sendMarker(t, o.Send.To)
		return
	}
	if o.Err == nil || markerUnnecessary(o.Err) {
		delete(t.pendingMarkers, o.Send.To)
		m.completeIfWritten(t)
		return
	}
	if errors.Is(o.Err, kafkaproto.ErrTransactionCoordinatorFenced) {
		return // a newer coordinator has taken over and resends the markers; this one is about to be unloaded
	}
	t.pendingMarkers[o.Send.To] = markerFailed
	m.armRetry(t)
}

// markerUnnecessary reports whether err shows that the partition does not need the marker: the partition was deleted,
// it has already seen a newer producer epoch, or its message format cannot hold transactional records. A retry could
// never succeed in these cases.
func markerUnnecessary(err error) bool {
	return errors.Is(err, ErrNoPartition) || errors.Is(err, kafkaproto.ErrInvalidProducerEpoch) ||
		errors.Is(err, kafkaproto.ErrUnsupportedForMessageFormat)
}

// completeIfWritten writes the Complete record once no marker is pending, and resumes the requests that were waiting
// for it. The record is marked as unawaited, because losing it only causes the markers to be resent. Machine.result
// clears that mark if the step also has replies.
func (m *Machine) completeIfWritten(t *transaction) {
	if len(t.pendingMarkers) > 0 {
		return
	}
	t.pendingMarkers = nil
	t.tokens = nil
	m.write(t, t.completed(m.timestamp()))
	m.res.Unawaited = true
	m.resumeDelayed(t)
}

// resendMarkers resends the markers whose last attempt failed. It leaves those in flight alone.
func (m *Machine) resendMarkers(t *transaction) {
	for _, p := range slices.SortedFunc(maps.Keys(t.pendingMarkers), comparePartitions) {
		if t.pendingMarkers[p] == markerFailed {
			m.sendMarker(t, p)
		}
	}
}

// topicsDeleted stops waiting for markers in the partitions of deleted topics.
func (m *Machine) topicsDeleted(names []string) {
	if planted.Is(planted.DeletedAwaited) {
		return
	}
	for _, t := range m.sorted() {
		if !t.preparing() {
			continue // if it is Ongoing, its markers will fail with ErrNoPartition
		}
		for p := range t.pendingMarkers {
			if slices.Contains(names, p.Topic) {
				delete(t.pendingMarkers, p)
			}
		}
		m.completeIfWritten(t)
	}
}
