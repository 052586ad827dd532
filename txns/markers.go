package txns

import (
	"errors"
	"maps"
	"slices"
	"time"

	"github.com/streambus/streambus/internal/machine"
	"github.com/streambus/streambus/internal/planted"
	"github.com/streambus/streambus/kafkaproto"
)

// What failed is sent again after minBackoff, and after twice as long each time, up to maxBackoff.
const (
	minBackoff = 20 * time.Millisecond
	maxBackoff = time.Second
)

// sendMarkers has every partition of a decided transaction told. Without partitions it is complete.
func (m *Machine) sendMarkers(t *transaction) {
	t.unwritten, t.repeats = make(map[machine.Place]delivery, len(t.partitions)), 0
	for _, p := range t.partitions {
		m.sendMarker(t, p)
	}
	m.completeIfWritten(t)
}

func (m *Machine) sendMarker(t *transaction, to machine.Place) {
	t.unwritten[to] = underWay
	m.res.Sends = append(m.res.Sends, machine.Send{To: to, Message: Marker{
		TransactionalID: t.id, Producer: t.producer, Commit: t.commits(), CoordinatorEpoch: m.epoch, Version: t.version,
	}})
}

// markerReturned looks at what became of a marker.
func (m *Machine) markerReturned(o machine.Outcome) {
	marker := o.Send.Message.(Marker)
	t := m.all[marker.TransactionalID]
	if t == nil || !t.ending() || t.producer != marker.Producer {
		return // of a transaction that is complete
	}
	if _, missing := t.unwritten[o.Send.To]; !missing {
		return
	}
	if o.Err == nil || needsNone(o.Err) {
		delete(t.unwritten, o.Send.To)
		m.completeIfWritten(t)
		return
	}
	if errors.Is(o.Err, kafkaproto.ErrTransactionCoordinatorFenced) {
		return // another coordinator has taken over, and this machine is about to be dropped
	}
	t.unwritten[o.Send.To] = toBeRepeated
	m.armRepeat(t)
}

// needsNone tells whether a partition can do without the marker: it is gone, has a newer producer, or is of a kind that never had
// a record of the transaction.
func needsNone(err error) bool {
	return errors.Is(err, ErrNoPartition) || errors.Is(err, kafkaproto.ErrInvalidProducerEpoch) ||
		errors.Is(err, kafkaproto.ErrUnsupportedForMessageFormat)
}

// completeIfWritten completes a transaction whose partitions have all got their markers, and lets go on who has waited for that.
func (m *Machine) completeIfWritten(t *transaction) {
	if len(t.unwritten) > 0 {
		return
	}
	t.unwritten = nil
	m.write(t, t.completed(m.time()))
	m.res.Unawaited = true
	m.goOn(t)
}

// repeatMarkers sends again what has failed.
func (m *Machine) repeatMarkers(t *transaction) {
	for _, p := range slices.SortedFunc(maps.Keys(t.unwritten), comparePlaces) {
		if t.unwritten[p] == toBeRepeated {
			m.sendMarker(t, p)
		}
	}
}

// topicsDeleted takes partitions that are gone from what markers are awaited of.
func (m *Machine) topicsDeleted(names []string) {
	if planted.Is(planted.DeletedAwaited) {
		return
	}
	for _, t := range m.sorted() {
		if !t.ending() {
			continue // its end will find out
		}
		for p := range t.unwritten {
			if slices.Contains(names, p.Topic) {
				delete(t.unwritten, p)
			}
		}
		m.completeIfWritten(t)
	}
}
