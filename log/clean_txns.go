package log

import (
	"slices"

	"github.com/streambus/streambus/kafkaproto"
)

// abortedWindow is the number of offsets whose aborted transactions are loaded together. They take 2 MiB at most.
const abortedWindow = 64 << 10

// abortedLoader supplies a map or a pass with the aborted transactions just ahead of the batches, because a log may have millions.
//
// All transactions that begin below bound are decided, so a later window finds the same ones as an earlier lookup would have, unless the
// log has lost their records since (dirtyPart.unlessOutdated). A pass that installs a part of its output drops only those behind it.
type abortedLoader struct {
	l     *Log
	bound offset // first uncleanable offset
	end   offset // the transactions that begin below it are loaded, or have no batch to come
}

// loadFor must be called before the owner of expect receives the batch.
func (a *abortedLoader) loadFor(b kafkaproto.Batch, expect func([]AbortedTxn)) error {
	if !b.IsTransactional() && !b.IsControl() || b.LastOffset() < a.end || b.BaseOffset() >= a.bound {
		return nil
	}
	end := b.NextOffset() + min(abortedWindow, max(a.bound-b.NextOffset(), 0))
	found, err := a.l.Aborted(b.BaseOffset(), end)
	if err != nil && a.l.e.lookup(a.l.id) != a.l {
		return errStop // the log was deleted
	}
	if err != nil {
		return err
	}
	expect(slices.DeleteFunc(found, func(txn AbortedTxn) bool { return txn.First < a.end }))
	a.end = end
	return nil
}
