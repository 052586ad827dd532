package kafkaimport

import (
	"bytes"
	"encoding/binary"
	"fmt"

	"github.com/twmb/franz-go/pkg/kbin"

	"github.com/streambus/streambus/controller"
	"github.com/streambus/streambus/kafkaproto"
)

// Metadata is the state of Kafka's controller after a snapshot and some batches of __cluster_metadata. After an error it must not be used.
type Metadata struct {
	// Epoch and End say how far the log has been applied. For a snapshot the caller sets them, from the name of its file.
	Epoch kafkaproto.LeaderEpoch
	End   kafkaproto.Offset
	// Written is the timestamp of the last batch.
	Written kafkaproto.Timestamp
	// Voters are the node ids of a quorum that keeps its members in the log (KIP-853); nil for one with controller.quorum.voters.
	Voters []int32

	features  map[string]int16
	brokers   map[int32]*controller.Broker
	topics    map[kafkaproto.TopicID]*topic
	configs   map[controller.ConfigResource]map[string]string
	security  []controller.Event // about ACLs, users, tokens and quotas, in the order of their records
	producers int64              // the next producer id
	migrating bool               // from ZooKeeper
	rejected  []error            // unsupported entries in the output of Kafka's tools

	inTransaction bool     // KIP-868
	pending       [][]byte // the records of that transaction, which count when it ends
	sawFooter     bool     // the last record was the end of a snapshot
}

type topic struct {
	name       string
	partitions map[int32]*controller.Partition
}

// NewMetadata returns the state before the first record.
func NewMetadata() *Metadata {
	return &Metadata{
		features: map[string]int16{}, brokers: map[int32]*controller.Broker{}, topics: map[kafkaproto.TopicID]*topic{},
		configs: map[controller.ConfigResource]map[string]string{},
	}
}

// ReadMetadataSnapshot reads a whole .checkpoint file of __cluster_metadata-0. Errors are ErrDamaged or ErrUnsupported.
func ReadMetadataSnapshot(data []byte) (*Metadata, error) {
	m := NewMetadata()
	for len(data) > 0 {
		b, rest, err := kafkaproto.NextBatch(data)
		if err == nil {
			err = b.CheckCRC()
		}
		if err != nil {
			return nil, damaged("%v", err)
		}
		if err := m.Apply(b); err != nil {
			return nil, err
		}
		data = rest
	}
	if !m.sawFooter {
		return nil, damaged("the snapshot has no end")
	}
	return m, nil
}

// Apply takes in the next batch of the log, whose CRC the caller has checked. It keeps none of its memory.
func (m *Metadata) Apply(b kafkaproto.Batch) error {
	m.Epoch, m.End = b.PartitionLeaderEpoch(), b.NextOffset()
	m.Written = b.MaxTimestamp()
	return kafkaproto.RecordsWithoutHeaders(b, func(r kafkaproto.Record) error {
		m.sawFooter = false
		if b.IsControl() {
			return m.applyControl(r)
		}
		return m.applyRecord(r.Value)
	})
}

// Brokers returns the registered brokers by id. The map must not be changed.
func (m *Metadata) Brokers() map[int32]*controller.Broker { return m.brokers }

// Types of control records of Kafka's quorum. The others say nothing about the state.
const (
	controlSnapshotFooter = 4
	controlVoters         = 6
)

func (m *Metadata) applyControl(record kafkaproto.Record) error {
	if len(record.Key) < 4 {
		return damaged("a control record has a key of %d bytes", len(record.Key))
	}
	switch binary.BigEndian.Uint16(record.Key[2:]) {
	case controlSnapshotFooter:
		m.sawFooter = true
	case controlVoters:
		r := &reader{Reader: kbin.Reader{Src: record.Value}}
		if m.Voters = readVoters(r); !r.Ok() {
			return damaged("the record of the quorum's voters")
		}
	}
	return nil
}

func readVoters(r *reader) (ids []int32) {
	r.Int16() // version
	r.structs(func() {
		ids = append(ids, r.Int32())
		r.Uuid()
		r.structs(func() { _, _, _ = r.CompactString(), r.CompactString(), r.Uint16() }) // endpoints
		r.Span(4)                                                                        // levels of kraft.version
		r.tags(nil)
	})
	return ids
}

// Types of records that begin and end a transaction.
const (
	recordBegin = 23
	recordEnd   = 24
	recordAbort = 25
)

func (m *Metadata) applyRecord(value []byte) error {
	r := &reader{Reader: kbin.Reader{Src: value}}
	frame, number := r.Uvarint(), r.Uvarint()
	r.version = r.Uvarint()
	kind, known := recordTypes[number]
	switch {
	case !r.Ok():
		return damaged("a metadata record of %d bytes", len(value))
	case frame != 1 || !known:
		return unsupported(fmt.Sprintf("a metadata record of type %d (frame version %d)", number, frame), useNewerRelease)
	case r.version > kind.newest:
		return unsupported(fmt.Sprintf("version %d of %s", r.version, kind.name), useNewerRelease)
	case number == recordBegin, number == recordAbort:
		m.inTransaction, m.pending = number == recordBegin, nil
	case number == recordEnd:
		return m.endTransaction()
	case m.inTransaction:
		m.pending = append(m.pending, bytes.Clone(value))
	case kind.apply != nil:
		kind.apply(m, r)
	}
	if !r.Ok() {
		return damaged("%s is truncated", kind.name)
	}
	return r.err
}

func (m *Metadata) endTransaction() error {
	records := m.pending
	m.inTransaction, m.pending = false, nil
	for _, value := range records {
		if err := m.applyRecord(value); err != nil {
			return err
		}
	}
	return nil
}
