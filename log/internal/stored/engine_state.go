package stored

import (
	"encoding/binary"

	"github.com/streambus/streambus/log/internal/format"
	"github.com/streambus/streambus/log/internal/indexkey"
	"github.com/streambus/streambus/log/internal/varint"
)

const (
	IndexVersion = 3
	// ImportedIndexVersion adds linked files. Only directories that were imported have it.
	ImportedIndexVersion = 4
)

// EngineState records how far the index covers the WAL: up to and including the file sealed.
type EngineState struct {
	Version   uint64
	Directory [16]byte
	Sealed    uint32
	End       int64
	Sequence  uint64
	// Newest is the newest WAL file whose directory entry was durable, or 0 after a clean shutdown. WAL files list only
	// older ones, so without this field recovery would not notice that the newest one is missing.
	Newest uint32
	// HasDeltas indicates that indexkey.Delta may be in use; see log/internal/index/producers.go.
	HasDeltas bool
}

// Durable returns a position below which the index knows the WAL to be durable. It names the newest file only after a sync of its first frame.
func (s *EngineState) Durable() position {
	if s.Newest == 0 {
		return 0
	}
	return format.At(s.Newest, format.FileHeaderLen+format.FrameHeaderLen)
}

func (s *EngineState) Encode() []byte {
	b := binary.AppendUvarint(nil, s.Version)
	b = append(b, s.Directory[:]...)
	b = binary.AppendUvarint(b, uint64(s.Sealed))
	b = binary.AppendUvarint(b, uint64(s.End))
	b = binary.AppendUvarint(b, s.Sequence)
	b = binary.AppendUvarint(b, uint64(s.Newest))
	if s.HasDeltas {
		b = append(b, 1)
	}
	return b
}

func (s *EngineState) Decode(v []byte) error {
	r := varint.Reader{Rest: v}
	s.Version = r.Uint()
	if len(r.Rest) < 16 {
		return indexkey.ErrMalformed
	}
	copy(s.Directory[:], r.Rest)
	r.Rest = r.Rest[16:]
	s.Sealed, s.End, s.Sequence, s.Newest = uint32(r.Uint()), int64(r.Uint()), r.Uint(), uint32(r.Uint())
	s.HasDeltas = len(r.Rest) > 0 && r.Byte() == 1
	if r.Bad || len(r.Rest) > 0 {
		return indexkey.ErrMalformed
	}
	return nil
}
