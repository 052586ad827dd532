package gapcheck

import (
	"fmt"

	"github.com/streambus/streambus/kafkaproto"
)

// HasGap reports whether the response to a fetch at from lacks any offset up to its last whole batch.
func HasGap(batches []byte, from kafkaproto.Offset) bool {
	for len(batches) > 0 {
		b, rest, err := kafkaproto.NextBatch(batches)
		if err != nil {
			break
		}
		if b.NextOffset() > from {
			if leavesGap(b, from) {
				return true
			}
			from = b.NextOffset()
		}
		batches = rest
	}
	return false
}

// End returns the offset after the last whole batch of a fetch response, or NoOffset.
func End(batches []byte) kafkaproto.Offset {
	for end := kafkaproto.NoOffset; ; {
		b, rest, err := kafkaproto.NextBatch(batches)
		if err != nil {
			return end
		}
		end = b.NextOffset()
		batches = rest
	}
}

func leavesGap(b kafkaproto.Batch, from kafkaproto.Offset) bool {
	return b.BaseOffset() > from || b.NumRecords() <= b.LastOffsetDelta()
}

// Reader returns a log's batches from an offset on, and its current end offset. The last batch may be partial.
type Reader func(from kafkaproto.Offset) (batches []byte, end kafkaproto.Offset, err error)

// cursor iterates over the batches of a log.
type cursor struct {
	read     Reader
	offset   kafkaproto.Offset
	end      kafkaproto.Offset
	buffered []byte
	current  kafkaproto.Batch // see seek
}

// next returns the next batch after verifying its checksum, or nil at the end of the log.
func (c *cursor) next() (kafkaproto.Batch, error) {
	for refilled := false; c.offset < c.end; {
		b, rest, err := kafkaproto.NextBatch(c.buffered)
		switch {
		case err == nil:
			c.buffered = rest
			if b.NextOffset() > c.offset {
				c.offset = b.NextOffset()
				return b, b.CheckCRC()
			}
		case refilled:
			return nil, fmt.Errorf("no batch at offset %d, below the log end offset %d: %w", c.offset, c.end, err)
		default:
			if c.buffered, c.end, err = c.read(c.offset); err != nil {
				return nil, err
			}
			refilled = true
		}
	}
	return nil, nil
}

// seek returns the first batch that ends after an offset, or nil. Offsets must not decrease.
func (c *cursor) seek(offset kafkaproto.Offset) (_ kafkaproto.Batch, err error) {
	if c.current == nil || c.current.NextOffset() <= offset {
		c.offset = max(c.offset, offset)
		c.current, err = c.next()
	}
	return c.current, err
}
