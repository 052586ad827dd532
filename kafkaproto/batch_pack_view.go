package kafkaproto

import (
	"encoding/binary"
	"hash/crc32"
	"io"

	"github.com/pierrec/lz4/v4"
)

// UnpackedView reads parts of a batch's unpacked form. It keeps none of the records, and decompresses the blocks that each read needs.
type UnpackedView struct {
	stored io.ReaderAt
	size   int
	header [BatchHeaderLen]byte
	blocks []packedBlock // nil: the batch is served as it is stored
}

// packedBlock locates a block in the stored batch. Each but the last unpacks to lz4BlockLen bytes.
type packedBlock struct {
	pos, length uint32
	compressed  bool
}

// NewUnpackedView returns a view of a batch whose CRC is checked. stored must return the bytes of b, which the view does not keep.
func NewUnpackedView(b Batch, stored io.ReaderAt) *UnpackedView {
	asStored := &UnpackedView{stored: stored, size: len(b)}
	rest, size, ok := b.packedBlocks()
	if !ok {
		return asStored
	}
	v := &UnpackedView{stored: stored, size: BatchHeaderLen + size}
	header := Batch(v.header[:])
	copy(header, b)
	header.setUncompressed()
	binary.BigEndian.PutUint32(header[8:], uint32(v.size-lengthEnd))
	crc := crc32.Checksum(header[PrefixLen:], castagnoli)
	buf := getScratch(lz4BlockLen)
	defer putScratch(buf)
	for left := size; left > 0; left -= lz4BlockLen {
		if len(rest) < 4 {
			return asStored
		}
		word := binary.LittleEndian.Uint32(rest)
		rest = rest[4:]
		block := packedBlock{pos: uint32(len(b) - len(rest)), length: word &^ lz4StoredBlock, compressed: word&lz4StoredBlock == 0}
		records := buf[:min(left, lz4BlockLen)]
		if block.length > uint32(min(len(rest), lz4BlockLen)) || !block.decode(records, rest[:block.length]) {
			return asStored
		}
		crc = crc32.Update(crc, castagnoli, records)
		v.blocks = append(v.blocks, block)
		rest = rest[block.length:]
	}
	if v.blocks == nil || len(rest) != 4 || binary.LittleEndian.Uint32(rest) != 0 {
		return asStored
	}
	binary.BigEndian.PutUint32(header[PrefixLen-4:], crc)
	return v
}

// decode reports whether the block's bytes fill dst exactly.
func (b packedBlock) decode(dst, src []byte) bool {
	if !b.compressed {
		return copy(dst, src) == len(dst) && len(src) == len(dst)
	}
	n, err := lz4.UncompressBlock(src, dst[:len(dst):len(dst)])
	return err == nil && n == len(dst)
}

// Len returns the size of the unpacked batch.
func (v *UnpackedView) Len() int { return v.size }

// ReadAt implements io.ReaderAt.
func (v *UnpackedView) ReadAt(p []byte, off int64) (n int, err error) {
	want := int(min(int64(len(p)), max(int64(v.size)-off, 0)))
	if v.blocks == nil {
		n, err = v.stored.ReadAt(p[:want], off)
	} else {
		n, err = v.unpackAt(p[:want], int(off))
	}
	if err == nil && n < len(p) {
		err = io.EOF
	}
	return n, err
}

func (v *UnpackedView) unpackAt(p []byte, off int) (n int, err error) {
	if off < BatchHeaderLen {
		n = copy(p, v.header[off:])
	}
	buf := getScratch(2 * lz4BlockLen)
	defer putScratch(buf)
	for n < len(p) {
		at := off + n - BatchHeaderLen
		block, skip := v.blocks[at/lz4BlockLen], at%lz4BlockLen
		records := buf[:min(v.size-BatchHeaderLen-(at-skip), lz4BlockLen)]
		src := buf[lz4BlockLen : lz4BlockLen+block.length]
		if _, err := v.stored.ReadAt(src, int64(block.pos)); err != nil {
			return n, err
		}
		if !block.decode(records, src) {
			return n, ErrCorruptMessage.With("a block of a packed batch has changed since its CRC was checked")
		}
		n += copy(p[n:], records[skip:])
	}
	return n, nil
}
