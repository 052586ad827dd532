package log

import (
	"encoding/binary"

	"github.com/streambus/streambus/kafkaproto"
	"github.com/streambus/streambus/log/internal/stored"
	"github.com/streambus/streambus/log/internal/varint"
)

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

// checkpoint is the body of a checkpoint record, which holds the whole state of a log. It is written before files are
// unlinked that may have the only copy of some of this state.
type checkpoint struct {
	meta    stored.Meta
	state   []byte
	aborted []AbortedTxn
	// prefix is rareState.deletedPrefix. It is written as a separate record (format.CtlStart), because older releases could
	// not decode it as a part of the checkpoint.
	prefix *stored.Segment
	// tiered is Log.Tiered, in records of its own for the same reason.
	tiered *Tiered
}

func (c *checkpoint) encode() []byte {
	b := c.meta.Encode()
	b = binary.AppendUvarint(b, uint64(len(c.state)))
	b = append(b, c.state...)
	b = binary.AppendUvarint(b, uint64(len(c.aborted)))
	return appendTxns(b, c.aborted)
}

func (c *checkpoint) decode(b []byte) error {
	if len(b) < stored.MetaLen {
		return stored.ErrMalformedState
	}
	if err := c.meta.Decode(b[:stored.MetaLen]); err != nil {
		return err
	}
	r := varint.Reader{Rest: b[stored.MetaLen:]}
	n := r.Count()
	if r.Bad {
		return stored.ErrMalformedState
	}
	c.state, r.Rest = r.Rest[:n], r.Rest[n:]
	c.aborted = readTxns(&r, r.Count())
	if r.Bad || len(r.Rest) > 0 {
		return stored.ErrMalformedState
	}
	return nil
}
