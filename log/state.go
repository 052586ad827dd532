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

func appendTxns(b []byte, txns []AbortedTxn) []byte {
	for _, a := range txns {
		b = binary.AppendVarint(b, int64(a.Producer))
		b = binary.AppendVarint(b, int64(a.First))
		b = binary.AppendVarint(b, int64(a.Last))
		b = binary.AppendVarint(b, int64(a.LastStable))
	}
	return b
}

func readTxns(r *varint.Reader, n int) []AbortedTxn {
	var out []AbortedTxn
	for range n {
		if r.Bad {
			return nil
		}
		out = append(out, AbortedTxn{
			Producer: kafkaproto.ProducerID(r.Int()), First: offset(r.Int()), Last: offset(r.Int()), LastStable: offset(r.Int()),
		})
	}
	return out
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

// checkpoint is the body of a checkpoint record, which holds the whole state of a log. It is written before files are
// unlinked that may have the only copy of some of this state.
type checkpoint struct {
	meta    meta
	state   []byte
	aborted []AbortedTxn
	// prefix is rareState.deletedPrefix. It is written as a separate record (format.CtlStart), because older releases could
	// not decode it as a part of the checkpoint.
	prefix *segment
	// tiered is Log.Tiered, in records of its own for the same reason.
	tiered *Tiered
}

func (c *checkpoint) encode() []byte {
	b := c.meta.encode()
	b = binary.AppendUvarint(b, uint64(len(c.state)))
	b = append(b, c.state...)
	b = binary.AppendUvarint(b, uint64(len(c.aborted)))
	return appendTxns(b, c.aborted)
}

func (c *checkpoint) decode(b []byte) error {
	if len(b) < metaLen {
		return errState
	}
	if err := c.meta.decode(b[:metaLen]); err != nil {
		return err
	}
	r := varint.Reader{Rest: b[metaLen:]}
	n := r.Count()
	if r.Bad {
		return errState
	}
	c.state, r.Rest = r.Rest[:n], r.Rest[n:]
	c.aborted = readTxns(&r, r.Count())
	if r.Bad || len(r.Rest) > 0 {
		return errState
	}
	return nil
}
