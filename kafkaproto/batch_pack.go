package kafkaproto

// Packed batches
//
// A leader may compress a batch that its producer has left uncompressed. The result is an ordinary LZ4 batch, so the log, followers,
// object stores and every reader of records need not know of it. Two things mark it: bit 15 of the attributes, which Kafka does not
// use, and a frame header that states the size of the records. AppendUnpacked restores the producer's batch for readers outside the cluster.
// log/docs/format/packed.md has the layout.

import (
	"bytes"
	"encoding/binary"
	"slices"

	"github.com/pierrec/lz4/v4"
)

const (
	// attrPacked is bit 15 of the attributes, in their first byte.
	attrPacked = 0x80
	// MaxPackedBytes is the size of the largest batch that can be packed, and so bounds the memory of AppendUnpacked.
	MaxPackedBytes = 4 << 20

	packedFrameHeaderLen = 15
	lz4StoredBlock       = 1 << 31
	// maxLZ4Ratio is the most that one byte of a block can stand for.
	maxLZ4Ratio = 255
)

var packedFramePrefix = []byte{0x04, 0x22, 0x4d, 0x18, 0x68, 0x40}

// IsPacked reports whether a broker has marked the batch as packed. It needs only the header.
func (b Batch) IsPacked() bool { return b[21]&attrPacked != 0 && b.Codec() == CodecLZ4 }

// ProducedCodec is the codec with which the producer has sent the batch.
func (b Batch) ProducedCodec() Codec {
	if b.IsPacked() {
		return CodecNone
	}
	return b.Codec()
}

// ClearPackedMarks clears the bit in valid batches that come from outside the cluster. It changes no other batch.
func ClearPackedMarks(batches []byte) {
	for b := range Batches(batches) {
		if b[21]&attrPacked != 0 {
			b[21] &^= attrPacked
			b.stampCRC()
		}
	}
}

// Pack writes the packed form of an uncompressed batch into buf. It returns nil if that does not fit, so len(buf) is the largest
// result that the caller wants.
func Pack(buf []byte, b Batch) Batch {
	const framing = BatchHeaderLen + packedFrameHeaderLen + 4
	if b.Codec() != CodecNone || b[21]&attrPacked != 0 || len(b) > MaxPackedBytes || len(buf) < framing {
		return nil
	}
	end := len(buf) - 4 // of the blocks
	out := append(append(buf[:0], b[:BatchHeaderLen]...), packedFramePrefix...)
	out = binary.LittleEndian.AppendUint64(out, uint64(len(b.RecordBytes())))
	out = append(out, byte(xxh32(out[BatchHeaderLen+4:])>>8))
	for block := range slices.Chunk(b.RecordBytes(), lz4BlockLen) {
		at := len(out) + 4
		if at > end {
			return nil
		}
		limit := min(end, at+len(block)-1)
		n, err := lz4.CompressBlock(block, buf[at:limit:limit], nil)
		switch {
		case err == nil && n > 0:
			out = binary.LittleEndian.AppendUint32(out, uint32(n))[:at+n]
		case at+len(block) <= end:
			out = append(binary.LittleEndian.AppendUint32(out, uint32(len(block))|lz4StoredBlock), block...)
		default:
			return nil
		}
	}
	packed := Batch(binary.LittleEndian.AppendUint32(out, 0))
	packed[21] |= attrPacked
	packed[22] |= byte(CodecLZ4)
	packed.stampLength()
	return packed
}

// setUncompressed clears the codec and the mark, and leaves the CRC to the caller.
func (b Batch) setUncompressed() {
	b[21] &^= attrPacked
	b[22] &^= attrCodecMask
}

// stampLength updates the length field and the CRC.
func (b Batch) stampLength() {
	binary.BigEndian.PutUint32(b[8:], uint32(len(b)-lengthEnd))
	b.stampCRC()
}

// UnpackedLen returns the size of the batch that AppendUnpacked appends, unless it is only marked as packed.
func (b Batch) UnpackedLen() int {
	if _, size, ok := b.packedBlocks(); ok {
		return BatchHeaderLen + size
	}
	return len(b)
}

// packedBlocks returns the blocks and the end mark of a packed batch, and the size of its records.
func (b Batch) packedBlocks() (blocks []byte, size int, ok bool) {
	frame := b.RecordBytes()
	if !b.IsPacked() || len(frame) < packedFrameHeaderLen || !bytes.HasPrefix(frame, packedFramePrefix) {
		return nil, 0, false
	}
	claimed := binary.LittleEndian.Uint64(frame[len(packedFramePrefix):])
	return frame[packedFrameHeaderLen:], int(claimed), claimed <= min(MaxPackedBytes-BatchHeaderLen, maxLZ4Ratio*uint64(len(frame)))
}

// AppendUnpacked appends the batch as its producer has sent it. The caller must have checked the stored CRC, because the result gets a
// new one. A batch that is not packed is appended unchanged, and so is one that only looks packed: earlier releases stored any attributes.
func (b Batch) AppendUnpacked(dst []byte) []byte {
	blocks, size, ok := b.packedBlocks()
	if !ok {
		return append(dst, b...)
	}
	dst = slices.Grow(dst, BatchHeaderLen+size)
	out := Batch(dst[len(dst):][:BatchHeaderLen+size])
	if !decodeBlocks(out.RecordBytes(), blocks) {
		return append(dst, b...)
	}
	copy(out, b[:BatchHeaderLen])
	out.setUncompressed()
	out.stampLength()
	return dst[:len(dst)+len(out)]
}

// Unpacked is AppendUnpacked into new memory, or the batch itself if it is not packed.
func (b Batch) Unpacked() Batch {
	if !b.IsPacked() {
		return b
	}
	return b.AppendUnpacked(nil)
}

// HasPacked reports whether any of the batches is packed.
func HasPacked(batches []byte) bool {
	for b := range Batches(batches) {
		if b.IsPacked() {
			return true
		}
	}
	return false
}

// FitUnpacked returns the leading batches that unpack to at most maxBytes, their unpacked size, and the last of them.
func FitUnpacked(batches []byte, maxBytes int, minOneBatch bool) (leading []byte, size int, last Batch) {
	leading = batches[:0]
	for b := range Batches(batches) {
		n := b.UnpackedLen()
		if size+n > maxBytes && (size > 0 || !minOneBatch) {
			break
		}
		leading = leading[:len(leading)+len(b)]
		size += n
		last = b
	}
	return leading, size, last
}

// AppendAllUnpacked is AppendUnpacked for each of the batches.
func AppendAllUnpacked(dst, batches []byte) []byte {
	for b := range Batches(batches) {
		dst = b.AppendUnpacked(dst)
	}
	return dst
}

// decodeBlocks reports whether src is blocks and an end mark that fill dst exactly.
func decodeBlocks(dst, src []byte) bool {
	for len(src) >= 4 {
		word := binary.LittleEndian.Uint32(src)
		length := int(word &^ lz4StoredBlock)
		src = src[4:]
		if word == 0 {
			return len(src) == 0 && len(dst) == 0
		}
		if length > len(src) || len(dst) == 0 {
			return false
		}
		n, err := length, error(nil)
		if word&lz4StoredBlock == 0 {
			n, err = lz4.UncompressBlock(src[:length], dst[:len(dst):len(dst)])
		} else {
			copy(dst, src[:length])
		}
		if err != nil || n > len(dst) {
			return false
		}
		dst, src = dst[n:], src[length:]
	}
	return false
}

// repack replaces the uncompressed batch at the end of dst with its packed form, if that is smaller.
func repack(dst []byte, start int) []byte {
	b := Batch(dst[start:])
	buf := getScratch(len(b))
	defer putScratch(buf)
	if packed := Pack(buf[:len(b)-1], b); packed != nil {
		return append(dst[:start], packed...)
	}
	return dst
}
