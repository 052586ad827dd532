package log

// The erasure list of a file names the ranges whose frames are erased. See docs/format/erased.md, and erase.go for the invariants.

import (
	"cmp"
	"encoding/binary"
	"errors"
	"fmt"
	"hash/crc32"
	"io/fs"
	"math"
	"path/filepath"
	"slices"
	"sort"
	"strings"

	"github.com/streambus/streambus/internal/env"
	"github.com/streambus/streambus/log/internal/diskio"
	"github.com/streambus/streambus/log/internal/format"
	"github.com/streambus/streambus/log/internal/stored"
	"github.com/streambus/streambus/log/internal/varint"
)

const (
	erasedSuffix    = ".erased"
	erasedMagic     = "SBUSERA1"
	erasedVersion   = 1
	erasedHeaderLen = 8 + 2 + 8
)

// erasedRange is a range of bytes in a file.
type erasedRange struct{ begin, end int64 }

// erasedRanges is ordered, and no two of its ranges touch.
type erasedRanges []erasedRange

// add adds a range that begins no earlier than the last one.
func (x *erasedRanges) add(begin, end int64) {
	if n := len(*x); n > 0 && (*x)[n-1].end >= begin {
		(*x)[n-1].end = max((*x)[n-1].end, end)
	} else if begin < end {
		*x = append(*x, erasedRange{begin, end})
	}
}

func (x erasedRanges) union(other erasedRanges) (all erasedRanges) {
	both := slices.Concat(x, other)
	slices.SortFunc(both, func(a, b erasedRange) int { return cmp.Compare(a.begin, b.begin) })
	for _, r := range both {
		all.add(r.begin, r.end)
	}
	return all
}

// firstAfter returns the index of the first range that begins after off.
func (x erasedRanges) firstAfter(off int64) int {
	return sort.Search(len(x), func(i int) bool { return x[i].begin > off })
}

func (x erasedRanges) find(off int64) (erasedRange, bool) {
	if i := x.firstAfter(off); i > 0 && off < x[i-1].end {
		return x[i-1], true
	}
	return erasedRange{}, false
}

func (x erasedRanges) contains(off int64) bool {
	_, found := x.find(off)
	return found
}

// nextBegin returns where the first range after off begins, or math.MaxInt64.
func (x erasedRanges) nextBegin(off int64) int64 {
	if i := x.firstAfter(off); i < len(x) {
		return x[i].begin
	}
	return math.MaxInt64
}

func (x erasedRanges) bytes() (n int64) {
	for _, r := range x {
		n += r.end - r.begin
	}
	return n
}

// wholeBlocks returns the blocks that lie entirely within the ranges.
func (x erasedRanges) wholeBlocks(block int64) (out erasedRanges) {
	for _, r := range x {
		out.add((r.begin+block-1)/block*block, r.end/block*block)
	}
	return out
}

// minus returns the bytes that are in none of the other ranges.
func (x erasedRanges) minus(other erasedRanges) (out erasedRanges) {
	for _, r := range x {
		for i := max(other.firstAfter(r.begin)-1, 0); i < len(other) && other[i].begin < r.end; i++ {
			if other[i].begin > r.begin {
				out.add(r.begin, other[i].begin)
			}
			r.begin = max(r.begin, other[i].end)
		}
		if r.begin < r.end {
			out.add(r.begin, r.end)
		}
	}
	return out
}

type erasureList struct {
	sequence uint64 // of the file's last frame, which may be erased
	ranges   erasedRanges
}

func erasureChecksum(salt uint64, b []byte) uint32 {
	return crc32.Update(crc32.Checksum(binary.BigEndian.AppendUint64(nil, salt), format.CRCTable), format.CRCTable, b)
}

func (l *erasureList) encode(salt uint64) []byte {
	b := binary.BigEndian.AppendUint16([]byte(erasedMagic), erasedVersion)
	b = binary.BigEndian.AppendUint64(b, l.sequence)
	end := int64(0)
	for _, r := range l.ranges {
		b = binary.AppendUvarint(b, uint64(r.begin-end))
		b = binary.AppendUvarint(b, uint64(r.end-r.begin))
		end = r.end
	}
	return binary.BigEndian.AppendUint32(b, erasureChecksum(salt, b))
}

var errErasureList = errors.New("the erasure list is missing, corrupt, outdated or of another file")

func decodeErasureList(b []byte, salt uint64) (l erasureList, err error) {
	n := len(b) - crc32.Size
	if n < erasedHeaderLen || string(b[:8]) != erasedMagic || erasureChecksum(salt, b[:n]) != binary.BigEndian.Uint32(b[n:]) {
		return l, errErasureList
	}
	if binary.BigEndian.Uint16(b[8:]) > erasedVersion {
		return l, ErrNewerFormat
	}
	l.sequence = binary.BigEndian.Uint64(b[10:])
	for r, end := (varint.Reader{Rest: b[erasedHeaderLen:n]}), uint64(0); len(r.Rest) > 0; {
		gap, length := r.Uint(), r.Uint()
		if r.Bad || gap == 0 || length < format.FrameHeaderLen || (gap|length)%format.FrameAlign != 0 || max(gap, length, end+gap+length) > math.MaxUint32 {
			return erasureList{}, errErasureList
		}
		end += gap + length
		l.ranges = append(l.ranges, erasedRange{int64(end - length), int64(end)})
	}
	return l, nil
}

// readErasureList reads the list of the file at path. It is empty if there is none. An invalid list is a *CorruptionError.
func readErasureList(open func(string) (env.File, error), path string, salt uint64) (erasureList, error) {
	path += erasedSuffix
	h, err := open(path)
	if err != nil {
		return erasureList{}, diskio.IgnoreMissing(err)
	}
	defer func() { _ = h.Close() }()
	size, err := h.Size()
	if err != nil {
		return erasureList{}, err
	}
	b := make([]byte, min(size, maxErasureListBytes))
	if err := diskio.ReadFull(h, b, 0); err != nil {
		return erasureList{}, fmt.Errorf("%w: %s: %w", diskio.ErrReadFailed, path, err)
	}
	l, err := decodeErasureList(b, salt)
	if errors.Is(err, errErasureList) {
		err = &CorruptionError{File: path, Detail: err.Error()}
	}
	return l, err
}

// maxErasureListBytes is more than any list takes: a range and the live frame after it have at least 256 bytes, and take at most 4 of the list.
const maxErasureListBytes = maxSorted / 32

func (t *fileTable) writeErasureList(f *file, l erasureList) error {
	f.hasErasures.Store(true)
	return t.fs.WriteFileAtomic(f.path+erasedSuffix, l.encode(format.SaltOf(t.directory, f.id)))
}

// removeErasureList removes the list of a file if that file is gone.
func (t *fileTable) removeErasureList(path string) error {
	if _, err := t.fs.Size(path + erasedSuffix); err != nil {
		return diskio.IgnoreMissing(err)
	}
	if _, err := t.fs.Size(path); !errors.Is(err, fs.ErrNotExist) {
		return err
	}
	if err := t.fs.SyncDir(t.dir); err != nil {
		return err
	}
	return t.removePaths(path + erasedSuffix)
}

// findErasureLists reports whether the directory has lists, given the names in it. It removes those that a crash has left behind.
func (t *fileTable) findErasureLists(names []string) (found bool, err error) {
	for _, name := range names {
		file, rest, isList := strings.Cut(name, erasedSuffix)
		_, exists := slices.BinarySearch(names, file)
		switch {
		case !isList:
		case rest == ".tmp":
			err = errors.Join(err, t.removePaths(filepath.Join(t.dir, name)))
		case !exists:
			err = errors.Join(err, t.removeErasureList(filepath.Join(t.dir, file)))
		default:
			found = true
		}
	}
	return found, err
}

// checkNotErased fails with diskio.ErrUnlinked if this process has erased an entry since the caller looked it up. The caller has a reference.
//
// The ranges of all files would not fit into memory, so they are kept only while the file is open.
func (f *file) checkNotErased(e *stored.Entry) error {
	if !f.hasErasures.Load() {
		return nil
	}
	ranges := f.erased.Load()
	if ranges == nil {
		l, err := readErasureList(f.table.fs.Open, f.path, format.SaltOf(f.table.directory, f.id))
		if err != nil && !diskio.IsDataLoss(err) { // the loss of a list must not make the file's live records unreadable
			return err
		}
		f.erased.CompareAndSwap(nil, &l.ranges)
		ranges = &l.ranges
	}
	if ranges.contains(int64(e.Pos)) {
		return unlinkedError(f.id)
	}
	return nil
}
