package log

import (
	"encoding/binary"
	"slices"

	"github.com/streambus/streambus/log/internal/format"
	"github.com/streambus/streambus/log/internal/indexkey"
	"github.com/streambus/streambus/log/internal/varint"
)

// fileInfo is the index's record of a sealed WAL file, a sorted file or a linked file.
type fileInfo struct {
	id        uint32
	kind      format.FileKind
	end       int64  // where the last frame ends
	sequence  uint64 // of its last frame, 0 in a sorted file
	live      int64  // bytes of batches that are still part of a log: the sum of the file's runs
	runs      int    // number of the file's runs
	deletions bool   // the file has control records that delete logs
	sourceWAL uint32 // a WAL file's own number; for a sorted file, the newest sourceWAL in its table
	total     int64  // bytes of batches when a sorted file was written
	fileStats        // stored under a key of its own
}

func (f *fileInfo) encode(b []byte) []byte {
	b = append(b, byte(f.kind))
	b = binary.AppendUvarint(b, uint64(f.end))
	b = binary.AppendUvarint(b, f.sequence)
	b = binary.AppendUvarint(b, uint64(f.live))
	b = binary.AppendUvarint(b, uint64(f.runs))
	b = binary.AppendUvarint(append(b, varint.Flag(f.deletions)), uint64(f.sourceWAL))
	return binary.AppendUvarint(b, uint64(f.total))
}

// existsIn reports whether the file is in the list of its kind.
func (f *fileInfo) existsIn(wal, sorted []uint32) bool {
	ids := wal
	if f.kind == format.FileSorted {
		ids = sorted
	}
	_, found := slices.BinarySearch(ids, f.id)
	return found
}

func (f *fileInfo) name() string { return f.kind.Name(f.id) }

func (f *fileInfo) decode(key, v []byte) error {
	if len(key) != 5 {
		return indexkey.ErrMalformed
	}
	f.id = binary.BigEndian.Uint32(key[1:])
	r := varint.Reader{Rest: v}
	f.kind = format.FileKind(r.Byte())
	f.end, f.sequence, f.live, f.runs = int64(r.Uint()), r.Uint(), int64(r.Uint()), int(r.Uint())
	f.deletions, f.sourceWAL = r.Byte() == 1, uint32(r.Uint())
	f.total = int64(r.Uint())
	if f.kind > format.FileLinked || r.Bad || len(r.Rest) > 0 {
		return indexkey.ErrMalformed
	}
	return nil
}
