package txns

import (
	"math"
	"slices"
	"strings"
	"time"

	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/streambus/streambus/internal/machine"
	"github.com/streambus/streambus/kafkaproto"
)

// maxClientEpoch is the highest epoch that a client is given. The one above it is reserved, so that the coordinator can
// always bump the epoch once more for the markers.
//
// When the epochs are exhausted, the transactional ID moves to a new producer ID. For example, 1000/32766 commits under
// version 2. The Prepare record and the markers have 1000/32767, because the partitions know the transaction by its old
// ID. The record also has nextID 1001, so that the choice survives a failover, and the client is given 1001/0. The
// Complete record has 1001/0 and previousID 1000, by which a retry is recognized.
const maxClientEpoch = math.MaxInt16 - 1

// status is the durable state of a transactional ID, the content of one record (Kafka's TransactionMetadata). It is
// used as a value: a step derives the next status and writes it. The partitions slice is never modified in place.
type status struct {
	producer   machine.Producer
	previousID int64 // the producer ID before the last transition; usually the same as the current one
	nextID     int64 // in a Prepare state, the ID that replaces an exhausted one; otherwise NoProducerID
	timeout    time.Duration
	state      kmsg.TransactionState
	partitions []machine.Place // sorted
	startedAt  kafkaproto.Timestamp
	updatedAt  kafkaproto.Timestamp
	version    int16 // the transaction version of the last AddPartitions or decision
}

// transaction is the coordinator's complete state for one transactional ID.
type transaction struct {
	id string
	status

	// The remaining fields are not persisted, and start from scratch on a new coordinator.

	// previousEpoch is the epoch before the last bump, which InitProducerID still accepts from a client that has missed
	// the bump (Kafka's lastProducerEpoch). It is -1 if no earlier epoch is accepted.
	previousEpoch  int16
	pendingMarkers map[machine.Place]markerState // in a Prepare state, the partitions that still lack their marker
	tokens         map[machine.Place]uint64      // the Marker.Token of the current transaction's partitions, where known
	decision       uint64                        // in a Prepare state, Machine.decisions when it began
	retries        int                           // number of marker retries, for the backoff
	retryArmed     bool                          // the retry timer is set
	delayed        []request
	timeoutAt      time.Time     // when the timeout timer fires; zero if it is not set
	began          time.Time     // startedAt of the Ongoing transaction, on this node's monotonic clock
	pausedBefore   time.Duration // Machine.paused when the Ongoing transaction began
}

// markerState is the delivery state of a pending marker.
type markerState int

const (
	markerInFlight markerState = iota
	markerFailed
)

// preparing reports whether the state is PrepareCommit or PrepareAbort: the outcome is decided, and markers are
// pending.
func (s *status) preparing() bool {
	return s.state == kmsg.TransactionStatePrepareCommit || s.state == kmsg.TransactionStatePrepareAbort
}

// idle reports whether no transaction is in progress: the state is Empty, CompleteCommit or CompleteAbort.
func (s *status) idle() bool { return s.state != kmsg.TransactionStateOngoing && !s.preparing() }

// epochExhausted reports whether another bump would exceed maxClientEpoch.
func (s *status) epochExhausted() bool { return s.producer.Epoch >= maxClientEpoch }

// transition returns s in the given state, updated at now.
func (s status) transition(state kmsg.TransactionState, now kafkaproto.Timestamp) status {
	s.previousID, s.state, s.updatedAt = s.producer.ID, state, now
	return s
}

// initialized returns the Empty status for a newly initialized producer.
func (s status) initialized(p machine.Producer, timeout time.Duration, now kafkaproto.Timestamp) status {
	s = s.transition(kmsg.TransactionStateEmpty, now)
	s.producer, s.nextID, s.timeout, s.partitions, s.startedAt = p, NoProducerID, timeout, nil, kafkaproto.NoTimestamp
	return s
}

// withPartitions returns the Ongoing status with the partitions added. If the ID was idle, the transaction begins now.
func (s status) withPartitions(added []machine.Place, version int16, now kafkaproto.Timestamp) status {
	if s.idle() {
		s.startedAt = now
	}
	s = s.transition(kmsg.TransactionStateOngoing, now)
	s.partitions = union(s.partitions, added)
	s.version = version
	return s
}

// prepared returns the PrepareCommit or PrepareAbort status. Version 2 bumps the epoch, unless that would overflow.
// nextID is the replacement for an exhausted producer ID, or NoProducerID.
func (s status) prepared(commit bool, version int16, nextID int64, now kafkaproto.Timestamp) status {
	if s.idle() {
		s.startedAt = now // an abort without partitions has no recorded start time
	}
	state := kmsg.TransactionStatePrepareAbort
	if commit {
		state = kmsg.TransactionStatePrepareCommit
	}
	s = s.transition(state, now)
	s.nextID, s.version = nextID, version
	if version >= 2 && s.producer.Epoch < math.MaxInt16 {
		s.producer.Epoch++
	}
	return s
}

// completed returns the CompleteCommit or CompleteAbort status, which follows when all markers are written.
func (s status) completed(now kafkaproto.Timestamp) status {
	state := kmsg.TransactionStateCompleteAbort
	if s.state == kmsg.TransactionStatePrepareCommit {
		state = kmsg.TransactionStateCompleteCommit
	}
	p := s.producerAfterEnd()
	s = s.transition(state, now)
	s.producer, s.nextID, s.partitions = p, NoProducerID, nil
	return s
}

// producerAfterEnd returns the producer that the client uses once the prepared transaction is complete.
func (s *status) producerAfterEnd() machine.Producer {
	if s.version >= 2 && s.nextID != NoProducerID {
		return machine.Producer{ID: s.nextID, Epoch: 0}
	}
	return s.producer
}

func comparePartitions(a, b machine.Place) int {
	if c := strings.Compare(a.Topic, b.Topic); c != 0 {
		return c
	}
	return int(a.Partition) - int(b.Partition)
}

// hasPartitions reports whether the transaction includes all the given partitions.
func (s *status) hasPartitions(partitions []machine.Place) bool {
	for _, p := range partitions {
		if _, ok := slices.BinarySearchFunc(s.partitions, p, comparePartitions); !ok {
			return false
		}
	}
	return true
}

// union returns a new sorted slice of the distinct partitions in both arguments, or nil if there are none.
func union(sorted, added []machine.Place) []machine.Place {
	if len(sorted)+len(added) == 0 {
		return nil
	}
	all := make([]machine.Place, 0, len(sorted)+len(added))
	all = append(append(all, sorted...), added...)
	slices.SortFunc(all, comparePartitions)
	return slices.Compact(all)
}
