package stored

import (
	"encoding/binary"
	"fmt"

	"github.com/streambus/streambus/log/internal/format"
	"github.com/streambus/streambus/log/internal/indexkey"
	"github.com/streambus/streambus/log/internal/varint"
)

// Hole is a range of offsets whose records were lost to corruption, either accepted at startup
// (Options.AcceptCorruption) or found by the running engine. Reads fail there, so that no consumer silently skips lost
// records. A reader may continue after a hole only if the operator has accepted its loss (holes_accepted.go).
type Hole struct {
	First, Last offset
	File        uint32
	Pos         int64
	Kind        format.FileKind // for the file name in errors; not stored
	Entry       Entry           // the entry that failed verification, or zero; not stored
	Accepted    bool            // stored in noteAcceptedHoles
}

func (h *Hole) Encode() []byte {
	b := binary.AppendUvarint(nil, uint64(h.Last-h.First))
	b = binary.AppendUvarint(b, uint64(h.File))
	return binary.AppendUvarint(b, uint64(h.Pos))
}

func (h *Hole) Decode(last offset, v []byte) error {
	r := varint.Reader{Rest: v}
	h.Last = last
	h.First = last - offset(r.Uint())
	h.File, h.Pos = uint32(r.Uint()), int64(r.Uint())
	if r.Bad || h.First < 0 || h.First > h.Last {
		return fmt.Errorf("%w: hole", indexkey.ErrMalformed)
	}
	return nil
}
