package log

import (
	"encoding/binary"
	"errors"

	"github.com/streambus/streambus/kafkaproto"
)

// controlType is the type of a record in a control frame. See docs/format/control.md.
type controlType uint8

const (
	ctlCreate     controlType = 1  // the log exists, empty
	ctlDelete     controlType = 2  // the log is deleted
	ctlTruncate   controlType = 3  // i64: the log's new end; see appendTruncate
	ctlStart      controlType = 4  // i64: the log's new start; see appendStart
	ctlEpoch      controlType = 5  // i32 epoch, i64 start
	ctlCheckpoint controlType = 6  // all control state of the log
	ctlEnd        controlType = 7  // where the WAL ended before this file; see walEnd
	ctlHigh       controlType = 8  // i64: high watermark
	ctlQuarantine controlType = 9  // i64: quarantined since, in ms since 1970; -1 lifts the quarantine
	ctlRoster     controlType = 10 // all logs that exist
	ctlUnlink     controlType = 11 // u32: a file that is about to be unlinked
	ctlRun        controlType = 12 // records of the log in a sorted file
	ctlSorted     controlType = 13 // u32 file, u32 end: a sorted file that is valid from here on
	ctlLogStart   controlType = 14 // i64: log start offset of a tiered log
	ctlTieredEnd  controlType = 15 // i64: end offset in the object store; -1: the log is no longer tiered
	ctlState      controlType = 16 // epochs and producers that replace the log's own
	ctlFrames     controlType = 17 // the trailer of a sorted file
)

const controlHeaderLen = 1 + 16 + 4 + 4

// control is one record of a control frame.
type control struct {
	kind controlType
	log  tp
	body []byte
}

func appendControl(dst []byte, kind controlType, id tp, body []byte) []byte {
	return append(appendControlHeader(dst, kind, id, len(body)), body...)
}

func appendControlHeader(dst []byte, kind controlType, id tp, bodyLen int) []byte {
	dst = append(dst, byte(kind))
	dst = append(dst, id.Topic[:]...)
	dst = binary.BigEndian.AppendUint32(dst, uint32(id.Partition))
	return binary.BigEndian.AppendUint32(dst, uint32(bodyLen))
}

func appendControlInt(dst []byte, kind controlType, id tp, v int64) []byte {
	var b [8]byte
	binary.BigEndian.PutUint64(b[:], uint64(v))
	return appendControl(dst, kind, id, b[:])
}

// appendStart appends a record with the new log start offset. If that is inside a segment, prefix describes the part of
// the segment below it. Older releases read only the offset.
func appendStart(dst []byte, id tp, to offset, prefix *segment) []byte {
	body := binary.BigEndian.AppendUint64(make([]byte, 0, 8+segmentLen), uint64(to))
	if prefix != nil {
		body = prefix.encode(body)
	}
	return appendControl(dst, ctlStart, id, body)
}

// appendTruncate appends a record with the log's new end, and the transactions to reopen. Releases before 0.4.0 read only the offset.
func appendTruncate(dst []byte, id tp, to offset, reopen []AbortedTxn) []byte {
	body := binary.BigEndian.AppendUint64(nil, uint64(to))
	for _, txn := range reopen {
		body = binary.BigEndian.AppendUint64(body, uint64(txn.Producer))
		body = binary.BigEndian.AppendUint64(body, uint64(txn.First))
	}
	return appendControl(dst, ctlTruncate, id, body)
}

func decodeReopened(b []byte) (txns []AbortedTxn) {
	for ; len(b) >= 16; b = b[16:] {
		txns = append(txns, AbortedTxn{Producer: kafkaproto.ProducerID(binary.BigEndian.Uint64(b)), First: offset(binary.BigEndian.Uint64(b[8:]))})
	}
	return txns
}

var errControl = errors.New("malformed control record")

// nextControl returns the first record of a control frame's payload, and the remaining bytes.
func nextControl(p []byte) (c control, rest []byte, err error) {
	if len(p) < controlHeaderLen {
		return c, nil, errControl
	}
	c.kind = controlType(p[0])
	copy(c.log.Topic[:], p[1:17])
	c.log.Partition = kafkaproto.PartitionID(binary.BigEndian.Uint32(p[17:]))
	n := binary.BigEndian.Uint32(p[21:])
	p = p[controlHeaderLen:]
	if uint64(n) > uint64(len(p)) {
		return c, nil, errControl
	}
	c.body = p[:n]
	if min := controlBodyMin[c.kind]; len(c.body) < min {
		return c, nil, errControl
	}
	return c, p[n:], nil
}

// controlBodyMin has the minimum lengths of bodies with fixed fields.
var controlBodyMin = map[controlType]int{
	ctlTruncate: 8, ctlStart: 8, ctlEpoch: 12, ctlEnd: walEndLen, ctlHigh: 8, ctlQuarantine: 8, ctlUnlink: 4,
	ctlRun: sortedRunLen, ctlSorted: 8, ctlLogStart: 8, ctlTieredEnd: 8,
}

func (c *control) int() int64 { return int64(binary.BigEndian.Uint64(c.body)) }

// walEnd is the first record of each WAL file. It lists the existing WAL files, and records where the WAL ended before
// this file, which invalidates all bytes after that position.
type walEnd struct {
	prev     position // file 0: there was none
	sequence uint64   // of the last frame before that end
	reason   endReason
	// files lists all WAL files that exist at this moment, with their ends. Each end is also in the first record of the
	// following file, but that file may have been unlinked by the time of a recovery.
	files []fileEnd
}

// fileEnd records where the last valid frame of a file ends.
type fileEnd struct{ id, end uint32 }

func appendSorted(dst []byte, f fileEnd) []byte {
	var b [8]byte
	binary.BigEndian.PutUint32(b[:], f.id)
	binary.BigEndian.PutUint32(b[4:], f.end)
	return appendControl(dst, ctlSorted, tp{}, b[:])
}

// sorted returns the file of a ctlSorted record.
func (c *control) sorted() fileEnd {
	return fileEnd{binary.BigEndian.Uint32(c.body), binary.BigEndian.Uint32(c.body[4:])}
}

type endReason uint8

const (
	endFull      endReason = 1 // the file was full, or sealed on demand
	endRecovered endReason = 2 // found by a recovery
	endWrite     endReason = 3 // a write failed there because the disk was full
	endFirst     endReason = 4 // the directory's first file
)

const walEndLen = 8 + 8 + 1 + 4

// append appends the record's body. files is the encoded list of WAL files (see fileLists).
func (w *walEnd) append(b, files []byte) []byte {
	b = binary.BigEndian.AppendUint64(b, uint64(w.prev))
	b = binary.BigEndian.AppendUint64(b, w.sequence)
	b = append(b, byte(w.reason))
	b = binary.BigEndian.AppendUint32(b, uint32(len(files)/fileEndLen))
	return append(b, files...)
}

func (w *walEnd) decode(b []byte) error {
	if len(b) < walEndLen {
		return errControl
	}
	w.prev = position(binary.BigEndian.Uint64(b))
	w.sequence = binary.BigEndian.Uint64(b[8:])
	w.reason = endReason(b[16])
	n := int(binary.BigEndian.Uint32(b[17:]))
	if b = b[walEndLen:]; n != len(b)/8 || len(b)%8 != 0 {
		return errControl
	}
	w.files = make([]fileEnd, n)
	for i := range w.files {
		w.files[i] = fileEnd{binary.BigEndian.Uint32(b[8*i:]), binary.BigEndian.Uint32(b[8*i+4:])}
	}
	return nil
}

// rosterEntryLen is the size of a log's ID in a roster.
const rosterEntryLen = 16 + 4

func appendRoster(dst []byte, id tp) []byte {
	dst = append(dst, id.Topic[:]...)
	return binary.BigEndian.AppendUint32(dst, uint32(id.Partition))
}

func decodeRoster(b []byte) (map[tp]bool, error) {
	if len(b)%rosterEntryLen != 0 {
		return nil, errControl
	}
	ids := make(map[tp]bool, len(b)/rosterEntryLen)
	for ; len(b) > 0; b = b[rosterEntryLen:] {
		var id tp
		copy(id.Topic[:], b)
		id.Partition = kafkaproto.PartitionID(binary.BigEndian.Uint32(b[16:]))
		ids[id] = true
	}
	return ids, nil
}
