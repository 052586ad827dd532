package log

import (
	"encoding/binary"
	"errors"
	"io/fs"
	"slices"
	"sort"
	"strings"

	"github.com/streambus/streambus/internal/system/env"
	"github.com/streambus/streambus/kafkaproto"
	"github.com/streambus/streambus/log/internal/diskio"
	"github.com/streambus/streambus/log/internal/stored"
)

const (
	// maxUncheckedChunks limits the chunks of an unchecked file, because its first reader waits for one disk read per
	// chunk.
	maxUncheckedChunks = 128
	// maxCachedChunks limits the chunks in memory to 24 MiB, which describe 128 GiB of checked files.
	maxCachedChunks = 512 << 10
	// maxHintBytes is the size of the largest Kafka index file that is read. Kafka's default limit is 10 MiB.
	maxHintBytes = 24 << 20

	offsetHintLen = 4 + 4 // in a .index: offset above the segment's base, position
	timeHintLen   = 8 + 4 // in a .timeindex: the largest timestamp so far, offset above the segment's base
)

// linkedChunk is a sequence of batches in a linked file. The chunks of a file cover all its bytes and offsets, so base
// and last may belong to no record. maxTime is an upper bound.
type linkedChunk struct {
	stored.Entry
	checked    bool           // it comes from the first check, so the next two fields are valid
	corruption corruptionKind // why it cannot be read
	crc        uint32         // CRC32C of the prefixes of its batches
}

// chunkBytes returns the size at which a checked chunk ends: that of a WAL frame, or less in a small file.
func (f *linkedFile) chunkBytes() uint32 { return min(mergeBytes, f.Length/4+1) }

// complete derives the end of each chunk from the start of the next.
func (f *linkedFile) complete(chunks []linkedChunk) []linkedChunk {
	last, end := f.Last, f.Length
	for i := range slices.Backward(chunks) {
		p := &chunks[i]
		p.File, p.Epoch, p.Last, p.Length = f.File, -1, last, end-p.Pos
		last, end = p.Base-1, p.Pos
	}
	return chunks
}

// divisionCache holds the chunks of the most recently divided files. A slice of chunks is immutable.
type divisionCache struct {
	byFile map[uint32][]linkedChunk
	order  []uint32
	chunks int
}

func (c *divisionCache) put(id uint32, chunks []linkedChunk) {
	if c.byFile == nil {
		c.byFile = map[uint32][]linkedChunk{}
	}
	if c.byFile[id] == nil {
		c.order = append(c.order, id)
	}
	c.chunks += len(chunks) - len(c.byFile[id])
	c.byFile[id] = chunks
	for ; c.chunks > maxCachedChunks; c.order = c.order[1:] {
		c.chunks -= len(c.byFile[c.order[0]])
		delete(c.byFile, c.order[0])
	}
}

func (k *linkedFiles) cached(id uint32) []linkedChunk {
	k.mu.Lock()
	defer k.mu.Unlock()
	return k.cache.byFile[id]
}

func (k *linkedFiles) remember(id uint32, chunks []linkedChunk) {
	k.mu.Lock()
	defer k.mu.Unlock()
	k.cache.put(id, chunks)
}

func (k *linkedFiles) lockDivision(id uint32) (unlock func()) {
	mu := &k.dividing[id%uint32(len(k.dividing))]
	mu.Lock()
	return mu.Unlock
}

// chunks returns the chunks of a file, of which there is at least one. It divides the file if they are neither cached
// nor stored.
func (k *linkedFiles) chunks(id uint32) ([]linkedChunk, error) {
	if chunks := k.cached(id); chunks != nil {
		return chunks, nil
	}
	defer k.lockDivision(id)()
	chunks, err := k.cached(id), error(nil)
	if chunks == nil && k.state(id) != linkUnchecked {
		chunks, err = k.storedChunks(k.file(id))
	}
	if chunks == nil && err == nil {
		chunks, err = k.divide(k.file(id))
	}
	if err != nil {
		return nil, asStorageError(err)
	}
	k.remember(id, chunks)
	return chunks, nil
}

// divide finds chunk boundaries with few reads. Kafka's .index file suggests batch positions, and the batch headers
// confirm them. Where the index is missing or wrong, all headers are read. A file that is known to be corrupt is
// scanned in full.
func (k *linkedFiles) divide(f *linkedFile) (chunks []linkedChunk, err error) {
	size, err := k.fs.Size(k.path(f.File))
	if err != nil || size < int64(f.Length) || k.state(f.File) == linkCorrupt {
		return k.scan(f, unpaced)
	}
	h, err := k.fs.Open(k.path(f.File))
	if errors.Is(err, fs.ErrNotExist) {
		return nil, diskio.ErrUnlinked
	}
	if err != nil {
		return nil, err
	}
	defer closeInto(h, &err)
	d := divider{f: f, walker: newWalker(&file{handle: h}, &f.Entry), hints: readHints(k.fs, f.index, offsetHintLen)}
	defer d.free()
	step := max(f.chunkBytes(), f.Length/maxUncheckedChunks)
	for p, more := f.Entry, true; more; {
		chunks = append(chunks, linkedChunk{Entry: p})
		more = p.Pos+step < f.Length && (d.jump(&p, p.Pos+step) || d.walk(&p, p.Pos+step))
	}
	f.complete(chunks)
	if name, ok := strings.CutSuffix(f.index, ".index"); ok {
		f.applyTimeIndex(chunks, readHints(k.fs, name+".timeindex", timeHintLen))
	}
	return chunks, nil
}

// readHints returns the entries of a Kafka index file, without the zeros that follow them after a crash. It returns
// none if the file is unreadable.
func readHints(f env.FS, path string, entryLen int) []byte {
	if size, err := f.Size(path); path == "" || err != nil || size > maxHintBytes {
		return nil
	}
	b, _ := f.ReadFile(path)
	n := sort.Search(len(b)/entryLen, func(i int) bool { return binary.BigEndian.Uint64(b[i*entryLen:]) == 0 })
	return b[:n*entryLen]
}

// divider finds where the next chunk starts. jump and walk move p to a batch at or after a position, or return false.
type divider struct {
	walker
	f     *linkedFile
	hints []byte
}

func (d *divider) jump(p *stored.Entry, to uint32) bool {
	for len(d.hints) > 0 && binary.BigEndian.Uint32(d.hints[4:]) < to {
		d.hints = d.hints[offsetHintLen:]
	}
	if len(d.hints) == 0 {
		return false
	}
	hinted, pos := d.f.Base+offset(binary.BigEndian.Uint32(d.hints)), int64(binary.BigEndian.Uint32(d.hints[4:]))
	base, last, next, ok := d.batch(pos)
	if !ok || base <= p.Base || base > hinted {
		return false
	}
	// Where Kafka has appended several batches at once, the index may have the position of the first and the offset of the last.
	if last != hinted {
		if following, _, _, ok := d.batch(next); !ok || following != last+1 {
			return false
		}
	}
	p.Base, p.Pos = base, uint32(pos)
	return true
}

func (d *divider) walk(p *stored.Entry, to uint32) bool {
	for from, pos := p.Base, int64(p.Pos); ; {
		base, last, next, ok := d.batch(pos)
		if !ok || base < from {
			return false // the file ends or is corrupt, which a read of that position detects
		}
		if pos >= int64(to) {
			p.Base, p.Pos = from, uint32(pos)
			return true
		}
		from, pos = last+1, next
	}
}

// batch returns the offsets and the end of the batch at a position, or false if the file cannot contain such a batch.
func (d *divider) batch(pos int64) (base, last offset, end int64, ok bool) {
	if pos >= d.end {
		return 0, 0, 0, false
	}
	b, err := d.header(pos)
	if err != nil || !d.f.containsOffsets(b) {
		return 0, 0, 0, false
	}
	return b.BaseOffset(), b.LastOffset(), pos + batchSize(b), true
}

// containsOffsets reports whether the offsets of a batch are within those of the file.
func (f *linkedFile) containsOffsets(b kafkaproto.Batch) bool {
	return b.BaseOffset() >= f.Base && b.BaseOffset() <= b.LastOffset() && b.LastOffset() <= f.Last
}

// applyTimeIndex lowers each chunk's maxTime to the bound that Kafka's .timeindex gives, so that a timestamp search
// skips most chunks. It ignores an index that does not increase monotonically to the file's largest timestamp.
func (f *linkedFile) applyTimeIndex(chunks []linkedChunk, hints []byte) {
	timeOf := func(h []byte) int64 { return int64(binary.BigEndian.Uint64(h)) }
	offsetOf := func(h []byte) offset { return f.Base + offset(binary.BigEndian.Uint32(h[8:])) }
	newest, last := int64(-1), f.Base
	for h := range slices.Chunk(hints, timeHintLen) {
		if timeOf(h) <= newest || offsetOf(h) < last {
			return
		}
		newest, last = timeOf(h), offsetOf(h)
	}
	if newest != f.MaxTime || last > f.Last {
		return
	}
	for h := range slices.Chunk(hints, timeHintLen) {
		for ; len(chunks) > 0 && chunks[0].Last <= offsetOf(h); chunks = chunks[1:] {
			chunks[0].MaxTime = timeOf(h)
		}
	}
}
