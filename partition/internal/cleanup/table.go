package cleanup

import (
	"sync/atomic"

	"github.com/streambus/streambus/kafkaproto"
	"github.com/streambus/streambus/log"
)

// TableHold makes a replica of an Iceberg topic retain the records that are not yet in the table
// (iceberg.retention.bytes). The table's committer sets it in every commit round. Until the first one, as after a
// restart, the replica retains its whole log.
type TableHold struct {
	from atomic.Pointer[heldOffset]
}

type heldOffset struct {
	offset    kafkaproto.Offset
	epoch     kafkaproto.LeaderEpoch
	committed bool // stored by Set, not by Begin
}

// Set records the first offset that the table lacks, and the leader epoch in which the table reached it.
func (h *TableHold) Set(from kafkaproto.Offset, epoch kafkaproto.LeaderEpoch) {
	h.from.Store(&heldOffset{from, epoch, true})
}

// Unset discards the offset of Set, which does not apply to a new table.
func (h *TableHold) Unset() {
	if held := h.from.Load(); held != nil && held.committed {
		h.from.CompareAndSwap(held, nil)
	}
}

// Begin returns the offset of Set. If there is none, it returns the logStart of its first call, which precedes any
// cleanup.
func (h *TableHold) Begin(logStart kafkaproto.Offset) kafkaproto.Offset {
	if held := h.from.Load(); held != nil {
		return held.offset
	}
	h.from.CompareAndSwap(nil, &heldOffset{offset: logStart, epoch: kafkaproto.NoLeaderEpoch})
	return logStart
}

// FirstHeld returns the first offset that a log must retain. After a truncation, that may be below the offset of Set:
// the table also lacks the records that follow the end of its last epoch in this log.
func (h *TableHold) FirstHeld(l *log.Log) kafkaproto.Offset {
	held := h.from.Load()
	if held == nil {
		return h.Begin(l.Ends().Start)
	}
	if _, end := l.EndOfEpoch(held.epoch); end != kafkaproto.NoOffset {
		return min(held.offset, end)
	}
	return held.offset
}
