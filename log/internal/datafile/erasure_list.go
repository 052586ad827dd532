package datafile

// The erasure list of a file names the ranges whose frames are erased. See log/docs/format/erased.md, and log/erase.go for the invariants.

import (
	"encoding/binary"
	"errors"
	"fmt"
	"hash/crc32"
	"math"

	"github.com/streambus/streambus/internal/system/env"
	"github.com/streambus/streambus/log/internal/diskio"
	"github.com/streambus/streambus/log/internal/format"
	"github.com/streambus/streambus/log/internal/varint"
)

const (
	ErasedSuffix    = ".erased"
	erasedMagic     = "SBUSERA1"
	erasedVersion   = 1
	erasedHeaderLen = 8 + 2 + 8
)

// ErasureList is the content of the file beside a data file that has ErasedSuffix.
type ErasureList struct {
	Sequence uint64 // of the file's last frame, which may be erased
	Ranges   Ranges
}

func erasureChecksum(salt uint64, b []byte) uint32 {
	return crc32.Update(crc32.Checksum(binary.BigEndian.AppendUint64(nil, salt), format.CRCTable), format.CRCTable, b)
}

func (l *ErasureList) Encode(salt uint64) []byte {
	b := binary.BigEndian.AppendUint16([]byte(erasedMagic), erasedVersion)
	b = binary.BigEndian.AppendUint64(b, l.Sequence)
	end := int64(0)
	for _, r := range l.Ranges {
		b = binary.AppendUvarint(b, uint64(r.Begin-end))
		b = binary.AppendUvarint(b, uint64(r.End-r.Begin))
		end = r.End
	}
	return binary.BigEndian.AppendUint32(b, erasureChecksum(salt, b))
}

var ErrErasureList = errors.New("the erasure list is missing, corrupt, outdated or of another file")

func decodeErasureList(b []byte, salt uint64) (l ErasureList, err error) {
	n := len(b) - crc32.Size
	if n < erasedHeaderLen || string(b[:8]) != erasedMagic || erasureChecksum(salt, b[:n]) != binary.BigEndian.Uint32(b[n:]) {
		return l, ErrErasureList
	}
	if binary.BigEndian.Uint16(b[8:]) > erasedVersion {
		return l, format.ErrNewerFormat
	}
	l.Sequence = binary.BigEndian.Uint64(b[10:])
	for r, end := (varint.Reader{Rest: b[erasedHeaderLen:n]}), uint64(0); len(r.Rest) > 0; {
		gap, length := r.Uint(), r.Uint()
		if r.Bad || gap == 0 || length < format.FrameHeaderLen || (gap|length)%format.FrameAlign != 0 || max(gap, length, end+gap+length) > math.MaxUint32 {
			return ErasureList{}, ErrErasureList
		}
		end += gap + length
		l.Ranges = append(l.Ranges, Range{int64(end - length), int64(end)})
	}
	return l, nil
}

// ReadErasureList reads the list of the file at path. It is empty if there is none. An invalid list is a *CorruptionError.
func ReadErasureList(open func(string) (env.File, error), path string, salt uint64) (ErasureList, error) {
	path += ErasedSuffix
	h, err := open(path)
	if err != nil {
		return ErasureList{}, diskio.IgnoreMissing(err)
	}
	defer func() { _ = h.Close() }()
	size, err := h.Size()
	if err != nil {
		return ErasureList{}, err
	}
	b := make([]byte, min(size, maxErasureListBytes))
	if err := diskio.ReadFull(h, b, 0); err != nil {
		return ErasureList{}, fmt.Errorf("%w: %s: %w", diskio.ErrReadFailed, path, err)
	}
	l, err := decodeErasureList(b, salt)
	if errors.Is(err, ErrErasureList) {
		err = &CorruptionError{File: path, Detail: err.Error()}
	}
	return l, err
}

// maxErasureListBytes is more than any list takes: a range and the live frame after it have at least 256 bytes, and take at most 4 of the list.
const maxErasureListBytes = MaxSortedBytes / 32
