package backup

import (
	"encoding/binary"
	"maps"
	"math"
	"slices"
	"time"

	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/streambus/streambus/kafkaproto"
	"github.com/streambus/streambus/log"
)

// place is a partition by its topic's name, as coordinators' records have it.
type place struct {
	topic     string
	partition int32
}

// outcomes is what __transaction_state says of transactions around the time of a restore. It alone decides: a transaction is committed if it says so.
//
//   - Markers that were written after its end are turned into aborts, as other partitions may lack theirs, or records.
//   - Where a transaction stays open, and its coordinator believes that all partitions have their markers, the restore writes the marker.
//   - All others are left to the coordinators. They go on from the same records: they send the markers of what is decided, and abort what stays open.
type outcomes struct {
	at      kafkaproto.Timestamp
	decided map[int64][]outcome // by producer id, in order
	latest  map[string]*txnState
	ids     map[int64]string // transactional ids by producer id
}

// txnState is the last record of a transactional id.
type txnState struct {
	*kmsg.TxnMetadataValue
	log kafkaproto.TopicPartition // that has it
}

// outcome is a decision.
type outcome struct {
	epoch  int16 // of the markers
	raises bool  // the records have the epoch before (version 2 of transactions)
	commit bool
	at     kafkaproto.Timestamp
	places map[place]bool
	// completed is a time by which all its markers were written, or 0. previous is that of the producer's decision before.
	completed, previous kafkaproto.Timestamp
}

func (d *outcome) completedBefore(t kafkaproto.Timestamp) bool {
	return d.completed != 0 && d.completed < t
}

// remembered is how long before the restore a completed decision may matter. One that is still its producer's last record matters at any
// age: a partition that accepts no writes lacks its marker.
const remembered = 10 * time.Minute

func newOutcomes(at kafkaproto.Timestamp) *outcomes {
	return &outcomes{at: at, decided: map[int64][]outcome{}, latest: map[string]*txnState{}, ids: map[int64]string{}}
}

// addAll takes in the batches of a partition of __transaction_state below an offset.
func (o *outcomes) addAll(from kafkaproto.TopicPartition, data []byte, end kafkaproto.Offset) error {
	return eachTxnRecord(data, end, func(r kafkaproto.Record, id string, v *kmsg.TxnMetadataValue) { o.add(from, r, id, v) })
}

// eachTxnRecord decodes the batches of __transaction_state below an offset. The value of a tombstone is nil.
func eachTxnRecord(data []byte, end kafkaproto.Offset, visit func(r kafkaproto.Record, id string, v *kmsg.TxnMetadataValue)) error {
	decode := func(r kafkaproto.Record) error {
		if len(r.Key) < 2 || binary.BigEndian.Uint16(r.Key) != 0 {
			return nil
		}
		var key kmsg.TxnMetadataKey
		var v *kmsg.TxnMetadataValue
		err := key.ReadFrom(r.Key)
		if err == nil && r.Value != nil {
			v = new(kmsg.TxnMetadataValue)
			err = v.ReadFrom(r.Value)
		}
		if err == nil {
			visit(r, key.TransactionalID, v)
		}
		return err
	}
	for len(data) > 0 {
		b, rest, err := kafkaproto.NextBatch(data)
		if err == nil && b.BaseOffset() < end && !b.IsControl() {
			err = kafkaproto.Records(b, decode)
		}
		if err != nil {
			return err
		}
		data = rest
	}
	return nil
}

func (o *outcomes) add(from kafkaproto.TopicPartition, r kafkaproto.Record, id string, v *kmsg.TxnMetadataValue) {
	if v == nil {
		delete(o.latest, id)
		return
	}
	o.latest[id] = &txnState{v, from}
	o.ids[v.ProducerID] = id
	if all := o.decided[v.ProducerID]; len(all) > 0 && all[len(all)-1].at < o.at-millis(remembered) {
		o.decided[v.ProducerID] = all[:len(all)-1]
	}
	o.forgetLaterThan(v.ProducerID, kafkaproto.Timestamp(v.LastUpdateTimestamp))
	var previous kafkaproto.Timestamp
	if all := o.decided[v.ProducerID]; len(all) > 0 {
		last := &all[len(all)-1]
		if last.completed == 0 && !ends(v.State) {
			last.completed = max(r.Timestamp, kafkaproto.Timestamp(v.LastUpdateTimestamp))
		}
		previous = last.completed
	}
	if ends(v.State) {
		o.decided[v.ProducerID] = append(o.decided[v.ProducerID], outcome{
			epoch: v.ProducerEpoch, raises: v.ClientTransactionVersion >= 2, commit: v.State == kmsg.TransactionStatePrepareCommit,
			at: kafkaproto.Timestamp(v.LastUpdateTimestamp), places: placesOf(v), previous: previous,
		})
	}
}

// forgetLaterThan drops a producer's decisions whose timestamps exceed that of its next record, because the clock was set back between them.
// With version 1 of transactions, they would count for its later ones. If the record is recent, their markers may still be in doubt.
func (o *outcomes) forgetLaterThan(producer int64, record kafkaproto.Timestamp) {
	if all := o.decided[producer]; len(all) > 0 && record < o.at-millis(active) && all[len(all)-1].at > record+skewMillis {
		o.decided[producer] = nil
	}
}

func ends(s kmsg.TransactionState) bool {
	return s == kmsg.TransactionStatePrepareCommit || s == kmsg.TransactionStatePrepareAbort
}

func placesOf(v *kmsg.TxnMetadataValue) map[place]bool {
	out := map[place]bool{}
	for _, t := range v.Topics {
		for _, p := range t.Partitions {
			out[place{t.Topic, p}] = true
		}
	}
	return out
}

// inDoubt reports whether a marker's decision may lie beyond the cut of __transaction_state.
func (o *outcomes) inDoubt(marker kafkaproto.Batch) bool { return markerInDoubt(marker, o.at) }

func markerInDoubt(marker kafkaproto.Batch, point kafkaproto.Timestamp) bool {
	return marker.MaxTimestamp() > point-2*skewMillis
}

// lastCompleted returns the time of a producer's last decision whose markers were certainly written before a time, or 0. With version 1 of
// transactions the epoch does not change, so such a decision would otherwise count for a later transaction.
func (o *outcomes) lastCompleted(producer int64, before kafkaproto.Timestamp) kafkaproto.Timestamp {
	for _, d := range slices.Backward(o.decided[producer]) {
		if d.completedBefore(before - skewMillis) {
			return d.at
		}
	}
	return 0
}

// correct turns a marker into an abort if nothing says that its transaction was committed. after has the producer's earlier markers. Without
// outcomes all markers are right.
func (o *outcomes) correct(where place, marker kafkaproto.Batch, after markerTimes) error {
	if o == nil {
		return nil
	}
	kind, _, err := marker.ControlType()
	if err != nil || kind != kafkaproto.ControlCommit || !o.inDoubt(marker) {
		return err
	}
	epoch := int16(marker.ProducerEpoch())
	all := o.decided[int64(marker.ProducerID())]
	for i, d := range slices.Backward(all) {
		if d.commit && d.epoch == epoch && (d.raises || after.precede(all, i, where)) && d.places[where] {
			return nil
		}
	}
	return marker.SetControlType(kafkaproto.ControlAbort)
}

// decision returns the decision about a transaction that is open in a partition, or nil. epoch is that of its records, and after has the
// producer's markers there.
func (o *outcomes) decision(where place, producer kafkaproto.ProducerID, epoch kafkaproto.ProducerEpoch, after markerTimes) *outcome {
	all := o.decided[int64(producer)]
	for i, d := range all {
		if d.places[where] && ((d.raises && d.epoch == int16(epoch)+1) || (!d.raises && d.epoch == int16(epoch) && after.precede(all, i, where))) {
			return &all[i]
		}
	}
	return nil
}

// marker returns the marker that a partition lacks for a transaction that is open there, nil if its coordinator will send one. after has the
// producer's markers there.
func (o *outcomes) marker(where place, p log.ProducerState, after markerTimes) kafkaproto.Batch {
	id, epoch := int64(p.ID), int16(p.Epoch)
	now := o.latest[o.ids[id]]
	current := now != nil && now.ProducerID == id
	if d := o.decision(where, p.ID, p.Epoch, after); d != nil {
		if all := o.decided[id]; current && ends(now.State) && d == &all[len(all)-1] {
			return nil
		}
		kind := kafkaproto.ControlAbort
		if d.commit {
			kind = kafkaproto.ControlCommit
		}
		return kafkaproto.ControlBatch(kind, p.ID, kafkaproto.ProducerEpoch(d.epoch), p.CoordinatorEpoch, o.at)
	}
	if current && now.ProducerEpoch == epoch && now.State == kmsg.TransactionStateOngoing && placesOf(now.TxnMetadataValue)[where] {
		return nil
	}
	return kafkaproto.ControlBatch(kafkaproto.ControlAbort, p.ID, p.Epoch, p.CoordinatorEpoch, o.at)
}

// active is how long before the restore a transactional id was used for which logs may know later epochs than its coordinator.
const active = time.Minute

// lastEpoch is the last epoch that a producer gets. Its transactional id goes on with another producer id.
const lastEpoch = math.MaxInt16 - 1

// renewed returns records after which the transactional ids of a partition that were used last go on with new producer ids, of which no log knows anything.
// newID gives those out.
func (o *outcomes) renewed(log kafkaproto.TopicPartition, newID func() int64) (out []kafkaproto.Record) {
	ids := slices.Sorted(maps.Keys(o.latest))
	for _, id := range ids {
		s := o.latest[id]
		if s.log != log || kafkaproto.Timestamp(s.LastUpdateTimestamp) < o.at-kafkaproto.Timestamp(active.Milliseconds()) {
			continue
		}
		v := *s.TxnMetadataValue
		switch {
		case !ends(v.State):
			v.ProducerEpoch = lastEpoch
		case v.ClientTransactionVersion >= 2:
			v.NextProducerID = newID()
		default:
			continue
		}
		k := kmsg.TxnMetadataKey{TransactionalID: id}
		out = append(out, kafkaproto.Record{Key: k.AppendTo(nil), Value: v.AppendTo(nil)})
	}
	return out
}
