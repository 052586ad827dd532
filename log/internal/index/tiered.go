package index

import (
	"encoding/binary"

	"github.com/streambus/streambus/log/internal/indexkey"
)

// Tiered is the part of a log that is in an object store. It converts to log.Tiered.
type Tiered struct{ Start, End offset }

const tieredLen = 8 + 8

func (t *Tiered) encode() []byte {
	return binary.BigEndian.AppendUint64(binary.BigEndian.AppendUint64(nil, uint64(t.Start)), uint64(t.End))
}

func decodeTiered(b []byte) (*Tiered, error) {
	if len(b) != tieredLen {
		return nil, indexkey.ErrMalformed
	}
	return &Tiered{offset(binary.BigEndian.Uint64(b)), offset(binary.BigEndian.Uint64(b[8:]))}, nil
}
