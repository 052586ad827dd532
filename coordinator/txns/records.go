package txns

import (
	"encoding/binary"
	"fmt"
	"time"

	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/streambus/streambus/internal/machine"
	"github.com/streambus/streambus/kafkaproto"
)

// Versions of the record key and value. Value version 1 adds the previous and next producer IDs, and is written from
// transaction.version 1 on.
const (
	keyVersion         = 0
	latestValueVersion = 1
)

// record encodes the complete state of a transactional ID. level is the cluster's transaction.version.
func record(id string, s *status, level int16) machine.Record {
	v := kmsg.NewTxnMetadataValue()
	v.Version = min(level, latestValueVersion)
	v.ProducerID, v.ProducerEpoch = s.producer.ID, s.producer.Epoch
	v.PreviousProducerID, v.NextProducerID = s.previousID, s.nextID
	v.TimeoutMillis, v.State = int32(s.timeout.Milliseconds()), s.state
	v.LastUpdateTimestamp, v.StartTimestamp = int64(s.updatedAt), int64(s.startedAt)
	v.ClientTransactionVersion = s.version
	if s.state != kmsg.TransactionStateEmpty {
		v.Topics = topics(s.partitions)
	}
	return machine.Record{Key: key(id), Value: v.AppendTo(nil)}
}

func key(id string) []byte {
	k := kmsg.TxnMetadataKey{Version: keyVersion, TransactionalID: id}
	return k.AppendTo(make([]byte, 0, 4+len(id)))
}

// topics groups sorted partitions by topic. The result is never nil, because the record format distinguishes an empty
// list from null.
func topics(partitions []machine.Place) []kmsg.TxnMetadataValueTopic {
	out := []kmsg.TxnMetadataValueTopic{}
	for _, p := range partitions {
		if len(out) == 0 || out[len(out)-1].Topic != p.Topic {
			out = append(out, kmsg.TxnMetadataValueTopic{Topic: p.Topic})
		}
		last := &out[len(out)-1]
		last.Partitions = append(last.Partitions, p.Partition)
	}
	return out
}

// Replay applies a record from the log during the load. After Loaded it does nothing, because Step has already applied
// the state that it writes. Replay keeps no reference to the record's memory.
func (m *Machine) Replay(offset int64, _ machine.Producer, r machine.Record) error {
	if m.loaded {
		return nil
	}
	if len(r.Key) < 2 {
		return fmt.Errorf("txns: record %d has a truncated key of %d bytes", offset, len(r.Key))
	}
	if binary.BigEndian.Uint16(r.Key) > keyVersion {
		return nil // as in Kafka, skip records that a later release wrote before a downgrade
	}
	var k kmsg.TxnMetadataKey
	if err := k.UnsafeReadFrom(r.Key); err != nil {
		return fmt.Errorf("txns: key of record %d: %w", offset, err)
	}
	if r.Value == nil {
		delete(m.transactions, k.TransactionalID)
		return nil
	}
	s, err := readStatus(r.Value)
	if err != nil {
		return fmt.Errorf("txns: value of record %d: %w", offset, err)
	}
	t := m.transactions[k.TransactionalID]
	if t == nil {
		t = m.add(string([]byte(k.TransactionalID)))
	}
	t.status = s
	return nil
}

// ReplayMarker does nothing, because the records of __transaction_state are never transactional.
func (m *Machine) ReplayMarker(int64, machine.Producer, bool) {}

func readStatus(value []byte) (status, error) {
	if len(value) < 2 {
		return status{}, fmt.Errorf("%d bytes", len(value))
	}
	if version := int16(binary.BigEndian.Uint16(value)); version < 0 || version > latestValueVersion {
		return status{}, fmt.Errorf("unsupported version %d (maximum %d)", version, latestValueVersion)
	}
	var v kmsg.TxnMetadataValue
	if err := v.ReadFrom(value); err != nil {
		return status{}, err
	}
	if v.State < kmsg.TransactionStateEmpty || v.State > kmsg.TransactionStateCompleteAbort {
		return status{}, fmt.Errorf("state %d", v.State)
	}
	s := status{
		producer: machine.Producer{ID: v.ProducerID, Epoch: v.ProducerEpoch}, previousID: v.PreviousProducerID, nextID: v.NextProducerID,
		timeout: time.Duration(v.TimeoutMillis) * time.Millisecond, state: v.State,
		startedAt: kafkaproto.Timestamp(v.StartTimestamp), updatedAt: kafkaproto.Timestamp(v.LastUpdateTimestamp),
		version: v.ClientTransactionVersion,
	}
	for _, t := range v.Topics {
		for _, p := range t.Partitions {
			s.partitions = append(s.partitions, machine.Place{Topic: t.Topic, Partition: p})
		}
	}
	s.partitions = union(nil, s.partitions) // Kafka writes them unsorted
	return s, nil
}
