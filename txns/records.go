package txns

import (
	"encoding/binary"
	"fmt"
	"time"

	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/streambus/streambus/internal/machine"
	"github.com/streambus/streambus/kafkaproto"
)

// Versions of keys and values. Value 1 knows the ids before and after, and is written from transaction.version 1 on.
const (
	keyVersion         = 0
	latestValueVersion = 1
)

// record states all of a transactional id.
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

// topics groups partitions, which are in order, by their topic. It is never nil: the record tells none from unknown.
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

// Replay takes in a record that the log holds, before Loaded. What Step has written needs no replay: Step has changed the state already,
// and a record states all of it, so that it would change nothing. Nothing of the record's memory is kept.
func (m *Machine) Replay(offset int64, _ machine.Producer, r machine.Record) error {
	if m.leads {
		return nil
	}
	if len(r.Key) < 2 {
		return fmt.Errorf("txns: record %d has a truncated key of %d bytes", offset, len(r.Key))
	}
	if binary.BigEndian.Uint16(r.Key) > keyVersion {
		return nil // as in Kafka: of a later release that was tried here
	}
	var k kmsg.TxnMetadataKey
	if err := k.UnsafeReadFrom(r.Key); err != nil {
		return fmt.Errorf("txns: key of record %d: %w", offset, err)
	}
	if r.Value == nil {
		delete(m.all, k.TransactionalID)
		return nil
	}
	s, err := readStatus(r.Value)
	if err != nil {
		return fmt.Errorf("txns: value of record %d: %w", offset, err)
	}
	t := m.all[k.TransactionalID]
	if t == nil {
		t = m.add(string([]byte(k.TransactionalID)))
	}
	t.status = s
	return nil
}

// ReplayMarker is for logs that are part of transactions. This one never is.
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
	s.partitions = union(nil, s.partitions) // Kafka keeps no order
	return s, nil
}
