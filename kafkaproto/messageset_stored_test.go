package kafkaproto

import (
	"slices"
	"testing"
)

func TestStoredMessagesKeepTheirOffsetsAcrossGaps(t *testing.T) {
	for magic := range int8(2) {
		bb := NewBuilder()
		bb.BaseOffset, bb.Codec = 100, CodecLZ4
		for i := range byte(5) {
			bb.Append(Record{Value: []byte{100 + i}})
		}
		whole, _ := bb.Batch()
		compacted, _ := whole.AppendFiltered(nil, []bool{false, true, true, false, true}, NoTimestamp)
		stored, _ := DownConvert(compacted, magic)
		batches, err := ConvertStoredMessage(stored)
		var got []Offset
		for _, b := range batches {
			_ = Records(b, func(r Record) error {
				got = append(got, r.Offset, Offset(r.Value[0]))
				return nil
			})
		}
		if err != nil || len(batches) != 2 || !slices.Equal(got, []Offset{101, 101, 102, 102, 104, 104}) {
			t.Errorf("magic %d: %d batches with %d, %v", magic, len(batches), got, err)
		}
	}
}
