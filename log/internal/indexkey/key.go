// Package indexkey defines the key space of the Pebble index: the kinds of keys, their encoding and their order. The values are types of
// package log, which also owns the database: this package only builds and parses byte slices. Start with the list of kinds, then read
// OfOffset.
package indexkey

import (
	"encoding/binary"
	"errors"

	"github.com/streambus/streambus/kafkaproto"
)

// An index key consists of a kind, a log and an offset. See log/docs/format/index.md.
//
// The offset is the last one of an entry, not its base offset. So all entries from an offset on form a single key
// range, and so do all entries below it. A truncation or a new log start offset deletes one range for each kind.
const (
	Entry        = 'e' // log, last offset -> entry
	Run          = 'r' // log, last offset -> run
	Aborted      = 'a' // log, offset of the marker -> aborted transaction
	Checked      = 'c' // log -> the files whose abort markers were checked; see log/repair_aborted.go
	Meta         = 'm' // log -> meta
	State        = 'p' // log -> epochs and producers
	Hole         = 'h' // log, last offset -> hole
	Segment      = 'g' // log -> the deleted prefix of its first segment
	Tiered       = 't' // log -> Tiered
	Retention    = 'k' // log -> stored.Retention
	Removal      = 'd' // log -> index.Removal
	Section      = 'u' // log, from -> section
	Checksum     = 'v' // -> the checksum with which the sections are valid
	FirstSegment = 'w' // log -> firstSegment
	File         = 'f' // file -> catalog.File
	Delta        = 'q' // log -> epochs, and the producers that changed since State
	Stats        = 'n' // file -> catalog.Stats
	Contents     = 'l' // file -> extents that it was written with
	Frames       = 'o' // file -> frameMap
	Rebuild      = 'b' // -> the progress of a rebuild; file -> its survey. See log/replay_resume.go
	Engine       = 's' // -> stored.EngineState
	Garbage      = 'z' // -> see index/garbage.go; the last of all keys
)

// LogKinds lists the kinds whose keys belong to a log, in the order of their bytes. The keys of summaries are removed with their runs.
var LogKinds = []byte{Aborted, Checked, Removal, Entry, Segment, Hole, Retention, Meta, State, Delta, Run, Tiered}

const LogLen = 1 + 16 + 4

// OfLog appends the key of a log.
func OfLog(dst []byte, kind byte, id kafkaproto.TopicPartition) []byte {
	dst = append(dst, kind)
	dst = append(dst, id.Topic[:]...)
	return binary.BigEndian.AppendUint32(dst, uint32(id.Partition))
}

// OfOffset returns the key of a log at an offset. Offsets are never negative, so their big-endian bytes sort
// correctly.
func OfOffset(dst []byte, kind byte, id kafkaproto.TopicPartition, o kafkaproto.Offset) []byte {
	return binary.BigEndian.AppendUint64(OfLog(dst, kind, id), uint64(o))
}

// AfterLog returns the first key after all of a log's keys of that kind.
func AfterLog(dst []byte, kind byte, id kafkaproto.TopicPartition) []byte {
	return append(OfOffset(dst, kind, id, -1), 0xff)
}

// OfFile returns the key of a file.
func OfFile(kind byte, id uint32) []byte {
	return binary.BigEndian.AppendUint32([]byte{kind}, id)
}

// ErrMalformed means that a key or a value cannot be decoded.
var ErrMalformed = errors.New("malformed index entry")

func DecodeFile(k []byte) (uint32, error) {
	if len(k) != 5 {
		return 0, ErrMalformed
	}
	return binary.BigEndian.Uint32(k[1:]), nil
}

func DecodeLog(k []byte) (id kafkaproto.TopicPartition, err error) {
	if len(k) < LogLen {
		return id, ErrMalformed
	}
	copy(id.Topic[:], k[1:17])
	id.Partition = kafkaproto.PartitionID(binary.BigEndian.Uint32(k[17:]))
	return id, nil
}

func DecodeOffset(k []byte) (id kafkaproto.TopicPartition, o kafkaproto.Offset, err error) {
	if len(k) != LogLen+8 {
		return id, 0, ErrMalformed
	}
	id, err = DecodeLog(k)
	return id, kafkaproto.Offset(binary.BigEndian.Uint64(k[LogLen:])), err
}
