package remotelog

import (
	"errors"
	"testing"

	"github.com/streambus/streambus/internal/testing/badbatch"
	"github.com/streambus/streambus/internal/testing/bubble"
	"github.com/streambus/streambus/kafkaproto"
	"github.com/streambus/streambus/log"
)

func TestFindBatchAndReadStopAtEveryTieredBatch(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		w := newWorld(t)
		w.fill(10 << 20)
		w.eventually("several objects are in the store", func() bool { return w.tieredEnd() > 700 })
		for rest := w.all; ; {
			want, tail, err := kafkaproto.NextBatch(rest)
			must(t, err)
			rest = tail
			q := log.BatchSearch{UpTo: 700, Since: want.MaxTimestamp(), Match: func(kafkaproto.Batch) bool { return true }}
			var got log.TimestampOffset
			var ok bool
			w.eventually("the search ends", func() bool {
				got, ok, err = w.lead.FindBatch(&q)
				return !errors.Is(err, ErrLoading)
			})
			if err != nil || ok != (want.BaseOffset() < q.UpTo) || ok && got.Offset != want.BaseOffset() {
				t.Fatalf("batch at %d: found %+v, %t, %v", want.BaseOffset(), got, ok, err)
			}
			if !ok {
				return
			}
			var read *log.Read
			w.eventually("the batch is loaded", func() bool {
				read, _, err = w.lead.Read(ReadRequest{Offset: got.Offset, UpTo: want.NextOffset(), MaxBytes: 1 << 20})
				must(t, err)
				return read != nil
			})
			if read.Bytes != len(want) || read.Next != want.NextOffset() {
				t.Fatalf("read up to %d: %d bytes up to %d", want.NextOffset(), read.Bytes, read.Next)
			}
			read.Release()
		}
	})
}

func TestSearchByTimeStopsAtAnUnreadableBatch(t *testing.T) {
	for name, bad := range badbatch.Unreadable(5) {
		if found, ok, err := firstSince(bad, 5, 2, 100); err != nil || !ok || found.Offset != 2 {
			t.Errorf("%s: %v, %v, %v", name, found, ok, err)
		}
	}
}
