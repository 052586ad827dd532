package kafkaproto

import (
	"slices"
	"testing"

	"github.com/streambus/streambus/internal/testing/clickstream"
)

func TestGzipWithSeveralMembers(t *testing.T) {
	member, err := Compress(CodecGzip, nil, []byte("ab"))
	if err != nil {
		t.Fatal(err)
	}
	if got, err := Decompress(CodecGzip, nil, slices.Concat(member, member), 1000); err != nil || string(got) != "abab" {
		t.Errorf("got %q, %v", got, err)
	}
}

// BenchmarkValidateJSON cycles through many batches of 16 KB, because a branch predictor would learn a single one.
func BenchmarkValidateJSON(b *testing.B) {
	const perBatch = 32
	var records []Record
	for _, event := range clickstream.Events(64 * perBatch) {
		records = append(records, Record{Value: event})
	}
	for codec := CodecNone; codec.Valid(); codec++ {
		b.Run(codec.String(), func(b *testing.B) {
			var batches []Batch
			for chunk := range slices.Chunk(records, perBatch) {
				batches = append(batches, build(b, codec, chunk...))
			}
			b.SetBytes(perBatch * clickstream.MeanBytes)
			for i := 0; b.Loop(); i++ {
				if err := batches[i%len(batches)].Validate(ValidateOptions{}); err != nil {
					b.Fatal(err)
				}
			}
		})
	}
}
