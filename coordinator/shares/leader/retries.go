package leader

import (
	"slices"
	"sync"

	"github.com/streambus/streambus/coordinator/shares/delivery"
	"github.com/streambus/streambus/internal/system/env"
	"github.com/streambus/streambus/kafkaproto"
	"github.com/streambus/streambus/log"
)

// After a backoff, due records are scattered far behind the new ones. A sequential read would reach one of them for
// each request, and send a whole batch for it. A request therefore first reads the batches of several due records, copies
// just those records, and then continues with new ones.

// The limits on one request's reads for retries from a partition. They leave most of a request's time to new records
// when very many are due at once, as after a failover.
const (
	maxRetryReads     = 256
	maxRetryReadBytes = 4 << 20
)

// minFilteredBytes is the size below which a compressed batch is sent whole, because filtering would cost more than it saves.
const minFilteredBytes = 1 << 10

// retryBuffers holds *[]byte for the batches of one read.
var retryBuffers = sync.Pool{New: func() any { return new([]byte) }}

func putRetryBuffer(buf *[]byte) {
	if cap(*buf) <= maxRetryReadBytes {
		retryBuffers.Put(buf)
	}
}

// retries are the due records that a request has acquired.
type retries struct {
	taken   []delivery.Taken
	records int
	data    []byte            // their batches, in offset order
	next    kafkaproto.Offset // the offset after the last batch that was read
	more    bool              // the request may acquire further records
	err     error             // why some due records could not be read
}

// acquireRetries acquires due records of the backlog. It is called with mu held, and releases it while reading. Records
// that cannot be read now, such as those that tiered storage is still downloading, end it early.
func (sp *sharePartition) acquireRetries(o *Options, w *Wanted) (r retries) {
	r.more = true
	buf := retryBuffers.Get().(*[]byte)
	defer putRetryBuffer(buf)
	for reads, readBytes := 0, 0; r.more && reads < maxRetryReads && readBytes < maxRetryReadBytes; reads++ {
		first, last, ok := sp.d.NextFrom(min(r.next, sp.d.End()))
		if !ok || first >= sp.d.End() {
			break
		}
		limit := scanLimit{records: w.Records - r.records, from: first, upTo: last}
		maxBytes := 1
		if last > first {
			maxBytes = min(w.MaxBytes-len(r.data), maxRetryReadBytes-readBytes, int(last-first+1)*headerBytes)
		}
		sp.mu.Unlock()
		read := sp.read(first, limit, o, &Wanted{MaxBytes: max(maxBytes, 1), OneBatch: true}, nil)
		fits := len(r.data)+read.scannedBytes() <= w.MaxBytes || w.OneBatch && len(r.data) == 0
		if read.err == nil {
			if fits {
				*buf, read.err = read.appendScanned((*buf)[:0])
			}
			read.Release()
		}
		sp.mu.Lock()
		if r.err = read.err; r.err != nil || sp.closeErr != nil {
			break
		}
		sp.d.StartMoved(read.start)
		if first < read.start {
			continue
		}
		if !fits || len(read.batches) == 0 {
			break
		}
		before := len(r.taken)
		r.taken, r.more = sp.d.Take(sp.now(), w.from(first, &read), r.taken)
		r.next = read.batches[len(read.batches)-1].Last + 1
		readBytes += len(*buf)
		sp.mu.Unlock()
		r.appendAcquired(*buf, read.batches, r.taken[max(before-1, 0):])
		sp.mu.Lock()
		if sp.closeErr != nil {
			break
		}
	}
	return r
}

// scannedBytes returns the size of the batches that were scanned.
func (f *scanResult) scannedBytes() int {
	if len(f.batches) == 0 {
		return 0
	}
	return f.batches[len(f.batches)-1].end
}

// appendScanned appends the batches that were scanned to dst.
func (f *scanResult) appendScanned(dst []byte) ([]byte, error) {
	if len(f.batches) == 0 {
		return dst, nil
	}
	all, err := f.appendRange(dst, 0, f.scannedBytes())
	if err != nil {
		return dst, kafkaproto.ErrKafkaStorageError.With("cannot read records for a redelivery: %w", err)
	}
	return all, nil
}

// appendAcquired copies the acquired records of a read, whose bytes are data.
func (r *retries) appendAcquired(data []byte, batches []batchAt, taken []delivery.Taken) {
	for _, b := range batches {
		for len(taken) > 0 && taken[0].Last < b.First {
			taken = taken[1:]
		}
		n, records := 0, 0
		for ; n < len(taken) && taken[n].First <= b.Last; n++ {
			records += int(min(taken[n].Last, b.Last)-max(taken[n].First, b.First)) + 1
		}
		if records > 0 {
			r.records += records
			r.data = appendFiltered(r.data, data[b.begin:b.end], taken[:n], records)
		}
	}
}

// appendFiltered appends a copy of a batch without the records outside taken, as compaction would leave it. It appends
// the whole batch if that saves little, if compaction has removed all of those records, or if it is corrupt: a new checksum
// would hide the corruption from the member.
func appendFiltered(dst []byte, b kafkaproto.Batch, taken []delivery.Taken, records int) []byte {
	total := int(b.NumRecords())
	if (len(b) < minFilteredBytes && b.Codec() != kafkaproto.CodecNone) || records > total/2 || b.CheckCRC() != nil {
		return append(dst, b...)
	}
	if filtered, err := b.AppendFiltered(dst, acquiredIn(b, taken), kafkaproto.NoTimestamp); err == nil && len(filtered)-len(dst) <= len(b) {
		return filtered
	}
	return append(dst, b...)
}

// acquiredIn reports for each record of a batch whether it is in taken.
func acquiredIn(b kafkaproto.Batch, taken []delivery.Taken) (keep []bool) {
	add := func(at kafkaproto.Offset) {
		for len(taken) > 0 && taken[0].Last < at {
			taken = taken[1:]
		}
		keep = append(keep, len(taken) > 0 && taken[0].First <= at)
	}
	if b.NumRecords() != b.LastOffsetDelta()+1 { // compacted
		_ = kafkaproto.RecordTimestamps(b, func(r kafkaproto.Record) error { // filtering then fails too
			add(r.Offset)
			return nil
		})
		return keep
	}
	for at := b.BaseOffset(); len(taken) > 0 && at <= b.LastOffset(); at++ {
		add(at)
	}
	return keep
}

// prependTo adds the retries' batches to a result, whose Taken must already include them.
func (r *retries) prependTo(got Got) Got {
	if len(r.data) > 0 {
		got.Spans = slices.Insert(got.Spans, 0, env.InMemory(r.data, 0, len(r.data)))
		got.Bytes += len(r.data)
	}
	return got
}

// alone returns the result of a request that has acquired only retries.
func (r *retries) alone() Got { return r.prependTo(Got{Read: &log.Read{}, Taken: r.taken}) }
