package format

import (
	"encoding/binary"
	"errors"
	"hash/crc32"
	"hash/fnv"

	"github.com/streambus/streambus/kafkaproto"
)

// Sizes and constants of the WAL format. See log/docs/format/wal.md and log/docs/format/frame.md.
const (
	fileMagic   = "SBUSWAL1"
	sortedMagic = "SBUSSRT1"
	FrameMagic  = 0x5342_4652 // "SBFR"
	Version     = 1           // of files and frames

	FileHeaderLen  = 64
	FrameHeaderLen = 96
	FrameAlign     = 8
	LengthOffset   = 84
	CRCOffset      = 92

	// maxPayload is the largest length that is accepted from a frame header.
	maxPayload = 1 << 30
)

type FrameKind uint8

const (
	FrameData    FrameKind = 1
	FrameControl FrameKind = 2
	// FrameErased is in no file. The engine's scanner returns it for a range in the erasure list.
	FrameErased FrameKind = 255
)

var CRCTable = crc32.MakeTable(crc32.Castagnoli)

// FrameHeader is the fixed part of a frame. In control frames the log's fields are unused, because their records may
// concern many logs.
type FrameHeader struct {
	Kind        FrameKind
	flags       uint16
	At          Position // the frame's own position; a frame that is found elsewhere is invalid
	Sequence    uint64
	Synced      Position // all bytes below were durable when the frame was written
	Log         kafkaproto.TopicPartition
	Epoch       int32 // of the last batch
	First, Last kafkaproto.Offset
	MaxTime     int64
	Batches     uint32
	Length      uint32
	Gap         uint32 // number of offsets without a record between the log end offset and First
	CRC         uint32
}

// Span returns the size of the frame in the file, including its padding.
func (h *FrameHeader) Span() int64 { return AlignUp(FrameHeaderLen + int64(h.Length)) }

func AlignUp(n int64) int64 { return (n + FrameAlign - 1) &^ (FrameAlign - 1) }

func (h *FrameHeader) Encode(b []byte) {
	_ = b[FrameHeaderLen-1]
	be := binary.BigEndian
	be.PutUint32(b[0:], FrameMagic)
	b[4] = Version
	b[5] = byte(h.Kind)
	be.PutUint16(b[6:], h.flags)
	be.PutUint64(b[8:], uint64(h.At))
	be.PutUint64(b[16:], h.Sequence)
	be.PutUint64(b[24:], uint64(h.Synced))
	copy(b[32:48], h.Log.Topic[:])
	be.PutUint32(b[48:], uint32(h.Log.Partition))
	be.PutUint32(b[52:], uint32(h.Epoch))
	be.PutUint64(b[56:], uint64(h.First))
	be.PutUint64(b[64:], uint64(h.Last))
	be.PutUint64(b[72:], uint64(h.MaxTime))
	be.PutUint32(b[80:], h.Batches)
	be.PutUint32(b[LengthOffset:], h.Length)
	be.PutUint32(b[88:], h.Gap)
	be.PutUint32(b[CRCOffset:], h.CRC)
}

var errNoFrame = errors.New("no frame header")

// Decode parses a header. It does not verify the CRC, so no field can be trusted until CheckFrame has succeeded.
func (h *FrameHeader) Decode(b []byte) error {
	be := binary.BigEndian
	if len(b) < FrameHeaderLen || be.Uint32(b) != FrameMagic || b[4] != Version {
		return errNoFrame
	}
	h.Kind = FrameKind(b[5])
	h.flags = be.Uint16(b[6:])
	h.At = Position(be.Uint64(b[8:]))
	h.Sequence = be.Uint64(b[16:])
	h.Synced = Position(be.Uint64(b[24:]))
	copy(h.Log.Topic[:], b[32:48])
	h.Log.Partition = kafkaproto.PartitionID(be.Uint32(b[48:]))
	h.Epoch = int32(be.Uint32(b[52:]))
	h.First = kafkaproto.Offset(be.Uint64(b[56:]))
	h.Last = kafkaproto.Offset(be.Uint64(b[64:]))
	h.MaxTime = int64(be.Uint64(b[72:]))
	h.Batches = be.Uint32(b[80:])
	h.Length = be.Uint32(b[LengthOffset:])
	h.Gap = be.Uint32(b[88:])
	h.CRC = be.Uint32(b[CRCOffset:])
	if h.Kind != FrameData && h.Kind != FrameControl || h.Length > maxPayload {
		return errNoFrame
	}
	return nil
}

// FrameChecksum starts the CRC of a frame with the file's salt (see SaltOf) and the header.
func FrameChecksum(salt uint64, header []byte) uint32 {
	var s [8]byte
	binary.BigEndian.PutUint64(s[:], salt)
	return crc32.Update(crc32.Update(0, CRCTable, s[:]), CRCTable, header[:CRCOffset])
}

// DiffersByHeaderByte reports whether one changed byte of a data frame's header explains a wrong checksum. got covers the header and
// prefixBytes bytes after it. Any other change passes for that with a probability of 6 in a million.
//
// A CRC is linear, so the difference depends only on the change and its distance from the end. Running the CRC's register backwards
// by that distance leaves the change itself.
func DiffersByHeaderByte(got, want uint32, prefixBytes int) bool {
	difference := got ^ want
	for shift := 0; shift < 32; shift += 8 {
		if difference&^(0xff<<shift) == 0 { // in the stored checksum
			return true
		}
	}
	for distance := range prefixBytes + CRCOffset {
		for range 8 {
			if difference&(1<<31) != 0 {
				difference = (difference^crc32.Castagnoli)<<1 | 1
			} else {
				difference <<= 1
			}
		}
		if difference <= 0xff {
			return distance >= prefixBytes
		}
	}
	return false
}

var (
	ErrFrameChecksum = errors.New("frame checksum mismatch")
	ErrFramePosition = errors.New("frame position mismatch")
	ErrFrameShape    = errors.New("batches do not fill the frame")
)

// CheckFrame verifies a frame: the checksum of its header and batch prefixes, and each batch's own CRC. payload must
// have the length that the header specifies.
func CheckFrame(h *FrameHeader, header, payload []byte, salt uint64) error {
	crc := FrameChecksum(salt, header)
	if h.Kind == FrameControl {
		if crc32.Update(crc, CRCTable, payload) != h.CRC {
			return ErrFrameChecksum
		}
		return nil
	}
	rest, n := payload, uint32(0)
	for len(rest) > 0 {
		b, tail, err := kafkaproto.NextBatch(rest)
		if err != nil {
			return ErrFrameShape
		}
		crc = crc32.Update(crc, CRCTable, b[:kafkaproto.PrefixLen])
		rest, n = tail, n+1
	}
	if n != h.Batches {
		return ErrFrameShape
	}
	if crc != h.CRC {
		return ErrFrameChecksum
	}
	if err := checkBatches(payload); err != nil {
		return &BadBatchError{err, h.Span()}
	}
	return nil
}

// BadBatchError is a corrupt batch in a frame whose own checksum matches, so that its header can be trusted.
type BadBatchError struct {
	error
	FrameSpan int64
}

func (e *BadBatchError) Unwrap() error { return e.error }

func checkBatches(payload []byte) error {
	for len(payload) > 0 {
		b, rest, err := kafkaproto.NextBatch(payload)
		if err != nil {
			return err
		}
		if err := b.CheckCRC(); err != nil {
			return err
		}
		payload = rest
	}
	return nil
}

// SaltOf returns the value that seeds the CRCs of a file's frames. It depends on the directory's random ID, which no
// producer knows, so a producer cannot send a payload that passes for a frame. It does not depend on the file header,
// so the frames stay readable if that is corrupt.
func SaltOf(directory [16]byte, file uint32) uint64 {
	h := fnv.New64a()
	_, _ = h.Write(directory[:])
	_, _ = h.Write(binary.BigEndian.AppendUint32(nil, file))
	return h.Sum64()
}
