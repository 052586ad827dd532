package leader

import (
	"encoding/binary"
	"slices"

	"github.com/streambus/streambus/internal/env"
	"github.com/streambus/streambus/kafkaproto"
	"github.com/streambus/streambus/log"
	"github.com/streambus/streambus/shares/delivery"
)

// found is what a read has found: its batches, of which only the headers were looked at.
type found struct {
	*log.Read
	start   kafkaproto.Offset // of the log
	aborted []log.AbortedTxn
	batches []batchAt
	short   bool // they are not enough, and the log has more
	err     error
}

type batchAt struct {
	delivery.LogBatch
	begin, end int // in the bytes of the read
}

// Release releases the read, if there is one.
func (f *found) Release() {
	if f.Read != nil {
		f.Read.Release()
	}
}

// headerBytes are read at once. Small batches lie close together.
const headerBytes = 4 << 10

// enough says where a scan ends: when it has seen so many records that are free for sure, those from an offset on, or else at upTo.
type enough struct {
	records    int
	from, upTo kafkaproto.Offset
}

// with counts a batch, and tells whether it is the last one that is needed.
func (e *enough) with(b delivery.LogBatch) bool {
	if !b.Skip && b.Last >= e.from {
		e.records -= int(b.Last-max(b.First, e.from)) + 1
	}
	return e.records <= 0 || b.Last >= e.upTo
}

// scan finds batches until they are enough. A batch from tiered storage may continue in the next span.
func (f *found) scan(enough enough) error {
	var buf [headerBytes]byte
	var window []byte // the bytes from pos on, as far as they were read
	spans, base := f.Spans, 0
	for pos := 0; pos < f.Bytes; {
		if len(window) < kafkaproto.BatchHeaderLen {
			for pos >= base+spans[0].Len {
				base += spans[0].Len
				spans = spans[1:]
			}
			var err error
			if window, err = readHeaders(buf[:], spans, pos-base); err != nil {
				return err
			}
		}
		b := kafkaproto.Batch(window[:kafkaproto.BatchHeaderLen])
		size := int(binary.BigEndian.Uint32(b[8:])) + 12
		if size < kafkaproto.BatchHeaderLen || size > f.Bytes-pos {
			return kafkaproto.ErrCorruptMessage.With("invalid batch size of %d bytes", size)
		}
		batch := delivery.LogBatch{First: b.BaseOffset(), Last: b.LastOffset(), Skip: b.IsControl() || log.IsAborted(b, f.aborted)}
		f.batches = append(f.batches, batchAt{LogBatch: batch, begin: pos, end: pos + size})
		if enough.with(batch) {
			f.short = false
			return nil
		}
		pos += size
		window = window[min(size, len(window)):]
	}
	return nil
}

// readHeaders reads at least one batch header into buf, from a position in the first span on.
func readHeaders(buf []byte, spans []env.Span, pos int) ([]byte, error) {
	have := 0
	for _, span := range spans {
		want := min(len(buf)-have, span.Len-pos)
		if n, err := span.File.ReadAt(buf[have:have+want], span.Pos+int64(pos)); n < want {
			return nil, kafkaproto.ErrKafkaStorageError.With("cannot read %s: %w", span.File.Name(), err)
		}
		if have += want; have >= kafkaproto.BatchHeaderLen {
			return buf[:have], nil
		}
		pos = 0
	}
	return nil, kafkaproto.ErrCorruptMessage.With("truncated batch")
}

func (f *found) of() []delivery.LogBatch {
	out := make([]delivery.LogBatch, len(f.batches))
	for i := range f.batches {
		out[i] = f.batches[i].LogBatch
	}
	return out
}

// cut leaves the batches from the first to the last that a member has records of.
func (f *found) cut(taken []delivery.Taken) Got {
	first := slices.IndexFunc(f.batches, func(b batchAt) bool { return b.Last >= taken[0].First })
	last := first
	for last+1 < len(f.batches) && f.batches[last+1].First <= taken[len(taken)-1].Last {
		last++
	}
	begin, end := f.batches[first].begin, f.batches[last].end
	got := Got{Read: f.Read, Bytes: end - begin, Taken: taken}
	at := 0
	for _, s := range f.Spans {
		from, to := max(begin, at), min(end, at+s.Len)
		if from < to {
			got.Spans = append(got.Spans, env.Span{File: s.File, Pos: s.Pos + int64(from-at), Len: to - from})
		}
		at += s.Len
	}
	return got
}
