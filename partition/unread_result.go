package partition

import (
	"encoding/binary"
	"time"

	"github.com/streambus/streambus/kafkaproto"
)

// Unread is a leader's response for one partition to a group coordinator (admin/telemetry/lag). Nodes exchange the parts in binary, so their layout is permanent.
type Unread struct {
	Bounds  UnreadBounds
	Lookups []Lookup            // one for each offset of the query
	Fetches []kafkaproto.Offset // where each client of the query fetches, or -1
}

// UnreadBounds is the part of an Unread that is the same for all groups.
type UnreadBounds struct {
	Start, Stable kafkaproto.Offset     // the log start offset and the last stable offset
	Producer      kafkaproto.ProducerID // of the open transaction at Stable, or -1
	// Retention is about to remove the records below ExpiringBelow because of the log's size, and those whose Lookup.Since is older than
	// ExpiringAge, unless that is 0.
	ExpiringBelow kafkaproto.Offset
	ExpiringAge   time.Duration
}

// Lookup is the result of a search for the first record at or after an offset that every consumer receives. So it is neither a marker nor aborted.
type Lookup struct {
	// Records is the lag at that offset, without the markers and aborted records that the search has seen. It is -1 if there was no search.
	Records int64
	Since   kafkaproto.Timestamp // the record's timestamp plus the delivery delay, or -1
	Next    kafkaproto.Offset    // of the record, or where the search continues
	Search  Search
}

// Search is the outcome of a Lookup.
type Search int8

const (
	// SearchPending means that no record precedes Next.
	SearchPending Search = iota
	// SearchFound is final.
	SearchFound
	// SearchProvisional counts as a record, but must be repeated: the record is unreadable, or its transaction may still abort.
	SearchProvisional
)

// Encode returns the value of kafkaproto.TagBacklog in a response.
func (b *Unread) Encode() (field []byte) {
	for _, part := range []any{&b.Bounds, b.Lookups, b.Fetches} {
		field, _ = binary.Append(field, binary.BigEndian, part) // they have a fixed size
	}
	return field
}

// Decode is the inverse of Encode. The lists must already have the lengths of the query. It returns false if the field is too short.
func (b *Unread) Decode(field []byte) bool {
	for _, part := range []any{&b.Bounds, b.Lookups, b.Fetches} {
		n, err := binary.Decode(field, binary.BigEndian, part)
		if err != nil {
			return false
		}
		field = field[n:]
	}
	return true
}
