package kafkaproto

// Rebuild appends to dst a batch with the records of b, packed with codec. Their offset deltas count up from 0, whatever they were.
// Producer, sequence, timestamps and the transactional bit stay; a delete horizon is removed, because the base timestamp becomes that
// of the first record. All records are in memory meanwhile, up to the largest of 16 MiB, 16 times the size of b, and maxBytes, but
// never more than MaxDecompressed.
func Rebuild(dst []byte, b Batch, codec Codec, maxBytes int) ([]byte, error) {
	to := Builder{
		BaseOffset: b.BaseOffset(), LeaderEpoch: b.PartitionLeaderEpoch(), Codec: codec, TimestampType: b.TimestampType(),
		ProducerID: b.ProducerID(), ProducerEpoch: b.ProducerEpoch(), BaseSequence: b.BaseSequence(), Transactional: b.IsTransactional(),
	}
	it := iteratorOf(b, func(r Record) error {
		to.Append(r)
		return nil
	})
	it.anyOffsets = true
	it.limit = max(inMemoryLimit(len(b)), min(maxBytes, MaxDecompressed))
	it.finish = func() (err error) {
		dst, err = to.AppendBatch(dst)
		return err
	}
	err := it.run()
	return dst, err
}
