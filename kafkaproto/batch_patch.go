package kafkaproto

import "slices"

// Patched returns an uncompressed copy of b, in which patch has overwritten bytes of the records' keys and values. All else stays: offsets,
// also with gaps, timestamps and the producer. Errors wrap ErrInvalidRecord.
func (b Batch) Patched(patch func(Record)) (Batch, error) {
	out := slices.Clone(b)
	if b.Codec() != CodecNone {
		var err error
		if out, err = Decompress(b.Codec(), out[:BatchHeaderLen], b.RecordBytes(), MaxDecompressed); err != nil {
			return nil, ErrInvalidRecord.With("%w: %w", errUnpack, err)
		}
		out.setUncompressed()
	}
	err := RecordsWithoutHeaders(out, func(r Record) error {
		patch(r)
		return nil
	})
	out.finishFiltered(b.BaseTimestamp(), b.MaxTimestamp(), b.NumRecords())
	return out, err
}
