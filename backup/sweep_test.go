package backup

import (
	"slices"
	"testing"
	"time"

	"github.com/streambus/streambus/internal/env"
	"github.com/streambus/streambus/kafkaproto"
	"github.com/streambus/streambus/objstore"
)

func TestSweepKeepsBaseOfLateFullCopy(t *testing.T) {
	t.Parallel()
	const day = 24 * time.Hour
	bucket := objstore.NewMem(env.System().Clock)
	var names []string
	for n := range kafkaproto.Timestamp(30) { // every round builds on that of day 3
		b := builder{pieces: []piece{roundSummary{oldest: 3 * millis(day)}.piece()}}
		data, err := b.bytes(nil)
		if err != nil {
			t.Fatal(err)
		}
		names = append(names, chunkName("C", n*millis(day), 1, 0, true))
		bucket.Poke(names[n], data)
	}
	w := NewWriter(Options{
		Env: env.System(), Store: bucket.Store("", objstore.Options{Env: env.System()}), Leads: func() bool { return true }, Whole: day, Keep: day,
	})
	w.root = "C"
	w.o.DeleteFrom = time.Now().Add(day)
	if err := w.sweep(t.Context()); err != nil || !slices.Equal(bucket.Names(""), names) {
		t.Errorf("%q are left before DeleteFrom, %v", bucket.Names(""), err)
	}
	w.o.DeleteFrom = time.Time{}
	if err := w.sweep(t.Context()); err != nil || !slices.Equal(bucket.Names(""), names[3:]) {
		t.Errorf("%q are left, %v", bucket.Names(""), err)
	}
}
