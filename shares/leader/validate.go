package leader

import (
	"slices"

	"github.com/streambus/streambus/kafkaproto"
	"github.com/streambus/streambus/log"
)

// Any log may hold a batch that was stored under sampled validation, here or in another cluster, and cannot be read. A client stops decoding
// there, and acknowledges the later records of the response as gaps, or uses up their deliveries. Such a batch must therefore end its response.
//
// Finding it takes decompression, which an ordinary first delivery avoids. Its batches are marked as unvalidated instead, so that package
// delivery releases the records that a member reports as gaps. A batch is validated before it is delivered again, and the delivery limit is
// at least 2.

// validator remembers the latest range of readable batches, so that repeated reads do not decompress them again.
type validator struct{ first, next kafkaproto.Offset }

// validate checks the batches that begin below an offset, and drops those after the first unreadable one. It marks the others.
func (v *validator) validate(f *scanResult, below kafkaproto.Offset) (err error) {
	// Compaction leaves real gaps, and no member reports the gaps of an aborted batch.
	all := len(f.batches) > 1 && slices.ContainsFunc(f.batches, func(b batchAt) bool { return b.compacted || b.Skip && b.compressed })
	var batch kafkaproto.Batch
	contiguous := false // the range includes the previous batch
	for i := range f.batches {
		at := &f.batches[i]
		switch {
		case v.first <= at.First && at.Last < v.next:
			contiguous = true
			continue
		case at.reference || at.compressed && at.First >= below && !all:
			at.Unvalidated = i < len(f.batches)-1
			contiguous = false
			continue
		case at.compressed:
			batch, err = (&log.Read{Spans: f.spansOf(at.begin, at.end), Bytes: at.end - at.begin}).Append(batch[:0])
			if err != nil {
				return kafkaproto.ErrKafkaStorageError.With("cannot read a batch to validate it: %w", err)
			}
			if batch.Unreadable() {
				f.batches = f.batches[:i+1]
				f.unreadable = true
				f.short = false
				return nil
			}
		case !contiguous:
			continue
		}
		if !contiguous && at.First != v.next {
			v.first = at.First
		}
		v.next = at.Last + 1
		contiguous = true
	}
	return nil
}
