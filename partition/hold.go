package partition

import (
	"sync/atomic"

	"github.com/streambus/streambus/kafkaproto"
)

// TableHold makes a replica of an Iceberg topic keep the records that the table lacks (iceberg.retention.bytes). The table's committer sets
// it in every round. Until then, as after a restart, the replica keeps its whole log.
type TableHold struct {
	from atomic.Pointer[heldOffset]
}

type heldOffset struct {
	offset    kafkaproto.Offset
	committed bool // it is from Set
}

// Set sets the first offset that the table lacks.
func (h *TableHold) Set(from kafkaproto.Offset) { h.from.Store(&heldOffset{from, true}) }

// Unset discards the offset of Set, which means nothing to a new table.
func (h *TableHold) Unset() {
	if held := h.from.Load(); held != nil && held.committed {
		h.from.CompareAndSwap(held, nil)
	}
}

// From returns the offset of Set. Without one it returns the log start offset of its first call, which precedes any cleanup.
func (h *TableHold) From(logStart kafkaproto.Offset) kafkaproto.Offset {
	if held := h.from.Load(); held != nil {
		return held.offset
	}
	h.from.CompareAndSwap(nil, &heldOffset{offset: logStart})
	return logStart
}

// cleanupHold implements log.CleanupHold.
type cleanupHold struct{ m *Manager }

func (h cleanupHold) HeldFrom(id kafkaproto.TopicPartition) kafkaproto.Offset {
	p, err := h.m.Partition(id)
	if err != nil {
		return 0
	}
	return p.Hold.From(p.log().Ends().Start)
}

// HeldFrom implements carrier.HeldSource.
func (t *tiering) HeldFrom() (from kafkaproto.Offset, maxBytes int64) {
	topic := t.p.topic.Load()
	if !topic.iceberg {
		return 0, 0
	}
	return t.p.Hold.From(t.Log().Ends().Start), topic.log.HoldBytes
}
