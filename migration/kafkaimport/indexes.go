package kafkaimport

import (
	"encoding/binary"

	"github.com/twmb/franz-go/pkg/kbin"

	"github.com/streambus/streambus/kafkaproto"
)

// Sizes of an entry in the indexes of a segment. Kafka makes the first two files 10 MiB of zeros, and cuts them when it closes them.
const (
	IndexEntryLen     = 8  // .index: offset relative to the segment's base, position
	TimeIndexEntryLen = 12 // .timeindex: largest timestamp so far, relative offset
	txnIndexEntryLen  = 34 // .txnindex: version, and the fields of Aborted
)

// PositionBefore returns where an .index says that a batch begins which is not behind the relative offset. The file has no checksum, so
// the caller checks what it finds there.
func PositionBefore(index []byte, relative kafkaproto.Offset) (position int64) {
	for ; len(index) >= IndexEntryLen; index = index[IndexEntryLen:] {
		offset, at := binary.BigEndian.Uint32(index), int64(binary.BigEndian.Uint32(index[4:]))
		if kafkaproto.Offset(offset) > relative || at <= position {
			break
		}
		position = at
	}
	return position
}

// NewestTimestamp returns a closed segment's largest timestamp from the last entry of its .timeindex. It returns false if that is no entry
// of a segment with so many offsets.
func NewestTimestamp(entry [TimeIndexEntryLen]byte, offsets kafkaproto.Offset) (kafkaproto.Timestamp, bool) {
	newest := kafkaproto.Timestamp(binary.BigEndian.Uint64(entry[:]))
	return newest, newest > 0 && kafkaproto.Offset(binary.BigEndian.Uint32(entry[8:])) < offsets
}

// Aborted is an aborted transaction. Last is its marker, LastStable the last stable offset right behind it.
type Aborted struct {
	Producer    kafkaproto.ProducerID
	First, Last kafkaproto.Offset
	LastStable  kafkaproto.Offset
}

// ReadAborted reads the .txnindex of the segment from base up to end. The error is ErrDamaged.
func ReadAborted(data []byte, base, end kafkaproto.Offset) (all []Aborted, err error) {
	if len(data)%txnIndexEntryLen != 0 {
		return nil, damaged("an index of transactions with %d bytes", len(data))
	}
	for r := (kbin.Reader{Src: data}); len(r.Src) > 0; {
		version := r.Int16()
		a := Aborted{kafkaproto.ProducerID(r.Int64()), kafkaproto.Offset(r.Int64()), kafkaproto.Offset(r.Int64()), kafkaproto.Offset(r.Int64())}
		if version != 0 || a.First < 0 || a.First > a.Last || a.Last < max(base, 1) || a.Last >= end {
			return nil, damaged("an aborted transaction of version %d from %d to %d", version, a.First, a.Last)
		}
		all = append(all, a)
	}
	return all, nil
}
