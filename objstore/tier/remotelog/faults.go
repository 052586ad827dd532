package remotelog

// A failed request for an object means one of three things:
//
//   - An outage, if the error is retriable. The object may be intact.
//   - The node has lost access to the store, if the log's manifest is rejected too. Nothing is deleted, uploaded again or reported as lost.
//   - Otherwise the object is lost. It makes no difference whether it is missing, corrupt, archived or denied. S3 even returns 403 for a
//     missing object if the role may not list the bucket.

import (
	"context"
	"errors"
	"io"
	"sync"
	"time"

	"github.com/streambus/streambus/internal/system/env"
	"github.com/streambus/streambus/kafkaproto"
	"github.com/streambus/streambus/objstore"
	"github.com/streambus/streambus/objstore/tier"
)

const (
	// rejectionBackoff limits the uploads to a store that accepts them but does not serve them.
	rejectionBackoff = time.Hour
	// maxFaultyLogs is the size of knownFaults.
	maxFaultyLogs = 100_000
)

func isOutage(err error) bool {
	e, ok := errors.AsType[*objstore.Error](err)
	return ok && e.Retriable()
}

// isRejection reports whether a read has failed for a lasting reason other than the object's absence or content.
func isRejection(err error) bool {
	e, ok := errors.AsType[*objstore.Error](err)
	if !ok || e.Retriable() || e.Call != "get" || env.IsNoDescriptor(err) {
		return false
	}
	return !errors.Is(err, objstore.ErrConflict) && !isMissingOrCorrupt(err)
}

func isMissingOrCorrupt(err error) bool {
	return errors.Is(err, objstore.ErrNotFound) || errors.Is(err, objstore.ErrRange) || errors.Is(err, tier.ErrCorrupt)
}

// rejects reports whether err is a rejection of one of a log's objects, and not of all. It may block on the store.
func (c *Carrier) rejects(ctx context.Context, id kafkaproto.TopicPartition, err error) bool {
	if !isRejection(err) {
		return false
	}
	_, err = c.o.Store.Get(ctx, c.path(id, tier.ManifestName), 0, 1, io.Discard)
	return err == nil
}

// isLost reports whether the error of a read shows that an object is no copy of its records. It may block on the store.
func (c *Carrier) isLost(ctx context.Context, id kafkaproto.TopicPartition, err error) bool {
	return isMissingOrCorrupt(err) || c.rejects(ctx, id, err)
}

// knownFaults remembers the local records that the store is known to lack, so that an outage does not release them.
type knownFaults struct {
	mu   sync.Mutex
	logs lruCache[logFaults]
}

type logFaults struct {
	offsets    offsetRange // covers all faults; empty if there are none
	rejectedAt time.Time   // when the store last rejected a read of a replacement
}

func (k *knownFaults) update(id kafkaproto.TopicPartition, change func(*logFaults)) {
	k.mu.Lock()
	defer k.mu.Unlock()
	old, _ := k.logs.get(tier.LogPrefix(id))
	f := old
	change(&f)
	if f != old {
		k.logs.put(tier.LogPrefix(id), f, 1)
	}
}

func (k *knownFaults) add(id kafkaproto.TopicPartition, first, next kafkaproto.Offset) {
	k.update(id, func(f *logFaults) {
		if f.offsets.first < f.offsets.next {
			first, next = min(first, f.offsets.first), max(next, f.offsets.next)
		}
		f.offsets = offsetRange{first, next}
	})
}

// clear records that all local records below an offset have passed a check.
func (k *knownFaults) clear(id kafkaproto.TopicPartition, to kafkaproto.Offset) {
	k.update(id, func(f *logFaults) { f.offsets.first = min(max(f.offsets.first, to), f.offsets.next) })
}

// releasable returns the end of the leading offsets of [from, to) that have no known fault.
func (k *knownFaults) releasable(id kafkaproto.TopicPartition, from, to kafkaproto.Offset) kafkaproto.Offset {
	f, _ := k.logs.get(tier.LogPrefix(id))
	if first := max(from, f.offsets.first); first < f.offsets.next {
		return min(first, to)
	}
	return to
}

func (k *knownFaults) rejectedAt(id kafkaproto.TopicPartition) time.Time {
	f, _ := k.logs.get(tier.LogPrefix(id))
	return f.rejectedAt
}

func (k *knownFaults) setRejectedAt(id kafkaproto.TopicPartition, at time.Time) {
	k.update(id, func(f *logFaults) { f.rejectedAt = at })
}
