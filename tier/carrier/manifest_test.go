package carrier

import (
	"bytes"
	"errors"
	"testing"
	"time"

	"github.com/streambus/streambus/kafkaproto"
)

func TestEmptyStoreIsNotAnEmptyLog(t *testing.T) {
	t.Parallel()
	w := newWorld(t)
	w.fill(segmentBytes * 3 / 2)
	w.eventually("the first segment is uploaded", func() bool { return w.tieredEnd() > 0 })
	w.c.Close()
	end := w.tieredEnd()
	hidden := map[string][]byte{}
	for _, name := range w.bucket.Names("") {
		hidden[name] = w.bucket.Peek(name)
		w.bucket.Poke(name, nil)
	}
	w.epoch++
	w.fill(segmentBytes * 5 / 2)
	w.begin()
	w.eventually("the loss is reported", func() bool { return w.hasNoted(ErrStoreBehind.Error()) })
	if _, _, err := w.lead.Read(ReadRequest{MaxBytes: 1}); !errors.Is(err, ErrStoreBehind) || w.lead.Stock().Unavailable != 1 {
		t.Errorf("read: %v, with %+v", err, w.lead.Stock())
	}
	if names := w.bucket.Names(""); len(names) > 0 {
		t.Errorf("uploaded to the empty store: %q", names)
	}
	for name, data := range hidden {
		w.bucket.Poke(name, data)
	}
	w.eventually("uploads resume", func() bool { return w.tieredEnd() > end && w.lead.Stock().Failing == 0 })
	if got, _ := w.read(0, 1<<20); !bytes.HasPrefix(w.all, got) {
		t.Error("the store differs from the log")
	}
}

func TestDisabledTieringKeepsObjectsForBackup(t *testing.T) {
	t.Parallel()
	w := newWorld(t)
	w.fill(segmentBytes * 3 / 2)
	w.eventually("the first segment is uploaded", func() bool { return w.tieredEnd() > 0 })
	w.c.Close()
	object := w.bucket.Names("")[0]
	o := w.c.o
	o.BackedUp = true
	c, err := New(o)
	must(t, err)
	must(t, c.deleteLog(logID, w.epoch))
	c.Close()
	for _, kept := range []bool{true, false} {
		must(t, Sweep(t.Context(), o, func(kafkaproto.TopicID) bool { return true }))
		if (w.bucket.Peek(object) != nil) != kept {
			t.Errorf("after %v: want kept = %v", w.clock.Now().Sub(began), kept)
		}
		w.clock.Advance(8 * 24 * time.Hour)
	}
}
