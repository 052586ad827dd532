package log

import (
	"encoding/binary"
	"errors"
	"io/fs"
	"slices"
	"sort"
	"strings"

	"github.com/streambus/streambus/internal/env"
	"github.com/streambus/streambus/kafkaproto"
)

const (
	// maxUncheckedPieces bounds the pieces of a file that is not checked yet: its first reader waits for a read of the disk for each.
	maxUncheckedPieces = 128
	// maxCachedPieces bounds the pieces in memory to 24 MiB, which describe 128 GiB of checked files.
	maxCachedPieces = 512 << 10
	// maxHintBytes is how much is read of an index of Kafka, whose default limit is 10 MiB.
	maxHintBytes = 24 << 20

	offsetHintLen = 4 + 4 // in a .index: offset above the segment's base, position
	timeHintLen   = 8 + 4 // in a .timeindex: the largest timestamp so far, offset above the segment's base
)

// linkPiece is a row of batches in a linked file. The pieces of a file have all its bytes and all its offsets, so base and last may
// belong to no record. maxTime may be too high.
type linkPiece struct {
	entry
	checked    bool       // the first check made it, so it has the next two fields
	corruption corruption // why it can't be read
	sum        uint32     // CRC32C of the prefixes of its batches
}

// pieceBytes is the size at which a checked piece ends: that of a frame of the WAL, but less in a small file.
func (f *linkedFile) pieceBytes() uint32 { return min(mergeBytes, f.length/4+1) }

// complete sets where each piece ends, given where they begin.
func (f *linkedFile) complete(pieces []linkPiece) []linkPiece {
	last, end := f.last, f.length
	for i := range slices.Backward(pieces) {
		p := &pieces[i]
		p.file, p.epoch, p.last, p.length = f.file, -1, last, end-p.pos
		last, end = p.base-1, p.pos
	}
	return pieces
}

// divisionCache has the pieces of the files that were divided last. A slice of pieces never changes.
type divisionCache struct {
	byFile map[uint32][]linkPiece
	order  []uint32
	pieces int
}

func (c *divisionCache) put(id uint32, pieces []linkPiece) {
	if c.byFile == nil {
		c.byFile = map[uint32][]linkPiece{}
	}
	if c.byFile[id] == nil {
		c.order = append(c.order, id)
	}
	c.pieces += len(pieces) - len(c.byFile[id])
	c.byFile[id] = pieces
	for ; c.pieces > maxCachedPieces; c.order = c.order[1:] {
		c.pieces -= len(c.byFile[c.order[0]])
		delete(c.byFile, c.order[0])
	}
}

func (k *linkedFiles) cached(id uint32) []linkPiece {
	k.mu.Lock()
	defer k.mu.Unlock()
	return k.cache.byFile[id]
}

func (k *linkedFiles) remember(id uint32, pieces []linkPiece) {
	k.mu.Lock()
	defer k.mu.Unlock()
	k.cache.put(id, pieces)
}

func (k *linkedFiles) lockDivision(id uint32) (unlock func()) {
	mu := &k.dividing[id%uint32(len(k.dividing))]
	mu.Lock()
	return mu.Unlock
}

// pieces returns the pieces of a file, of which there is at least one. It divides the file if it is not checked and nobody has read it.
func (k *linkedFiles) pieces(id uint32) ([]linkPiece, error) {
	if pieces := k.cached(id); pieces != nil {
		return pieces, nil
	}
	defer k.lockDivision(id)()
	pieces, err := k.cached(id), error(nil)
	if pieces == nil && k.state(id) != linkUnchecked {
		pieces, err = k.storedPieces(k.file(id))
	}
	if pieces == nil && err == nil {
		pieces, err = k.divide(k.file(id))
	}
	if err != nil {
		return nil, storage(err)
	}
	k.remember(id, pieces)
	return pieces, nil
}

// divide finds pieces with few reads. Kafka's .index says where batches begin, and their headers confirm it. Where the index is missing
// or wrong, all headers are read. A file that is known to be damaged is read as a whole.
func (k *linkedFiles) divide(f *linkedFile) (pieces []linkPiece, err error) {
	size, err := k.fs.Size(k.path(f.file))
	if err != nil || size < int64(f.length) || k.state(f.file) == linkDamaged {
		return k.scan(f, unpaced)
	}
	h, err := k.fs.Open(k.path(f.file))
	if errors.Is(err, fs.ErrNotExist) {
		return nil, errUnlinked
	}
	if err != nil {
		return nil, err
	}
	defer closeInto(h, &err)
	d := divider{f: f, walker: newWalker(&file{handle: h}, &f.entry), hints: readHints(k.fs, f.index, offsetHintLen)}
	defer d.free()
	step := max(f.pieceBytes(), f.length/maxUncheckedPieces)
	for p, more := f.entry, true; more; {
		pieces = append(pieces, linkPiece{entry: p})
		more = p.pos+step < f.length && (d.jump(&p, p.pos+step) || d.walk(&p, p.pos+step))
	}
	f.complete(pieces)
	if name, ok := strings.CutSuffix(f.index, ".index"); ok {
		f.lowerTimes(pieces, readHints(k.fs, name+".timeindex", timeHintLen))
	}
	return pieces, nil
}

// readHints returns the entries of an index of Kafka, without the zeros that follow them after a crash. An index that can't be read has none.
func readHints(f env.FS, path string, entryLen int) []byte {
	if size, err := f.Size(path); path == "" || err != nil || size > maxHintBytes {
		return nil
	}
	b, _ := f.ReadFile(path)
	n := sort.Search(len(b)/entryLen, func(i int) bool { return binary.BigEndian.Uint64(b[i*entryLen:]) == 0 })
	return b[:n*entryLen]
}

// divider finds where the next piece begins. jump and walk move p there, to a batch at or behind a position, or return false.
type divider struct {
	walker
	f     *linkedFile
	hints []byte
}

func (d *divider) jump(p *entry, to uint32) bool {
	for len(d.hints) > 0 && binary.BigEndian.Uint32(d.hints[4:]) < to {
		d.hints = d.hints[offsetHintLen:]
	}
	if len(d.hints) == 0 {
		return false
	}
	hinted, pos := d.f.base+offset(binary.BigEndian.Uint32(d.hints)), int64(binary.BigEndian.Uint32(d.hints[4:]))
	base, last, next, ok := d.batch(pos)
	if !ok || base <= p.base || base > hinted {
		return false
	}
	// Where Kafka has appended several batches at once, the index may have the position of the first and the offset of the last.
	if last != hinted {
		if following, _, _, ok := d.batch(next); !ok || following != last+1 {
			return false
		}
	}
	p.base, p.pos = base, uint32(pos)
	return true
}

func (d *divider) walk(p *entry, to uint32) bool {
	for from, pos := p.base, int64(p.pos); ; {
		base, last, next, ok := d.batch(pos)
		if !ok || base < from {
			return false // the file ends, or is damaged: whoever reads there finds out
		}
		if pos >= int64(to) {
			p.base, p.pos = from, uint32(pos)
			return true
		}
		from, pos = last+1, next
	}
}

// batch returns the offsets of the batch at a position and where it ends, or false if the file can't have such a batch.
func (d *divider) batch(pos int64) (base, last offset, end int64, ok bool) {
	if pos >= d.end {
		return 0, 0, 0, false
	}
	b, err := d.header(pos)
	if err != nil || !d.f.mayHave(b) {
		return 0, 0, 0, false
	}
	return b.BaseOffset(), b.LastOffset(), pos + batchSize(b), true
}

// mayHave tells whether the offsets of a batch are among the file's.
func (f *linkedFile) mayHave(b kafkaproto.Batch) bool {
	return b.BaseOffset() >= f.base && b.BaseOffset() <= b.LastOffset() && b.LastOffset() <= f.last
}

// lowerTimes gives pieces the largest timestamp that Kafka's .timeindex allows them, so that a search by time skips most. It ignores an
// index that does not rise to the file's largest timestamp.
func (f *linkedFile) lowerTimes(pieces []linkPiece, hints []byte) {
	timeOf := func(h []byte) int64 { return int64(binary.BigEndian.Uint64(h)) }
	offsetOf := func(h []byte) offset { return f.base + offset(binary.BigEndian.Uint32(h[8:])) }
	newest, last := int64(-1), f.base
	for h := range slices.Chunk(hints, timeHintLen) {
		if timeOf(h) <= newest || offsetOf(h) < last {
			return
		}
		newest, last = timeOf(h), offsetOf(h)
	}
	if newest != f.maxTime || last > f.last {
		return
	}
	for h := range slices.Chunk(hints, timeHintLen) {
		for ; len(pieces) > 0 && pieces[0].last <= offsetOf(h); pieces = pieces[1:] {
			pieces[0].maxTime = timeOf(h)
		}
	}
}
