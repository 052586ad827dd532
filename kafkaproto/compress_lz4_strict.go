package kafkaproto

// Validation of produced lz4
//
// The library reads more than Kafka's decoder, and a batch that only the library can read would stop Java's consumers.
//
// One difference is the end of a block, whose last five bytes must be literals. Parsing the block to prove that would cost
// nearly as much as decompressing it. Instead those bytes are compared with the end of the output. That never rejects a
// valid block, and detects a faulty encoder, but not a block that was constructed to pass.

import (
	"bytes"
	"encoding/binary"
	"errors"
	"io"
)

const (
	lz4LastLiterals = 5

	// The flags of a frame's header.
	lz4ContentChecksum = 0x04
	lz4ContentSize     = 0x08
	lz4BlockChecksum   = 0x10
	lz4RequiredFlags   = 0x60 // version 1, independent blocks

	lz4Uncompressed = 1 << 31 // in the length of a block
)

var (
	errLZ4Header   = errors.New("lz4 frame must have version 1, independent blocks and no dictionary")
	errLZ4Trailing = errors.New("lz4 frame is followed by other data")
	errLZ4BlockEnd = errors.New("lz4 block does not end with 5 literals")
)

// lastLiterals returns the bytes with which the output of a valid compressed block ends. The block is not empty.
func lastLiterals(block []byte) []byte { return block[max(1, len(block)-lz4LastLiterals):] }

// checkLZ4Frame checks that src is exactly one frame, with a header that Kafka supports. It returns lastLiterals of the
// last block, if that is compressed.
func checkLZ4Frame(src []byte) (literals []byte, err error) {
	headerLen := lz4HeaderLen(src)
	if headerLen == 0 {
		return nil, errLZ4Header
	}
	flags, blockSize := src[4], src[5]
	if flags&^(lz4ContentChecksum|lz4ContentSize|lz4BlockChecksum) != lz4RequiredFlags || blockSize&^0x30 != 0x40 {
		return nil, errLZ4Header
	}
	checksumLen := func(flag byte) int {
		if flags&flag == 0 {
			return 0
		}
		return 4
	}
	for rest := src[headerLen:]; len(rest) >= 4; {
		length := binary.LittleEndian.Uint32(rest)
		n := int(length &^ lz4Uncompressed)
		if rest = rest[4:]; n == 0 { // the end mark
			if len(rest) > checksumLen(lz4ContentChecksum) {
				return nil, errLZ4Trailing
			}
			return literals, nil
		}
		if n > len(rest)-checksumLen(lz4BlockChecksum) {
			break
		}
		if literals = nil; length&lz4Uncompressed == 0 {
			literals = lastLiterals(rest[:n])
		}
		rest = rest[n+checksumLen(lz4BlockChecksum):]
	}
	return nil, io.ErrUnexpectedEOF
}

// strictLZ4Reader checks the end of a frame's last block. The library does not report where the other blocks end.
type strictLZ4Reader struct {
	*lz4Reader
	literals []byte                // from checkLZ4Frame
	last     [lz4LastLiterals]byte // of the output so far
}

func (r *strictLZ4Reader) Read(p []byte) (int, error) {
	n, err := r.lz4Reader.Read(p)
	fresh := min(n, len(r.last))
	kept := copy(r.last[:], r.last[fresh:])
	copy(r.last[kept:], p[n-fresh:n])
	if err == io.EOF && !bytes.HasSuffix(r.last[:], r.literals) {
		err = errLZ4BlockEnd
	}
	return n, err
}
