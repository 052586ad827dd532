package log

import (
	"errors"
	"iter"
	"slices"

	"github.com/streambus/streambus/internal/disk/pagecache"
	"github.com/streambus/streambus/kafkaproto"
)

// batchReadBytes is the size of the reads of Log.Batches.
const batchReadBytes = 1 << 20

var errBatchOffsets = errors.New("the batch's offsets contradict the index")

// Batches iterates over the batches whose last offset is in [from, upTo). Use it to derive state from stored batches,
// because it yields only batches with a valid checksum. Each batch is valid until the next one. No lock or file is held
// while the loop body runs.
//
// Offsets that retention deletes before they are reached are skipped. Any other failure ends the iteration with one
// error, as from Log.Read. Corruption is reported to the engine.
func (l *Log) Batches(from, upTo kafkaproto.Offset) iter.Seq2[kafkaproto.Batch, error] {
	return func(yield func(kafkaproto.Batch, error) bool) {
		var data []byte
		var cursor Cursor
		for next := from; next < upTo; {
			read, err := l.Read(ReadRequest{From: next, UpTo: upTo, MaxBytes: batchReadBytes, MinOneBatch: true, Cursor: &cursor})
			if errors.Is(err, kafkaproto.ErrOffsetOutOfRange) {
				if start := l.Ends().Start; start > next {
					next = start
					continue
				}
			}
			if hole, ok := errors.AsType[*CorruptionError](err); ok && hole.First >= upTo {
				return // the offsets before the hole have no records
			}
			if err != nil {
				yield(nil, err)
				return
			}
			data, err = read.CopyVerified(slices.Grow(data[:0], read.Bytes)[:read.Bytes])
			next = read.Next
			read.Release()
			for b := range kafkaproto.Batches(data) {
				if !yield(b, nil) {
					return
				}
			}
			if err != nil {
				yield(nil, err)
			}
			if err != nil || len(data) == 0 {
				return
			}
		}
	}
}

// CopySize returns the length of a buffer for CopyVerified that holds the batches within limit bytes, and at least one. It includes the
// next header, because only that reveals a base offset that is too high.
func (r *Read) CopySize(limit int) int {
	if r.Bytes <= limit {
		return r.Bytes
	}
	first := make(kafkaproto.Batch, kafkaproto.BatchHeaderLen)
	if _, err := r.ReadAt(first, 0); err != nil {
		return r.Bytes // CopyVerified reports it
	}
	return min(max(limit, int(batchSize(first)), 0)+kafkaproto.BatchHeaderLen, r.Bytes)
}

// CopyVerified fills buf, whose length is Bytes or a CopySize, and returns the whole batches in it. With an error, it returns those before
// the first corrupt one.
func (r *Read) CopyVerified(buf []byte) ([]byte, error) {
	pagecache.Load(r.Spans...)
	if _, err := r.ReadAt(buf, 0); err != nil {
		return buf[:0], err
	}
	size, cause := verifyBatches(buf, r.base, r.Next)
	if cause == nil || (errors.Is(cause, errBatchTruncated) && size > 0 && len(buf) < r.Bytes) {
		return buf[:size], nil
	}
	return buf[:size], r.corruptAt(size, cause)
}

// verifyBatches is spanVerifier.verify for batches in memory.
func verifyBatches(data []byte, from, upTo offset) (size int, cause error) {
	v := spanVerifier{data: data}
	end, cause := v.verify(0, int64(len(data)), from, upTo)
	return int(end), cause
}
