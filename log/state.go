package log

import (
	"encoding/binary"
	"errors"

	"github.com/streambus/streambus/kafkaproto"
	"github.com/streambus/streambus/log/internal/leaderepoch"
	"github.com/streambus/streambus/log/internal/producer"
	"github.com/streambus/streambus/log/internal/varint"
)

// logState is the part of a log's state that is loaded only when it is needed: leader epochs and producers.
type logState struct {
	epochs leaderepoch.Table
	table  *producer.Table // nil if the log has no idempotent producer, like most idle logs
}

var noProducers producer.Table

// producers returns the log's producers. The caller must not change them.
func (s *logState) producers() *producer.Table {
	if s.table == nil {
		return &noProducers
	}
	return s.table
}

// mutableProducers returns the log's producers for modification. It creates the table if there is none.
func (s *logState) mutableProducers() *producer.Table {
	if s.table == nil {
		s.table = &producer.Table{}
	}
	return s.table
}

// meta is the part of a log's state that is loaded at every startup. docs/format/index.md has the formats of meta and
// logState.
type meta struct {
	incarnation uint64 // sequence of the frame that created the log
	start, next offset
	high        offset
	checkpoint  uint32 // WAL file with the log's last checkpoint, or with its creation
	quarantined int64  // ms since 1970, 0: no
	runs        uint32 // not used yet: number of sorted runs
}

const metaLen = 8 + 8 + 8 + 8 + 4 + 8 + 4

func (m *meta) encode() []byte {
	be := binary.BigEndian
	b := make([]byte, 0, metaLen)
	b = be.AppendUint64(b, m.incarnation)
	b = be.AppendUint64(b, uint64(m.start))
	b = be.AppendUint64(b, uint64(m.next))
	b = be.AppendUint64(b, uint64(m.high))
	b = be.AppendUint32(b, m.checkpoint)
	b = be.AppendUint64(b, uint64(m.quarantined))
	return be.AppendUint32(b, m.runs)
}

var errState = errors.New("malformed state of a log")

func (m *meta) decode(b []byte) error {
	if len(b) != metaLen {
		return errState
	}
	be := binary.BigEndian
	m.incarnation = be.Uint64(b)
	m.start, m.next = offset(be.Uint64(b[8:])), offset(be.Uint64(b[16:]))
	m.high = offset(be.Uint64(b[24:]))
	m.checkpoint, m.quarantined = be.Uint32(b[32:]), int64(be.Uint64(b[36:]))
	m.runs = be.Uint32(b[44:])
	return nil
}

// encode encodes the leader epochs and the producers' written state. They are sorted, so that equal states have equal
// bytes.
//
// It omits the unreplicated transactions. They depend on the high watermark at the moment of the call, so a rebuilt
// index would differ. Consumers do not need them, because they skip aborted records by the list of aborted
// transactions.
func (s *logState) encode() []byte { return s.producers().Encode(s.encodeEpochs()) }

func (s *logState) encodeEpochs() []byte {
	b := binary.AppendUvarint(nil, uint64(len(s.epochs)))
	for _, e := range s.epochs {
		b = binary.AppendVarint(b, int64(e.Epoch))
		b = binary.AppendVarint(b, int64(e.Start))
	}
	return b
}

func (s *logState) decode(b []byte) error {
	r := varint.Reader{Rest: b}
	for n := r.Count(); n > 0 && !r.Bad; n-- {
		s.epochs = append(s.epochs, leaderepoch.Entry{Epoch: kafkaproto.LeaderEpoch(r.Int()), Start: offset(r.Int())})
	}
	s.table = producer.Decode(&r)
	if r.Bad || len(r.Rest) > 0 {
		return errState
	}
	return nil
}

// snapshot encodes the state for the index. Every result must be stored, in order.
func (s *logState) snapshot() (encoded []byte, delta bool) {
	if s.table == nil {
		return s.encode(), false
	}
	return s.table.Snapshot(s.encodeEpochs())
}

var deletedMeta = meta{start: 1 << 62, next: 1 << 62}

func (m *meta) isDeleted() bool { return m.incarnation == 0 && m.start == deletedMeta.start }
