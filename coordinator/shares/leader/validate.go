package leader

import (
	"github.com/streambus/streambus/coordinator/shares/delivery"
	"github.com/streambus/streambus/kafkaproto"
)

// Any log may hold a batch that was stored under sampled validation, here or in another cluster, and cannot be read. A client that receives it
// drops the good records around it, acknowledges them as gaps, or takes records with wrong offsets for them. So the leader rejects a malformed
// batch itself. One that a client may be able to read is delivered in a response of its own.
//
// Finding it takes decompression, so the batches that this leader has validated on append are not checked again.

// validator remembers the latest range of readable batches, so that repeated reads do not decompress them again.
type validator struct{ first, next kafkaproto.Offset }

// validate checks the batches that begin below an offset, and ends the read before an unreadable one, or after it if it is the first.
func (v *validator) validate(f *scanResult, below kafkaproto.Offset) (err error) {
	var batch kafkaproto.Batch
	for i, at := range f.batches {
		if at.First >= below {
			break
		}
		if v.first <= at.First && at.Last < v.next {
			continue
		}
		unreadable := at.reference // the limit has risen during the read; the next read resolves references
		if at.compressed {
			batch, err = f.appendRange(batch[:0], at.begin, at.end)
			if err != nil {
				return kafkaproto.ErrKafkaStorageError.With("cannot read a batch to validate it: %w", err)
			}
			unreadable = batch.Unreadable()
		}
		if unreadable {
			f.batches = f.batches[:max(i, 1)]
			f.short = false
			switch {
			case i > 0 || at.Skip:
			case at.compressed && batch.Malformed():
				f.batches[0].Skip = true
				f.batches[0].Cause = delivery.Malformed
			default:
				f.apart = true
			}
			return nil
		}
		if i == 0 && at.First != v.next {
			v.first = at.First
		}
		v.next = at.Last + 1
	}
	return nil
}
