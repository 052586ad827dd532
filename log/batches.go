package log

import (
	"errors"
	"iter"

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
			data, err = read.CopyVerified(data[:0], next)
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

// CopyVerified copies the batches of a read that started at from into the empty slice buf. With an error, it returns
// the batches before the first corrupt one.
func (r *Read) CopyVerified(buf []byte, from kafkaproto.Offset) ([]byte, error) {
	data, err := r.Append(buf)
	if err != nil {
		return buf, err
	}
	size, cause := verifyBatches(data, from, r.Next)
	if cause != nil {
		return data[:size], r.corruptAt(size, cause)
	}
	return data, nil
}

// verifyBatches returns the size of the valid batches at the start of data, and why the next one is invalid. A batch's
// checksum does not cover its base offset, so the batches must also be in order and end in [from, upTo).
func verifyBatches(data []byte, from, upTo offset) (size int, cause error) {
	for size < len(data) {
		b, _, err := kafkaproto.NextBatch(data[size:])
		if err == nil {
			err = b.CheckCRC()
		}
		if err != nil {
			return size, err
		}
		if b.BaseOffset() < 0 || size > 0 && b.BaseOffset() < from || b.LastOffset() < from || b.LastOffset() >= upTo {
			return size, errBatchOffsets
		}
		size += len(b)
		from = b.NextOffset()
	}
	return size, nil
}
