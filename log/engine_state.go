package log

import (
	"encoding/binary"

	"github.com/streambus/streambus/log/internal/format"
	"github.com/streambus/streambus/log/internal/indexkey"
	"github.com/streambus/streambus/log/internal/varint"
)

const (
	indexVersion = 3
	// importedIndexVersion adds linked files. Only directories that were imported have it.
	importedIndexVersion = 4
)

// engineState records how far the index covers the WAL: up to and including the file sealed.
type engineState struct {
	version   uint64
	directory [16]byte
	sealed    uint32
	end       int64
	sequence  uint64
	// newest is the newest WAL file whose directory entry was durable, or 0 after a clean shutdown. WAL files list only
	// older ones, so without this field recovery would not notice that the newest one is missing.
	newest uint32
	// hasDeltas indicates that indexkey.Delta may be in use; see index_producers.go.
	hasDeltas bool
}

// durable returns a position below which the index knows the WAL to be durable. It names the newest file only after a sync of its first frame.
func (s *engineState) durable() position {
	if s.newest == 0 {
		return 0
	}
	return format.At(s.newest, format.FileHeaderLen+format.FrameHeaderLen)
}

func (s *engineState) encode() []byte {
	b := binary.AppendUvarint(nil, s.version)
	b = append(b, s.directory[:]...)
	b = binary.AppendUvarint(b, uint64(s.sealed))
	b = binary.AppendUvarint(b, uint64(s.end))
	b = binary.AppendUvarint(b, s.sequence)
	b = binary.AppendUvarint(b, uint64(s.newest))
	if s.hasDeltas {
		b = append(b, 1)
	}
	return b
}

func (s *engineState) decode(v []byte) error {
	r := varint.Reader{Rest: v}
	s.version = r.Uint()
	if len(r.Rest) < 16 {
		return indexkey.ErrMalformed
	}
	copy(s.directory[:], r.Rest)
	r.Rest = r.Rest[16:]
	s.sealed, s.end, s.sequence, s.newest = uint32(r.Uint()), int64(r.Uint()), r.Uint(), uint32(r.Uint())
	s.hasDeltas = len(r.Rest) > 0 && r.Byte() == 1
	if r.Bad || len(r.Rest) > 0 {
		return indexkey.ErrMalformed
	}
	return nil
}
