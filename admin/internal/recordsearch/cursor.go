package recordsearch

import (
	"fmt"
	"strings"

	"github.com/streambus/streambus/admin/internal/readcursor"
	"github.com/streambus/streambus/admin/operations"
	"github.com/streambus/streambus/kafkaproto"
)

// cursor is the position after a settled record, on any node. Found counts the settled records so far. Its text is that of the read
// cursor, a dot, and the other fields.
type cursor struct {
	readcursor.Cursor
	oldestFirst bool
	total       int64 // offsets of the whole search
	last        sortKey
}

const cursorSuffix = "%d.%d.%d.%d.%t"

func (c *cursor) encode() string {
	return c.Cursor.String() + "." + fmt.Sprintf(cursorSuffix, c.total, c.last.time, c.last.partition, c.last.offset, c.oldestFirst)
}

// decode replaces c with a cursor of the same order.
func (c *cursor) decode(text string, topic uint32) error {
	text, suffix, _ := strings.Cut(text, ".")
	read, err := readcursor.Parse(text)
	var oldestFirst bool
	_, suffixErr := fmt.Sscanf(suffix, cursorSuffix, &c.total, &c.last.time, &c.last.partition, &c.last.offset, &oldestFirst)
	if err != nil || suffixErr != nil || read.Topic != topic || read.Found < 0 || isEndless(read.Ranges) {
		return kafkaproto.ErrInvalidRequest.With("cursor: it is malformed, or the topic was deleted and created again: repeat the search")
	}
	if oldestFirst != c.oldestFirst {
		return kafkaproto.ErrInvalidRequest.With("cursor: order must be the same as in the request that returned it")
	}
	c.Cursor = *read
	return nil
}

func isEndless(ranges Ranges) bool {
	for _, span := range ranges {
		if span.End == operations.NoEnd {
			return true
		}
	}
	return false
}
