package log

import (
	"math"

	"github.com/streambus/streambus/kafkaproto"
)

// CleanupHold makes retention and compaction wait for a reader, within LogConfig.HoldBytes. It is ignored while the disk is low on space,
// because producers would be rejected next. Implementations must be comparable.
type CleanupHold interface {
	// HeldFrom returns the first offset that the reader still needs. The log's lock is not held.
	HeldFrom(kafkaproto.TopicPartition) kafkaproto.Offset
}

const notHeld offset = math.MaxInt64

func (c *LogConfig) heldFrom(l *Log) offset {
	if c.Hold == nil {
		return notHeld
	}
	from := c.Hold.HeldFrom(l.id) // even if it is ignored, so that the reader learns where the log began
	if l.e.disk.low.Load() {
		return notHeld
	}
	return from
}

// compactionHold returns the first offset that compaction must preserve for the reader.
func (c *LogConfig) compactionHold(l *Log) offset {
	from := c.heldFrom(l)
	if from != notHeld && Carry(l).SizeFrom(from) > c.HoldBytes {
		return notHeld
	}
	return from
}
