package log

import (
	"encoding/binary"
	"errors"
	"hash/crc32"
	"hash/fnv"

	"github.com/streambus/streambus/kafkaproto"
)

// Sizes and constants of the WAL format. See docs/format/wal.md and docs/format/frame.md.
const (
	fileMagic     = "SBUSWAL1"
	sortedMagic   = "SBUSSRT1"
	frameMagic    = 0x5342_4652 // "SBFR"
	formatVersion = 1           // of files and frames
	indexVersion  = 3
	// importedIndexVersion adds linked files. Only directories that were imported have it.
	importedIndexVersion = 4

	fileHeaderLen  = 64
	frameHeaderLen = 96
	frameAlign     = 8
	crcOffset      = 92

	// mergeBytes is the payload size up to which consecutive appends to a log are merged into one frame. A larger
	// append is split into several frames at batch boundaries.
	mergeBytes = 256 << 10
	// maxPayload is the largest length that is accepted from a frame header.
	maxPayload = 1 << 30
)

type frameKind uint8

const (
	frameData    frameKind = 1
	frameControl frameKind = 2
	// frameErased is in no file. scanner.frame returns it for a range in the erasure list.
	frameErased frameKind = 255
)

var crcTable = crc32.MakeTable(crc32.Castagnoli)

// frameHeader is the fixed part of a frame. In control frames the log's fields are unused, because their records may
// concern many logs.
type frameHeader struct {
	kind        frameKind
	flags       uint16
	at          position // the frame's own position; a frame that is found elsewhere is invalid
	sequence    uint64
	synced      position // all bytes below were durable when the frame was written
	log         tp
	epoch       int32 // of the last batch
	first, last offset
	maxTime     int64
	batches     uint32
	length      uint32
	gap         uint32 // number of offsets without a record between the log end offset and first
	crc         uint32
}

// span returns the size of the frame in the file, including its padding.
func (h *frameHeader) span() int64 { return alignUp(frameHeaderLen + int64(h.length)) }

func alignUp(n int64) int64 { return (n + frameAlign - 1) &^ (frameAlign - 1) }

func (h *frameHeader) encode(b []byte) {
	_ = b[frameHeaderLen-1]
	be := binary.BigEndian
	be.PutUint32(b[0:], frameMagic)
	b[4] = formatVersion
	b[5] = byte(h.kind)
	be.PutUint16(b[6:], h.flags)
	be.PutUint64(b[8:], uint64(h.at))
	be.PutUint64(b[16:], h.sequence)
	be.PutUint64(b[24:], uint64(h.synced))
	copy(b[32:48], h.log.Topic[:])
	be.PutUint32(b[48:], uint32(h.log.Partition))
	be.PutUint32(b[52:], uint32(h.epoch))
	be.PutUint64(b[56:], uint64(h.first))
	be.PutUint64(b[64:], uint64(h.last))
	be.PutUint64(b[72:], uint64(h.maxTime))
	be.PutUint32(b[80:], h.batches)
	be.PutUint32(b[84:], h.length)
	be.PutUint32(b[88:], h.gap)
	be.PutUint32(b[crcOffset:], h.crc)
}

var errNoFrame = errors.New("no frame header")

// decode parses a header. It does not verify the CRC, so no field can be trusted until checkFrame has succeeded.
func (h *frameHeader) decode(b []byte) error {
	be := binary.BigEndian
	if len(b) < frameHeaderLen || be.Uint32(b) != frameMagic || b[4] != formatVersion {
		return errNoFrame
	}
	h.kind = frameKind(b[5])
	h.flags = be.Uint16(b[6:])
	h.at = position(be.Uint64(b[8:]))
	h.sequence = be.Uint64(b[16:])
	h.synced = position(be.Uint64(b[24:]))
	copy(h.log.Topic[:], b[32:48])
	h.log.Partition = kafkaproto.PartitionID(be.Uint32(b[48:]))
	h.epoch = int32(be.Uint32(b[52:]))
	h.first = offset(be.Uint64(b[56:]))
	h.last = offset(be.Uint64(b[64:]))
	h.maxTime = int64(be.Uint64(b[72:]))
	h.batches = be.Uint32(b[80:])
	h.length = be.Uint32(b[84:])
	h.gap = be.Uint32(b[88:])
	h.crc = be.Uint32(b[crcOffset:])
	if h.kind != frameData && h.kind != frameControl || h.length > maxPayload {
		return errNoFrame
	}
	return nil
}

// frameChecksum starts the CRC of a frame with the file's salt (see saltOf) and the header.
func frameChecksum(salt uint64, header []byte) uint32 {
	var s [8]byte
	binary.BigEndian.PutUint64(s[:], salt)
	return crc32.Update(crc32.Update(0, crcTable, s[:]), crcTable, header[:crcOffset])
}

var (
	errFrameChecksum = errors.New("frame checksum mismatch")
	errFramePosition = errors.New("frame position mismatch")
	errFrameShape    = errors.New("batches do not fill the frame")
)

// checkFrame verifies a frame: the checksum of its header and batch prefixes, and each batch's own CRC. payload must
// have the length that the header specifies.
func checkFrame(h *frameHeader, header, payload []byte, salt uint64) error {
	crc := frameChecksum(salt, header)
	if h.kind == frameControl {
		if crc32.Update(crc, crcTable, payload) != h.crc {
			return errFrameChecksum
		}
		return nil
	}
	rest, n := payload, uint32(0)
	for len(rest) > 0 {
		b, tail, err := kafkaproto.NextBatch(rest)
		if err != nil {
			return errFrameShape
		}
		crc = crc32.Update(crc, crcTable, b[:kafkaproto.PrefixLen])
		rest, n = tail, n+1
	}
	if n != h.batches {
		return errFrameShape
	}
	if crc != h.crc {
		return errFrameChecksum
	}
	if err := checkBatches(payload); err != nil {
		return &badBatchError{err, h.span()}
	}
	return nil
}

// badBatchError is a corrupt batch in a frame whose own checksum matches, so that its header can be trusted.
type badBatchError struct {
	error
	frameSpan int64
}

func (e *badBatchError) Unwrap() error { return e.error }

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

// saltOf returns the value that seeds the CRCs of a file's frames. It depends on the directory's random ID, which no
// producer knows, so a producer cannot send a payload that passes for a frame. It does not depend on the file header,
// so the frames stay readable if that is corrupt.
func saltOf(directory [16]byte, file uint32) uint64 {
	h := fnv.New64a()
	_, _ = h.Write(directory[:])
	_, _ = h.Write(binary.BigEndian.AppendUint32(nil, file))
	return h.Sum64()
}

// fileHeader is at the start of every WAL file and sorted file. See docs/format/wal.md.
type fileHeader struct {
	kind      fileKind
	id        uint32
	directory [16]byte
	created   int64 // ms
}

func (k fileKind) magic() string {
	if k == fileSorted {
		return sortedMagic
	}
	return fileMagic
}

func (h *fileHeader) encode() []byte {
	b := make([]byte, fileHeaderLen)
	be := binary.BigEndian
	copy(b, h.kind.magic())
	be.PutUint16(b[8:], formatVersion)
	be.PutUint32(b[12:], h.id)
	copy(b[16:32], h.directory[:])
	be.PutUint64(b[40:], uint64(h.created))
	be.PutUint32(b[60:], crc32.Checksum(b[:60], crcTable))
	return b
}

var errFileHeader = errors.New("corrupt file header")

func (h *fileHeader) decode(kind fileKind, b []byte) error {
	be := binary.BigEndian
	if len(b) < fileHeaderLen || string(b[:8]) != kind.magic() || crc32.Checksum(b[:60], crcTable) != be.Uint32(b[60:]) {
		return errFileHeader
	}
	if v := be.Uint16(b[8:]); v > formatVersion {
		return ErrNewerFormat
	}
	h.kind, h.id = kind, be.Uint32(b[12:])
	copy(h.directory[:], b[16:32])
	h.created = int64(be.Uint64(b[40:]))
	return nil
}
