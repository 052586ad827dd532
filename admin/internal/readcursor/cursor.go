// Package readcursor encodes the position of a Read stream, so that a client can resume it on any node. A cursor grants nothing: the
// resumed call is authorized like any other. Package admin/rpc issues and accepts cursors, and admin/rest and admin/ui advance them.
package readcursor

import (
	"cmp"
	"encoding/base64"
	"encoding/binary"
	"errors"
	"hash/crc32"
	"maps"
	"slices"

	"github.com/twmb/franz-go/pkg/kbin"

	"github.com/streambus/streambus/admin/operations"
	"github.com/streambus/streambus/internal/text/timetext"
)

// Cursor is what remains of a stream. Its text is URL-safe base64 of the following, with varints:
//
//	version (1), Topic (4 bytes), Done, Incomplete, Fixed, Found, Undecoded, Unstable
//	whether there is a time range, and then its start and end
//	for each range that is not empty: partition, start, length (0: no end)
//	CRC of all of the above
type Cursor struct {
	Topic                      uint32 // see TopicChecksum
	Done                       bool   // the stream has reported its end
	Incomplete                 bool   // it has skipped offsets
	Fixed                      bool   // it follows no other partitions than those in Ranges
	Found, Undecoded, Unstable int64  // as in ReadProgress
	Times                      *timetext.Range
	Ranges                     map[int32]operations.OffsetRange
}

const version = 1

var errMalformed = errors.New("it is malformed or incomplete: pass it exactly as it was received")

// TopicChecksum distinguishes a topic from a later one with its name. id is in Kafka's text form.
func TopicChecksum(id string) uint32 { return crc32.ChecksumIEEE([]byte(id)) }

// Advance counts delivered records of a partition, and moves its start to next. An unknown partition is a new one of a followed topic.
func (c *Cursor) Advance(partition int32, next int64, records int) {
	c.Found += int64(records)
	c.Ranges[partition] = operations.OffsetRange{Start: next, End: cmp.Or(c.Ranges[partition].End, operations.NoEnd)}
}

// String returns the text of the cursor.
func (c *Cursor) String() string {
	data := kbin.AppendBool(kbin.AppendUint32([]byte{version}, c.Topic), c.Done)
	data = kbin.AppendBool(kbin.AppendBool(data, c.Incomplete), c.Fixed)
	data = kbin.AppendVarlong(kbin.AppendVarlong(kbin.AppendVarlong(data, c.Found), c.Undecoded), c.Unstable)
	data = kbin.AppendBool(data, c.Times != nil)
	if c.Times != nil {
		data = kbin.AppendVarlong(kbin.AppendVarlong(data, c.Times.Start), c.Times.End)
	}
	for _, partition := range slices.Sorted(maps.Keys(c.Ranges)) {
		r := c.Ranges[partition]
		if r.Start >= r.End {
			continue
		}
		var length int64
		if r.End != operations.NoEnd {
			length = r.End - r.Start
		}
		data = kbin.AppendVarlong(kbin.AppendVarlong(kbin.AppendVarint(data, partition), r.Start), length)
	}
	return base64.RawURLEncoding.EncodeToString(kbin.AppendUint32(data, crc32.ChecksumIEEE(data)))
}

// Parse reads the text of a cursor.
func Parse(text string) (*Cursor, error) {
	data, err := base64.RawURLEncoding.DecodeString(text)
	end := len(data) - crc32.Size
	if err != nil || end < 1 || binary.BigEndian.Uint32(data[end:]) != crc32.ChecksumIEEE(data[:end]) || data[0] != version {
		return nil, errMalformed
	}
	r := kbin.Reader{Src: data[1:end]}
	c := &Cursor{
		Topic: r.Uint32(), Done: r.Bool(), Incomplete: r.Bool(), Fixed: r.Bool(), Found: r.Varlong(), Undecoded: r.Varlong(), Unstable: r.Varlong(),
		Ranges: map[int32]operations.OffsetRange{},
	}
	if r.Bool() {
		c.Times = &timetext.Range{Start: r.Varlong(), End: r.Varlong()}
	}
	for r.Ok() && len(r.Src) > 0 {
		partition := r.Varint()
		span := operations.OffsetRange{Start: r.Varlong(), End: operations.NoEnd}
		length := r.Varlong()
		if length != 0 {
			span.End = span.Start + length
		}
		if partition < 0 || span.Start < 0 || span.End <= span.Start {
			return nil, errMalformed
		}
		c.Ranges[partition] = span
	}
	if !r.Ok() {
		return nil, errMalformed
	}
	return c, nil
}
