package kafkaproto

// ConvertStoredMessage turns one message of magic 0 or 1 from a segment of Kafka, wrapped or not, into record batches with the same offsets
// and codec, and no leader epoch. There are several where compaction has left gaps inside a wrapper. Errors are those of ConvertMessageSet.
func ConvertStoredMessage(stored []byte) (batches []Batch, err error) {
	outer, rest, err := nextMessage(stored)
	if err != nil {
		return nil, err
	}
	var all []message
	c := upConverter{add: func(m message) { all = append(all, m) }, left: MaxDecompressed}
	if err := c.set(stored[:len(stored)-len(rest)]); err != nil {
		return nil, err
	}
	shift := outer.offset - all[len(all)-1].offset // not 0 where the offsets inside are relative
	out := NewBuilder()
	out.Codec, out.LeaderEpoch = outer.codec, NoLeaderEpoch
	if outer.appendTime {
		out.TimestampType = LogAppendTime
	}
	for i, m := range all {
		if out.Count() == 0 {
			out.BaseOffset = Offset(m.offset + shift)
		}
		if out.Append(m.record()); i+1 < len(all) && all[i+1].offset == m.offset+1 {
			continue
		}
		b, err := out.Batch()
		if err != nil {
			return nil, err
		}
		batches = append(batches, b)
		out.Reset()
	}
	return batches, nil
}
