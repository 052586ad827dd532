package stored

import (
	"encoding/binary"
	"errors"

	"github.com/streambus/streambus/kafkaproto"
	"github.com/streambus/streambus/log/internal/leaderepoch"
	"github.com/streambus/streambus/log/internal/producer"
	"github.com/streambus/streambus/log/internal/varint"
)

// LogState is the part of a log's state that is loaded only when it is needed: leader epochs and producers.
type LogState struct {
	Epochs leaderepoch.Table
	Table  *producer.Table // nil if the log has no idempotent producer, like most idle logs
}

var noProducers producer.Table

// Producers returns the log's producers. The caller must not change them.
func (s *LogState) Producers() *producer.Table {
	if s.Table == nil {
		return &noProducers
	}
	return s.Table
}

// MutableProducers returns the log's producers for modification. It creates the table if there is none.
func (s *LogState) MutableProducers() *producer.Table {
	if s.Table == nil {
		s.Table = &producer.Table{}
	}
	return s.Table
}

// Meta is the part of a log's state that is loaded at every startup. docs/format/index.md has the formats of meta and
// LogState.
type Meta struct {
	Incarnation uint64 // sequence of the frame that created the log
	Start, Next offset
	High        offset
	Checkpoint  uint32 // WAL file with the log's last checkpoint, or with its creation
	Quarantined int64  // ms since 1970, 0: no
	runs        uint32 // not used yet: number of sorted runs
}

const MetaLen = 8 + 8 + 8 + 8 + 4 + 8 + 4

func (m *Meta) Encode() []byte {
	be := binary.BigEndian
	b := make([]byte, 0, MetaLen)
	b = be.AppendUint64(b, m.Incarnation)
	b = be.AppendUint64(b, uint64(m.Start))
	b = be.AppendUint64(b, uint64(m.Next))
	b = be.AppendUint64(b, uint64(m.High))
	b = be.AppendUint32(b, m.Checkpoint)
	b = be.AppendUint64(b, uint64(m.Quarantined))
	return be.AppendUint32(b, m.runs)
}

var ErrMalformedState = errors.New("malformed state of a log")

func (m *Meta) Decode(b []byte) error {
	if len(b) != MetaLen {
		return ErrMalformedState
	}
	be := binary.BigEndian
	m.Incarnation = be.Uint64(b)
	m.Start, m.Next = offset(be.Uint64(b[8:])), offset(be.Uint64(b[16:]))
	m.High = offset(be.Uint64(b[24:]))
	m.Checkpoint, m.Quarantined = be.Uint32(b[32:]), int64(be.Uint64(b[36:]))
	m.runs = be.Uint32(b[44:])
	return nil
}

// Encode encodes the leader epochs and the producers' written state. They are sorted, so that equal states have equal
// bytes.
//
// It omits the unreplicated transactions. They depend on the high watermark at the moment of the call, so a rebuilt
// index would differ. Consumers do not need them, because they skip aborted records by the list of aborted
// transactions.
func (s *LogState) Encode() []byte { return s.Producers().Encode(s.encodeEpochs()) }

func (s *LogState) encodeEpochs() []byte {
	b := binary.AppendUvarint(nil, uint64(len(s.Epochs)))
	for _, e := range s.Epochs {
		b = binary.AppendVarint(b, int64(e.Epoch))
		b = binary.AppendVarint(b, int64(e.Start))
	}
	return b
}

func (s *LogState) Decode(b []byte) error {
	r := varint.Reader{Rest: b}
	for n := r.Count(); n > 0 && !r.Bad; n-- {
		s.Epochs = append(s.Epochs, leaderepoch.Entry{Epoch: kafkaproto.LeaderEpoch(r.Int()), Start: offset(r.Int())})
	}
	s.Table = producer.Decode(&r)
	if r.Bad || len(r.Rest) > 0 {
		return ErrMalformedState
	}
	return nil
}

// Snapshot encodes the state for the index. Every result must be stored, in order.
func (s *LogState) Snapshot() (encoded []byte, delta bool) {
	if s.Table == nil {
		return s.Encode(), false
	}
	return s.Table.Snapshot(s.encodeEpochs())
}

var DeletedMeta = Meta{Start: 1 << 62, Next: 1 << 62}

func (m *Meta) IsDeleted() bool { return m.Incarnation == 0 && m.Start == DeletedMeta.Start }
