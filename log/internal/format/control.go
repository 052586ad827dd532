package format

import (
	"encoding/binary"
	"errors"

	"github.com/streambus/streambus/kafkaproto"
)

// ControlType is the type of a record in a control frame. See log/docs/format/control.md.
type ControlType uint8

const (
	CtlCreate     ControlType = 1  // the log exists, empty
	CtlDelete     ControlType = 2  // the log is deleted
	CtlTruncate   ControlType = 3  // i64: the log's new end, and the transactions to reopen
	CtlStart      ControlType = 4  // i64: the log's new start, and the deleted prefix of its segment
	CtlEpoch      ControlType = 5  // i32 epoch, i64 start
	CtlCheckpoint ControlType = 6  // all control state of the log
	CtlEnd        ControlType = 7  // where the WAL ended before this file; see WALEnd
	CtlHigh       ControlType = 8  // i64: high watermark
	CtlQuarantine ControlType = 9  // i64: quarantined since, in ms since 1970; -1 lifts the quarantine
	CtlRoster     ControlType = 10 // all logs that exist
	CtlUnlink     ControlType = 11 // u32: a file that is about to be unlinked
	CtlRun        ControlType = 12 // records of the log in a sorted file
	CtlSorted     ControlType = 13 // u32 file, u32 end: a sorted file that is valid from here on
	CtlLogStart   ControlType = 14 // i64: log start offset of a tiered log
	CtlTieredEnd  ControlType = 15 // i64: end offset in the object store; -1: the log is no longer tiered
	CtlState      ControlType = 16 // epochs and producers that replace the log's own
	CtlFrames     ControlType = 17 // the trailer of a sorted file
)

const ControlHeaderLen = 1 + 16 + 4 + 4

// SortedRunLen is the length of a run's record in the table.
const SortedRunLen = 8 + 8 + 8 + 4 + 1

// Control is one record of a control frame.
type Control struct {
	Kind ControlType
	Log  kafkaproto.TopicPartition
	Body []byte
}

// AppendControl appends a record to the payload of a control frame.
func AppendControl(dst []byte, kind ControlType, id kafkaproto.TopicPartition, body []byte) []byte {
	return append(AppendControlHeader(dst, kind, id, len(body)), body...)
}

func AppendControlHeader(dst []byte, kind ControlType, id kafkaproto.TopicPartition, bodyLen int) []byte {
	dst = append(dst, byte(kind))
	dst = append(dst, id.Topic[:]...)
	dst = binary.BigEndian.AppendUint32(dst, uint32(id.Partition))
	return binary.BigEndian.AppendUint32(dst, uint32(bodyLen))
}

func AppendControlInt(dst []byte, kind ControlType, id kafkaproto.TopicPartition, v int64) []byte {
	var b [8]byte
	binary.BigEndian.PutUint64(b[:], uint64(v))
	return AppendControl(dst, kind, id, b[:])
}

var ErrControl = errors.New("malformed control record")

// NextControl returns the first record of a control frame's payload, and the remaining bytes.
func NextControl(p []byte) (c Control, rest []byte, err error) {
	if len(p) < ControlHeaderLen {
		return c, nil, ErrControl
	}
	c.Kind = ControlType(p[0])
	copy(c.Log.Topic[:], p[1:17])
	c.Log.Partition = kafkaproto.PartitionID(binary.BigEndian.Uint32(p[17:]))
	n := binary.BigEndian.Uint32(p[21:])
	p = p[ControlHeaderLen:]
	if uint64(n) > uint64(len(p)) {
		return c, nil, ErrControl
	}
	c.Body = p[:n]
	if min := controlBodyMin[c.Kind]; len(c.Body) < min {
		return c, nil, ErrControl
	}
	return c, p[n:], nil
}

// controlBodyMin has the minimum lengths of bodies with fixed fields.
var controlBodyMin = map[ControlType]int{
	CtlTruncate: 8, CtlStart: 8, CtlEpoch: 12, CtlEnd: WALEndLen, CtlHigh: 8, CtlQuarantine: 8, CtlUnlink: 4,
	CtlRun: SortedRunLen, CtlSorted: 8, CtlLogStart: 8, CtlTieredEnd: 8,
}

func (c *Control) Int() int64 { return int64(binary.BigEndian.Uint64(c.Body)) }

// WALEnd is the first record of each WAL file. It lists the existing WAL files, and records where the WAL ended before
// this file, which invalidates all bytes after that position.
type WALEnd struct {
	Prev     Position // file 0: there was none
	Sequence uint64   // of the last frame before that end
	Reason   EndReason
	// Files lists all WAL files that exist at this moment, with their ends. Each end is also in the first record of the
	// following file, but that file may have been unlinked by the time of a recovery.
	Files []FileEnd
}

// FileEnd records where the last valid frame of a file ends.
type FileEnd struct{ ID, End uint32 }

// FileEndLen is the size of an encoded FileEnd.
const FileEndLen = 4 + 4

// AppendSorted appends the record that makes a sorted file valid.
func AppendSorted(dst []byte, f FileEnd) []byte {
	var b [8]byte
	binary.BigEndian.PutUint32(b[:], f.ID)
	binary.BigEndian.PutUint32(b[4:], f.End)
	return AppendControl(dst, CtlSorted, kafkaproto.TopicPartition{}, b[:])
}

// Sorted returns the file of a CtlSorted record.
func (c *Control) Sorted() FileEnd {
	return FileEnd{binary.BigEndian.Uint32(c.Body), binary.BigEndian.Uint32(c.Body[4:])}
}

// Unlinked returns the file of a CtlUnlink record.
func (c *Control) Unlinked() uint32 { return binary.BigEndian.Uint32(c.Body) }

type EndReason uint8

const (
	EndFull      EndReason = 1 // the file was full, or sealed on demand
	EndRecovered EndReason = 2 // found by a recovery
	EndWrite     EndReason = 3 // a write failed there because the disk was full
	EndFirst     EndReason = 4 // the directory's first file
)

const WALEndLen = 8 + 8 + 1 + 4

// Append appends the record's body. files is the encoded list of WAL files, each a FileEnd.
func (w *WALEnd) Append(b, files []byte) []byte {
	b = binary.BigEndian.AppendUint64(b, uint64(w.Prev))
	b = binary.BigEndian.AppendUint64(b, w.Sequence)
	b = append(b, byte(w.Reason))
	b = binary.BigEndian.AppendUint32(b, uint32(len(files)/FileEndLen))
	return append(b, files...)
}

func (w *WALEnd) Decode(b []byte) error {
	if len(b) < WALEndLen {
		return ErrControl
	}
	w.Prev = Position(binary.BigEndian.Uint64(b))
	w.Sequence = binary.BigEndian.Uint64(b[8:])
	w.Reason = EndReason(b[16])
	n := int(binary.BigEndian.Uint32(b[17:]))
	if b = b[WALEndLen:]; n != len(b)/8 || len(b)%8 != 0 {
		return ErrControl
	}
	w.Files = make([]FileEnd, n)
	for i := range w.Files {
		w.Files[i] = FileEnd{binary.BigEndian.Uint32(b[8*i:]), binary.BigEndian.Uint32(b[8*i+4:])}
	}
	return nil
}

// RosterEntryLen is the size of a log's ID in a roster.
const RosterEntryLen = 16 + 4

func AppendRoster(dst []byte, id kafkaproto.TopicPartition) []byte {
	dst = append(dst, id.Topic[:]...)
	return binary.BigEndian.AppendUint32(dst, uint32(id.Partition))
}

func DecodeRoster(b []byte) (map[kafkaproto.TopicPartition]bool, error) {
	if len(b)%RosterEntryLen != 0 {
		return nil, ErrControl
	}
	ids := make(map[kafkaproto.TopicPartition]bool, len(b)/RosterEntryLen)
	for ; len(b) > 0; b = b[RosterEntryLen:] {
		var id kafkaproto.TopicPartition
		copy(id.Topic[:], b)
		id.Partition = kafkaproto.PartitionID(binary.BigEndian.Uint32(b[16:]))
		ids[id] = true
	}
	return ids, nil
}
