package leader

import (
	"cmp"
	"hash/fnv"
	"math"
	"time"

	"github.com/streambus/streambus/coordinator/shares"
	"github.com/streambus/streambus/coordinator/shares/delivery"
	"github.com/streambus/streambus/kafkaproto"
)

const (
	// lookAheadFactor times share.partition.max.record.locks is the most unfinished records whose keys a share partition keeps.
	lookAheadFactor = 10
	// minLookAhead applies even if the node's memory for keys is used up, so that every group advances.
	minLookAhead = 100
	// bytesPerKey covers a record in the look-ahead, with a margin for maps that grow. See BenchmarkLookAhead.
	bytesPerKey = 200
	// indexReadBytes is the size of one read for keys.
	indexReadBytes = 256 << 10
	// minBlockingWait is the lowest result of MaxWait.
	minBlockingWait = 5 * time.Millisecond
)

// acquireOrdered is acquire for a group that is ordered by key. It reads the keys of new records, and then acquires free ones as if they
// were retries. again is true if it has stopped reading early, so that waiting requests must try again.
//
// It acquires nothing before a planned leader change. That waits for the acknowledgements, so the next leader has no locks to wait for.
// Nor does it while writes fail: each attempt would delay the response's other partitions until clients abandon it, and so use up their
// records' deliveries.
func (sp *sharePartition) acquireOrdered(o *Options, w *Wanted) (got Got, again bool, err error) {
	if w.Records <= 0 || sp.writeFailed || !sp.part.Work.Enter() {
		return got, false, nil
	}
	sp.work++
	sp.dropDeleted()
	again, err = sp.lookAhead(o)
	if sp.closeErr != nil {
		return got, false, sp.closeErr
	}
	share := *w
	share.Records, share.Exact = min(w.Records, sp.d.FairShare(sp.now(), len(sp.members))), true
	share.MaxBytes = min(w.MaxBytes, cmp.Or(w.MaxUnpackedBytes, math.MaxInt)) // the whole response is in memory
	due := sp.acquireRetries(o, &share)
	if sp.closeErr == nil && len(due.taken) > 0 {
		return due.alone(), again, nil
	}
	return got, again, cmp.Or(sp.closeErr, due.err, err)
}

// storeLocks makes a result wait until its acquisitions are stored. mu is held.
func (sp *sharePartition) storeLocks(member string, got *Got) {
	stored := make(chan bool, 1)
	got.Stored = stored
	if write, ok := sp.d.StoreLocks(member, got.Taken); ok {
		sp.pendingAcks = append(sp.pendingAcks, pendingAck{write, func(err error) { stored <- err == nil }})
	} else {
		stored <- false
	}
}

// MaxWait limits a wait that began at a time. ok is true if records may be waiting for the member's own acknowledgement: franz-go fetches
// while its application works, and cannot acknowledge until that fetch returns. The limit grows with the lock's age, so few fetches are empty.
func (l *Leader) MaxWait(k shares.Key, member string, began time.Time) (limit time.Duration, ok bool) {
	sp := l.find(k)
	if sp == nil {
		return 0, false
	}
	sp.mu.Lock()
	defer sp.mu.Unlock()
	if sp.d == nil || sp.closeErr != nil {
		return 0, false
	}
	age, ok := sp.d.BlockingFor(began, member)
	return max(age, minBlockingWait), ok
}

// RestartLocks must precede a response with records whose Got.Stored has yielded true. The response may have waited for other writes, and a
// member counts its locks from there. If the result is false, the member must not get the records.
func (l *Leader) RestartLocks(k shares.Key, member string, taken []delivery.Taken) bool {
	sp := l.find(k)
	if sp == nil {
		return false
	}
	sp.mu.Lock()
	defer sp.mu.Unlock()
	return sp.d != nil && sp.closeErr == nil && sp.d.RestartLocks(sp.now(), member, taken)
}

// lookAhead reads keys until there are enough. more is true if it has stopped early. It is called with mu held, and releases it while reading.
func (sp *sharePartition) lookAhead(o *Options) (more bool, err error) {
	for readBytes := 0; readBytes < maxRetryReadBytes; {
		if sp.closeErr != nil {
			return false, sp.closeErr
		}
		from, capacity := sp.d.Unindexed(sp.lookAheadLimit(o))
		if capacity == 0 {
			return false, nil
		}
		sp.mu.Unlock()
		limit := scanLimit{records: min(capacity, o.MaxInFlight), from: from, upTo: math.MaxInt64}
		read := sp.read(from, limit, o, &Wanted{MaxBytes: indexReadBytes, OneBatch: true}, &sp.cursor)
		var batches []delivery.KeyedBatch
		if err = read.err; err == nil {
			batches, err = read.keys(from, capacity)
			read.Release()
		}
		sp.mu.Lock()
		if err = cmp.Or(sp.closeErr, err); err != nil {
			return false, err
		}
		sp.d.StartMoved(read.start)
		if len(batches) == 0 && from >= read.start {
			return false, nil
		}
		if _, capacity = sp.d.Unindexed(sp.lookAheadLimit(o)); capacity > 0 {
			sp.d.Index(from, capacity, batches)
		}
		sp.chargeKeys()
		readBytes += max(read.scannedBytes(), headerBytes)
	}
	return true, nil
}

// lookAheadLimit divides the node's memory for keys evenly among its ordered share partitions. A blocked one keeps its part when others
// are added, so the total is checked too. mu is held.
func (sp *sharePartition) lookAheadLimit(o *Options) int {
	limit := int64(lookAheadFactor * o.MaxInFlight)
	if budget := sp.l.KeyBytes / bytesPerKey; sp.l.KeyBytes > 0 {
		limit = min(limit, budget/max(sp.l.orderedPartitions.Load(), 1), sp.chargedKeys+budget-sp.l.keys.Load())
	}
	return int(max(limit, minLookAhead))
}

// chargeKeys updates the node's totals of ordered share partitions and of their keys. mu is held.
func (sp *sharePartition) chargeKeys() {
	ordered, keys := sp.closeErr == nil && sp.d != nil && sp.d.Ordered(), int64(0)
	switch was := sp.ordered.Load(); {
	case ordered && !was:
		sp.l.orderedPartitions.Add(1)
	case was && !ordered:
		sp.l.orderedPartitions.Add(-1)
	case !ordered:
		return
	}
	if sp.ordered.Store(ordered); ordered {
		keys = int64(sp.d.LookedAhead())
	}
	sp.l.keys.Add(keys - sp.chargedKeys)
	sp.chargedKeys = keys
}

// endWork lets a planned leader change proceed once the next leader would find no new locks. mu is held.
func (sp *sharePartition) endWork() {
	if sp.work > 0 && (sp.closeErr != nil || (!sp.reading && !sp.d.AwaitsMembers() && sp.d.Settled())) {
		sp.part.Work.Leave(sp.work)
		sp.work = 0
	}
}

// keys returns the scanned batches with the hashes of their keys, from an offset on. It stops after the batch that exceeds limit keys, and
// reads that only as far as Index will.
func (f *scanResult) keys(from kafkaproto.Offset, limit int) (out []delivery.KeyedBatch, err error) {
	buf := retryBuffers.Get().(*[]byte)
	defer putRetryBuffer(buf)
	if *buf, err = f.appendScanned((*buf)[:0]); err != nil {
		return nil, err
	}
	hash := fnv.New64a()
	for _, at := range f.batches {
		b, batch := delivery.KeyedBatch{LogBatch: at.LogBatch}, kafkaproto.Batch((*buf)[at.begin:at.end])
		if !at.Skip {
			if err := batch.CheckCRC(); err != nil {
				return nil, kafkaproto.ErrCorruptMessage.With("cannot read the keys at offset %d: %w", at.First, err)
			}
			b.Opaque = f.apart || kafkaproto.RecordsWithoutHeaders(batch, func(r kafkaproto.Record) error {
				switch {
				case r.Offset < from:
				case limit > 0:
					hash.Reset()
					_, _ = hash.Write(r.Key) // it never fails
					b.Keys = append(b.Keys, delivery.Key{Offset: r.Offset, Hash: hash.Sum64(), Null: r.Key == nil})
					limit--
				default:
					b.Last = min(b.Last, r.Offset-1)
				}
				return nil
			}) != nil
		}
		if out = append(out, b); limit == 0 {
			break
		}
	}
	return out, nil
}
