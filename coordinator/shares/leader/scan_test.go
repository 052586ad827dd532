package leader

import (
	"slices"
	"testing"

	"github.com/streambus/streambus/coordinator/shares/delivery"
	"github.com/streambus/streambus/internal/system/env"
	"github.com/streambus/streambus/kafkaproto"
	"github.com/streambus/streambus/log"
)

// Tiered storage ends a span at each chunk boundary, wherever that falls.
func TestScanFollowsBatchesAcrossSpans(t *testing.T) {
	var data []byte
	var want []delivery.LogBatch
	for offset := range kafkaproto.Offset(3) {
		b := kafkaproto.NewBuilder()
		b.Append(kafkaproto.Record{Value: []byte("value")})
		batch, err := b.Batch()
		if err != nil {
			t.Fatal(err)
		}
		batch.SetBaseOffset(offset)
		data = append(data, batch...)
		want = append(want, delivery.LogBatch{First: offset, Last: offset})
	}
	for cut := 1; cut < len(data); cut++ {
		f := scanResult{Read: log.ReadOf([]env.Span{env.InMemory(data, 0, cut), env.InMemory(data, int64(cut), len(data)-cut)}, 3, nil)}
		if err := f.scan(scanLimit{records: 10, upTo: 10}); err != nil || !slices.Equal(f.logBatches(), want) {
			t.Fatalf("split at byte %d: %v, %v", cut, f.logBatches(), err)
		}
	}
}
