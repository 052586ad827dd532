package leader

import (
	"cmp"
	"errors"
	"math"
	"time"

	"github.com/streambus/streambus/coordinator/shares"
	"github.com/streambus/streambus/coordinator/shares/delivery"
	"github.com/streambus/streambus/internal/system/env"
	"github.com/streambus/streambus/kafkaproto"
	"github.com/streambus/streambus/log"
	"github.com/streambus/streambus/partition"
)

// Wanted is a member's ShareFetch request for one partition.
type Wanted struct {
	Member   string
	MaxBytes int
	OneBatch bool // return the first batch even if it exceeds MaxBytes
	Records  int
	Exact    bool // Records is a hard limit; otherwise the last batch is acquired in full
	Size     int  // see delivery.Wanted
	Combined bool // see delivery.Wanted
	// Waiter is fired when records may have become available. It is nil if the request does not wait.
	Waiter *partition.Waiter
	// References applies to diskless topics. Records that are due after a backoff, or need validation, are always resolved.
	References partition.ReferenceMode
	// Overbooked and MaxUnpackedBytes are as in partition.ReadRequest.
	Overbooked, MaxUnpackedBytes int
}

// from returns the request for the batches of a read that starts at an offset.
func (w *Wanted) from(offset kafkaproto.Offset, read *scanResult) *delivery.Wanted {
	return &delivery.Wanted{
		Member: w.Member, From: offset, Batches: read.logBatches(), Records: w.Records, Exact: w.Exact, Size: w.Size,
		Apart: read.apart, Combined: w.Combined,
	}
}

// Got is the result of Take: record batches, and the offset ranges in them that the member has acquired. If it acquired
// nothing, Taken is empty and Read is nil.
type Got struct {
	Read  *log.Read // must be released after Spans have been sent
	Spans []env.Span
	Bytes int // of the records, even if Spans hold references
	Taken []delivery.Taken
	// Postponed indicates that nothing was acquired because of partition.ReadResult.Postponed.
	Postponed bool
	// Stored is nil unless the group is ordered by key. The member may then get the records only after it has yielded true.
	Stored <-chan bool
}

// Take acquires available records of a partition for a member. o is the group's options. If there are none, or the
// share partition is still loading or busy with another fetch, it registers w.Waiter and returns an empty result.
func (l *Leader) Take(k shares.Key, part *partition.Partition, o *Options, w *Wanted) (got Got, err error) {
	part.NoteShareFetch()
	sp, err := l.getOrLoadLocked(k, part)
	if err != nil {
		return got, err
	}
	if o.OrderByKey {
		if sp.members == nil {
			sp.members = map[string]struct{}{}
		}
		sp.members[w.Member] = struct{}{}
	}
	switch {
	case sp.closeErr != nil:
		err := sp.closeErr
		sp.mu.Unlock()
		return got, err
	case sp.d == nil || sp.leaving:
		sp.waiters.add(w.Waiter)
		sp.mu.Unlock()
		return got, nil
	case sp.reading:
		sp.blocked.add(w.Waiter)
		sp.mu.Unlock()
		return got, nil
	}
	sp.d.SetOptions(o.Options)
	backlog, _ := sp.d.Backlog()
	expired := backlog > 0 && sp.d.Expire(sp.now()) // a changed backoff may have ended some
	sp.reading = true
	again := false
	if o.OrderByKey {
		got, again, err = sp.acquireOrdered(o, w)
	} else {
		got, err = sp.acquire(o, w)
	}
	sp.reading = false
	if len(got.Taken) > 0 && sp.d.Ordered() {
		sp.storeLocks(w.Member, &got)
	}
	sp.noteBacklog(o)
	if len(got.Taken) == 0 && err == nil {
		sp.waiters.add(w.Waiter)
	}
	sp.unlock(expired || again)
	return got, err
}

// getOrLoadLocked is like getOrLoad, but returns with sharePartition.mu held.
func (l *Leader) getOrLoadLocked(k shares.Key, part *partition.Partition) (*sharePartition, error) {
	for {
		sp, err := l.getOrLoad(k, part)
		if err != nil {
			return nil, err
		}
		if sp.mu.Lock(); !sp.replaced {
			return sp, nil
		}
		sp.mu.Unlock()
	}
}

// acquire reads the log until the member has acquired records, or no progress is possible. It is called with mu held,
// and releases it while reading.
//
// A failure to read some due records does not hold up others. It is returned once nothing else can be acquired.
func (sp *sharePartition) acquire(o *Options, w *Wanted) (got Got, err error) {
	if sp.dropDeleted(); sp.closeErr != nil {
		return got, sp.closeErr
	}
	if sp.newFirst {
		sp.newFirst = false
		if from, _, ok := sp.d.NextFrom(sp.d.End()); ok {
			if got, err = sp.acquireFrom(from, &retries{}, o, w); err != nil || len(got.Taken) > 0 {
				return got, err
			}
		}
	}
	var retryErr error
	for last := kafkaproto.NoOffset; ; {
		from, ok := sp.d.Next()
		if !ok || from == last || w.Records <= 0 {
			return got, retryErr
		}
		last = from
		var due retries
		if backlog, _ := sp.d.Backlog(); backlog > 0 && from < sp.d.End() {
			if due = sp.acquireRetries(o, w); sp.closeErr != nil {
				return got, sp.closeErr
			}
			retryErr = due.err
			sp.newFirst = !due.more && 0 < due.records && due.records < w.Records
			from, _, ok = sp.d.NextFrom(sp.d.End())
			ok = ok && due.more && from >= due.next && len(due.data) < w.MaxBytes // no batch may be sent twice
		}
		if ok {
			got, err = sp.acquireFrom(from, &due, o, w)
		}
		switch {
		case sp.closeErr != nil || len(got.Taken) > 0:
			return got, err
		case len(due.taken) > 0:
			return due.alone(), nil
		case err != nil:
			return got, cmp.Or(retryErr, err)
		}
	}
}

// acquireFrom acquires records from one sequential read, whose batches are sent from the log unchanged. If it acquires
// any, the result includes the due records. It releases mu while reading.
func (sp *sharePartition) acquireFrom(from kafkaproto.Offset, due *retries, o *Options, w *Wanted) (got Got, err error) {
	rest := *w
	rest.MaxBytes -= len(due.data)
	rest.OneBatch = w.OneBatch && len(due.data) == 0
	limit := scanLimit{records: w.Records - due.records, from: sp.d.End(), upTo: from + kafkaproto.Offset(o.MaxInFlight+w.Records)}
	sp.mu.Unlock()
	if from < sp.part.ValidatedFrom(sp.epoch()) {
		rest.References = partition.ResolveReferences
	}
	read := sp.readEnough(from, limit, o, &rest)
	sp.mu.Lock()
	switch {
	case read.err != nil:
		return got, read.err
	case sp.closeErr != nil:
		read.Release()
		return got, sp.closeErr
	}
	sp.d.StartMoved(read.start)
	taken, _ := sp.d.Take(sp.now(), w.from(from, &read), due.taken)
	if n := len(taken); n == 0 || taken[n-1].Last < from {
		read.Release()
		sp.newFirst = read.apart && len(due.taken) > 0
		return Got{Postponed: read.postponed}, nil
	}
	return due.prependTo(read.trim(taken, from)), nil
}

// Available returns the number of bytes that a group could fetch from a partition, without acquiring records. o is the
// group's options. If the share partition is not loaded, it returns a value that satisfies any minimum. waiter is as in Wanted.
func (l *Leader) Available(k shares.Key, part *partition.Partition, o *Options, waiter *partition.Waiter) int {
	sp := l.find(k)
	if sp == nil {
		return math.MaxInt32
	}
	sp.mu.Lock()
	if sp.d == nil || sp.closeErr != nil {
		sp.mu.Unlock()
		return math.MaxInt32
	}
	sp.d.SetOptions(o.Options)
	from, ok := sp.d.Next()
	if !ok && sp.d.Ordered() {
		var capacity int
		from, capacity = sp.d.Unindexed(sp.lookAheadLimit(o))
		ok = capacity > 0
	}
	sp.waiters.add(waiter)
	sp.unlock(false)
	if !ok {
		return 0
	}
	return part.Available(from, o.ReadCommitted)
}

// LockTime returns the group's acquisition lock duration.
func (l *Leader) LockTime(group string) time.Duration { return l.Options(group).LockFor }

// readEnough reads the log for a member. MaxBytes is usually far more than the requested records need, so it first
// tries about twice the bytes that the previous read needed, and repeats the read with MaxBytes if that falls short.
func (sp *sharePartition) readEnough(from kafkaproto.Offset, limit scanLimit, o *Options, w *Wanted) scanResult {
	guess := *w
	guess.MaxBytes = min(w.MaxBytes, 2*sp.lastReadBytes+headerBytes)
	f := sp.read(from, limit, o, &guess, &sp.cursor)
	if f.err == nil && f.short && guess.MaxBytes < w.MaxBytes {
		f.Release()
		f = sp.read(from, limit, o, w, &sp.cursor)
	}
	if n := recordBytes(f.batches); n > 0 {
		sp.lastReadBytes = n
	}
	return f
}

func (sp *sharePartition) read(from kafkaproto.Offset, limit scanLimit, o *Options, w *Wanted, cursor *log.Cursor) scanResult {
	res := sp.part.Read(partition.ReadRequest{
		Offset: from, MaxBytes: w.MaxBytes, MinOneBatch: w.OneBatch, ReadCommitted: o.ReadCommitted, CurrentLeaderEpoch: sp.epoch(),
		LastFetchedEpoch: kafkaproto.NoLeaderEpoch, ReplicaID: -1, Cursor: cursor, Polling: true, SkipLost: true, References: w.References,
		Overbooked: w.Overbooked, MaxUnpackedBytes: w.MaxUnpackedBytes,
	})
	if errors.Is(res.Err, kafkaproto.ErrOffsetOutOfRange) { // the log start offset has advanced, or the log was truncated
		start, err := sp.logStart()
		return scanResult{start: start, err: err}
	}
	partition.Finish(partition.ResponseLimits{MaxBytes: w.MaxBytes, MinOneBatch: w.OneBatch, MaxHeld: cmp.Or(w.MaxUnpackedBytes, math.MaxInt)}, &res)
	if res.Err != nil {
		return scanResult{err: res.Err}
	}
	f := scanResult{Read: res.Read, start: res.LogStart, aborted: res.Aborted, short: res.Read.Next < res.HighWatermark, postponed: res.Postponed}
	f.err = f.scan(limit)
	if f.err == nil {
		f.err = sp.validator.validate(&f, sp.part.ValidatedFrom(sp.epoch()))
	}
	if f.err != nil {
		f.Release()
	}
	if len(f.batches) > 0 && f.batches[0].Cause == delivery.Malformed && sp.l.Logger != nil {
		sp.l.Logger.Warn("rejecting a malformed batch for a share group", "group", sp.key.Group, "topic", sp.part.TopicName(),
			"partition", sp.key.Partition, "first", int64(f.batches[0].First), "last", int64(f.batches[0].Last))
	}
	return f
}

func (sp *sharePartition) logStart() (kafkaproto.Offset, error) {
	start, err := sp.part.ListOffset(partition.ListRequest{Timestamp: partition.EarliestTimestamp, CurrentLeaderEpoch: sp.epoch()})
	return start.Offset, err
}
