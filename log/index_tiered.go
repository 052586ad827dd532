package log

import (
	"encoding/binary"

	"github.com/streambus/streambus/log/internal/indexkey"
)

// tieredRange is the part of a log that is in an object store. It converts to log.Tiered.
type tieredRange struct{ Start, End offset }

const tieredLen = 8 + 8

func (t *tieredRange) encode() []byte {
	return binary.BigEndian.AppendUint64(binary.BigEndian.AppendUint64(nil, uint64(t.Start)), uint64(t.End))
}

func decodeTiered(b []byte) (*tieredRange, error) {
	if len(b) != tieredLen {
		return nil, indexkey.ErrMalformed
	}
	return &tieredRange{offset(binary.BigEndian.Uint64(b)), offset(binary.BigEndian.Uint64(b[8:]))}, nil
}
