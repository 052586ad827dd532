package log

import (
	"errors"
	"iter"
	"slices"

	"github.com/streambus/streambus/kafkaproto"
)

// batchReadBytes is the size of the reads of Log.Batches.
const batchReadBytes = 1 << 20

// Batches iterates over the batches whose last offset is in [from, upTo). Use it to derive state from stored batches,
// because it yields only verified batches. Each batch is valid until the next one. No lock or file is held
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
			data, err = read.Copy(slices.Grow(data[:0], read.Bytes)[:read.Bytes])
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
