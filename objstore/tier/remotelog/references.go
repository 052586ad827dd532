package remotelog

import (
	"context"

	"github.com/streambus/streambus/kafkaproto"
	"github.com/streambus/streambus/log"
	"github.com/streambus/streambus/objstore/tier"
)

// Resolver reads the records of a log that holds references (log.LogConfig.References). Package diskless implements it.
type Resolver interface {
	// ReadSegment returns the batches of the offsets [from, to). It may block on the store.
	ReadSegment(ctx context.Context, l *log.Log, from, to kafkaproto.Offset) (*log.Read, error)
	// SameBatch reports whether a batch of the log resolves to the batch with the given header.
	SameBatch(b, header kafkaproto.Batch) bool
}

// Segmenter divides such a log into segments by the size of its records. One goroutine at a time calls it.
// Implementations must be comparable.
type Segmenter interface {
	// Due returns the end of the range that should be uploaded now, or from. stable is the last stable offset.
	Due(l *log.Log, from, stable kafkaproto.Offset) (kafkaproto.Offset, error)
	// Backlog describes the records from an offset on.
	Backlog(from kafkaproto.Offset) (closedSegments int, closedBytes, openBytes int64)
	// Expired returns the end of the leading closed segments whose timestamps are all before a time.
	Expired(before kafkaproto.Timestamp) kafkaproto.Offset
}

// untieredBytes returns the size of the records from an offset on.
func (l *Lead) untieredBytes(from kafkaproto.Offset) int64 {
	if g := l.settings.Load().Segmenter; g != nil {
		_, closed, open := g.Backlog(max(from, l.src.Log().Ends().Local))
		return closed + open
	}
	return log.Carry(l.src.Log()).SizeFrom(from)
}

// closedSegments returns the number and size of the closed segments that end above an offset.
func (l *Lead) closedSegments(from kafkaproto.Offset) (segments int, bytes int64, err error) {
	if g := l.settings.Load().Segmenter; g != nil {
		segments, bytes, _ = g.Backlog(max(from, l.src.Log().Ends().Local))
		return segments, bytes, nil
	}
	return l.segments.complete(l.src.Log(), from)
}

// expireUntiered applies retention.ms to segments that cannot be uploaded, once all earlier records have expired.
// Otherwise one lost WAL object would keep its partition, and all later WAL objects, forever.
func (l *Lead) expireUntiered(m *tier.Machine, r tier.Retention) {
	g := l.settings.Load().Segmenter
	if g == nil || l.retrying.Load() == 0 || r.Time < 0 || r.HoldBytes > 0 {
		return
	}
	ends := l.src.Log().Ends()
	to := g.Expired(l.c.wallTime() - kafkaproto.Timestamp(max(r.Time, r.MinAge).Milliseconds()))
	if view := l.view.Load(); view != nil && view.Next() <= ends.Start && ends.Start == ends.Local && to > ends.Start {
		l.execute(m, []tier.Action{tier.MoveStart{To: to}})
	}
}

// copiersOf returns the workers that upload and verify a log's objects. Those of logs with references wait for memory and
// downloads, and must not delay the uploads that free the disk.
func (c *Carrier) copiersOf(lg *log.Log) *pool {
	if log.Carry(lg).HasReferences() {
		return &c.resolvingCopiers
	}
	return &c.copiers
}
