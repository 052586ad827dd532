package log

import (
	"testing"

	"github.com/streambus/streambus/internal/testing/testwait"
	"github.com/streambus/streambus/kafkaproto"
)

// Tiered retention adds this size to that of the objects, so an excess deletes records too early.
func TestSizeFromExcludesEarlierPartOfRun(t *testing.T) {
	t.Parallel()
	testwait.Bubble(t, func(t *testing.T) {
		const batchBytes = 300_000
		e := newWorld(t).open(func(o *Options) { o.FileBytes = 8 << 20 })
		l := mustLog(t, e, topic(1, 0))
		for range 10 {
			b := kafkaproto.NewBuilder()
			b.Append(kafkaproto.Record{Value: make([]byte, batchBytes)})
			batch, err := b.Batch()
			must(t, err)
			done := make(chan error, 1)
			_, err = l.Append(Append{Data: batch, Done: func(err error) { done <- err }})
			must(t, err)
			must(t, <-done)
		}
		must(t, e.sealActive())
		if size := Carry(l).SizeFrom(8); size/batchBytes != 2 {
			t.Errorf("the last two batches have %d bytes", size)
		}
	})
}
