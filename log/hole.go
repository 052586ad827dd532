package log

import (
	"encoding/binary"
	"fmt"

	"github.com/streambus/streambus/log/internal/format"
	"github.com/streambus/streambus/log/internal/indexkey"
	"github.com/streambus/streambus/log/internal/varint"
)

// hole is a range of offsets whose records were lost to corruption, either accepted at startup
// (Options.AcceptCorruption) or found by the running engine. Reads fail there, so that no consumer silently skips lost
// records. A reader may continue after a hole only if the operator has accepted its loss (holes_accepted.go).
type hole struct {
	first, last offset
	file        uint32
	pos         int64
	kind        format.FileKind // for the file name in errors; not stored
	entry       entry           // the entry that failed verification, or zero; not stored
	accepted    bool            // stored in noteAcceptedHoles
}

func (h *hole) encode() []byte {
	b := binary.AppendUvarint(nil, uint64(h.last-h.first))
	b = binary.AppendUvarint(b, uint64(h.file))
	return binary.AppendUvarint(b, uint64(h.pos))
}

func (h *hole) decode(last offset, v []byte) error {
	r := varint.Reader{Rest: v}
	h.last = last
	h.first = last - offset(r.Uint())
	h.file, h.pos = uint32(r.Uint()), int64(r.Uint())
	if r.Bad || h.first < 0 || h.first > h.last {
		return fmt.Errorf("%w: hole", indexkey.ErrMalformed)
	}
	return nil
}
