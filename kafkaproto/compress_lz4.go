package kafkaproto

import (
	"bytes"
	"encoding/binary"
	"io"
	"math/bits"
	"sync"

	"github.com/pierrec/lz4/v4"
)

var (
	lz4Readers = sync.Pool{New: func() any { return &lz4Reader{Reader: lz4.NewReader(nil)} }}
	lz4Writers = sync.Pool{New: func() any {
		w := lz4.NewWriter(nil)
		_ = w.Apply(lz4.BlockSizeOption(lz4.Block64Kb), lz4.ChecksumOption(false), lz4.ConcurrencyOption(1))
		return w
	}}
)

// openLZ4 is newDecompressor for lz4.
func openLZ4(src []byte, w *workspace) (io.ReadCloser, error) {
	if blocks, ok := plainLZ4Blocks(src); ok {
		return &lz4BlockReader{src: blocks, strict: w.strict}, nil
	}
	w.reserve(lz4BufferBytes(src))
	if !w.strict {
		return newLZ4Reader(src), nil
	}
	literals, err := checkLZ4Frame(src)
	if err != nil {
		return nil, err
	}
	return &strictLZ4Reader{lz4Reader: newLZ4Reader(src), literals: literals}, nil
}

type lz4Reader struct {
	*lz4.Reader
	src bytes.Reader
	// reusable is false if src may have linked blocks. The library keeps their output as its dictionary, even after Reset, so a
	// later batch could refer to those records.
	reusable bool
}

func newLZ4Reader(src []byte) *lz4Reader {
	r := lz4Readers.Get().(*lz4Reader)
	_, err := checkLZ4Frame(src)
	r.reusable = err == nil
	r.src.Reset(src)
	r.Reset(&r.src)
	return r
}

func (r *lz4Reader) Close() error {
	r.src.Reset(nil)
	r.Reset(nil)
	if r.reusable {
		lz4Readers.Put(r)
	}
	return nil
}

// plainLZ4Header begins the frames of Java's producer and librdkafka: independent blocks of at most lz4BlockLen, without checksums.
var plainLZ4Header = []byte{0x04, 0x22, 0x4d, 0x18, 0x60, 0x40, 0x82}

const lz4BlockLen = 64 << 10

// plainLZ4Blocks returns the blocks of src, each after its length, if src is exactly one such frame and all its blocks are compressed. If
// it returns false, src may still be valid.
func plainLZ4Blocks(src []byte) ([]byte, bool) {
	blocks, ok := bytes.CutPrefix(src, plainLZ4Header)
	for rest := blocks; ok && len(rest) >= 4; {
		n := binary.LittleEndian.Uint32(rest)
		if rest = rest[4:]; n == 0 { // the end mark
			return blocks[:len(blocks)-4], len(rest) == 0
		}
		if n > lz4BlockLen || int(n) > len(rest) {
			break
		}
		rest = rest[n:]
	}
	return nil, false
}

// lz4BlockReader decompresses the result of plainLZ4Blocks. Unlike lz4Reader, it does not copy its input and needs no setup.
type lz4BlockReader struct {
	src          []byte
	strict       bool // workspace.strict
	memoryReader      // holds a block that was too large for the caller's buffer
}

func (r *lz4BlockReader) Read(p []byte) (int, error) {
	for len(r.left) == 0 && len(r.src) > 0 {
		if len(p) >= lz4BlockLen {
			if block, err := r.next(p); len(block) > 0 || err != nil {
				return len(block), err
			}
			continue
		}
		if r.buf == nil {
			r.buf = getScratch(lz4BlockLen)
		}
		var err error
		if r.left, err = r.next(r.buf); err != nil {
			return 0, err
		}
	}
	return r.memoryReader.Read(p)
}

// next decompresses a block into buf, which has a capacity of at least lz4BlockLen.
func (r *lz4BlockReader) next(buf []byte) ([]byte, error) {
	end := 4 + binary.LittleEndian.Uint32(r.src)
	n, err := lz4.UncompressBlock(r.src[4:end], buf[:lz4BlockLen])
	if err != nil {
		return nil, err
	}
	if r.strict && !bytes.HasSuffix(buf[:n], lastLiterals(r.src[4:end])) {
		return nil, errLZ4BlockEnd
	}
	r.src = r.src[end:]
	return buf[:n], nil
}

func compressLZ4(dst, src []byte) ([]byte, error) {
	w := lz4Writers.Get().(*lz4.Writer)
	defer lz4Writers.Put(w)
	return compressThrough(w, dst, src)
}

// lz4BufferBytes is the memory that the reader allocates for a frame: two blocks of the size that its header declares.
func lz4BufferBytes(frame []byte) int {
	if lz4HeaderLen(frame) == 0 {
		return mediumBytes // a legacy or skippable frame
	}
	return 2 << (8 + 2*(frame[5]>>4&7))
}

// lz4HeaderLen is the length of an lz4 frame's header, its checksum byte included, or 0 if frame doesn't start with one.
func lz4HeaderLen(frame []byte) int {
	const magic = 0x184D2204
	if len(frame) < 7 || binary.LittleEndian.Uint32(frame) != magic {
		return 0
	}
	n := 7
	if frame[4]&lz4ContentSize != 0 {
		n += 8
	}
	if frame[4]&0x01 != 0 { // dictionary id
		n += 4
	}
	if len(frame) < n {
		return 0
	}
	return n
}

// fixLZ4Header gives a frame the header checksum that the lz4 format asks for. Kafka's format v0 has a wrong one: the
// Java client of the time took the frame's magic number into it, so all clients that write v0 must (KAFKA-3160).
// The frame is copied if it must change.
func fixLZ4Header(frame []byte) []byte {
	n := lz4HeaderLen(frame)
	if n == 0 {
		return frame
	}
	if want := byte(xxh32(frame[4:n-1]) >> 8); frame[n-1] != want {
		frame = bytes.Clone(frame)
		frame[n-1] = want
	}
	return frame
}

// breakLZ4Header does the opposite, in place, for fetchers that expect v0's checksum.
func breakLZ4Header(frame []byte) {
	if n := lz4HeaderLen(frame); n > 0 {
		frame[n-1] = byte(xxh32(frame[:n-1]) >> 8)
	}
}

// xxh32 is the 32-bit xxHash of p with seed 0, for what a frame header needs.
func xxh32(p []byte) uint32 {
	const p1, p2, p3, p4, p5 = 2654435761, 2246822519, 3266489917, 668265263, 374761393
	h := uint32(p5)
	size := uint32(len(p))
	if len(p) >= 16 {
		v := [4]uint32{p1, p2, 0, 0}
		v[0] += p2
		v[3] -= p1
		for ; len(p) >= 16; p = p[16:] {
			for i := range v {
				v[i] = bits.RotateLeft32(v[i]+binary.LittleEndian.Uint32(p[4*i:])*p2, 13) * p1
			}
		}
		h = bits.RotateLeft32(v[0], 1) + bits.RotateLeft32(v[1], 7) + bits.RotateLeft32(v[2], 12) + bits.RotateLeft32(v[3], 18)
	}
	h += size
	for ; len(p) >= 4; p = p[4:] {
		h = bits.RotateLeft32(h+binary.LittleEndian.Uint32(p)*p3, 17) * p4
	}
	for _, b := range p {
		h = bits.RotateLeft32(h+uint32(b)*p5, 11) * p1
	}
	h = (h ^ h>>15) * p2
	h = (h ^ h>>13) * p3
	return h ^ h>>16
}
