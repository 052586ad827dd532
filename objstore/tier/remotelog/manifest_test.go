package remotelog

import (
	"bytes"
	"errors"
	"slices"
	"testing"
	"time"

	"github.com/streambus/streambus/internal/testing/bubble"
	"github.com/streambus/streambus/kafkaproto"
	"github.com/streambus/streambus/objstore/tier"
)

func TestEmptyStoreIsNotAnEmptyLog(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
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
	})
}

func TestDisabledTieringKeepsObjectsForBackup(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		w := newWorld(t)
		w.fill(segmentBytes * 3 / 2)
		w.eventually("the first segment is uploaded", func() bool { return w.tieredEnd() > 0 })
		w.c.Close()
		object := w.bucket.Names("")[0]
		o := w.c.o
		o.BackedUp = true
		c, err := New(o)
		must(t, err)
		must(t, c.deleteLog(t.Context(), logID, w.epoch))
		c.Close()
		for _, kept := range []bool{true, false} {
			must(t, Sweep(t.Context(), o, func(kafkaproto.TopicID) bool { return true }))
			if (w.bucket.Peek(object) != nil) != kept {
				t.Errorf("after %v: want kept = %v", time.Until(w.clock.Now()), kept)
			}
			w.clock.skip(8 * 24 * time.Hour)
		}
	})
}

func TestForgetDeletesAfterDelay(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		for _, since := range []kafkaproto.LeaderEpoch{1, topicDeleted} {
			w := newWorld(t)
			w.fill(segmentBytes * 3 / 2)
			w.eventually("the first segment is uploaded", func() bool { return w.tieredEnd() > 0 })
			w.c.Close()
			object := w.bucket.Names("")[0]
			o := w.c.o
			o.DelayForget = true
			o.DeleteDelay = 10 * time.Second
			var err error
			w.c, err = New(o)
			must(t, err)
			due := w.clock.Now().Add(o.DeleteDelay)
			must(t, w.c.deleteLog(t.Context(), logID, since))
			w.eventually("the object is deleted", func() bool { return w.bucket.Peek(object) == nil })
			if early := due.Sub(w.clock.Now()); early > 0 {
				t.Errorf("epoch %d: the object was deleted %v early", since, early)
			}
		}
	})
}

func TestExpiredObjectsStayUntilDeleteFrom(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		w := newWorld(t)
		w.fill(segmentBytes * 3 / 2)
		w.eventually("the first segment is uploaded", func() bool { return w.tieredEnd() > 0 })
		w.c.Close()
		object := w.bucket.Names("")[0]
		o := w.c.o
		o.DeleteDelay = 0
		o.RetentionInterval = time.Second
		o.DeleteFrom = w.clock.Now().Add(time.Minute)
		var err error
		w.c, err = New(o)
		must(t, err)
		w.lead = w.c.Lead(source{w}, w.epoch+1, Settings{Copy: true, Retention: tier.Retention{Time: 1, Bytes: -1}, LocalRetention: -1})
		w.eventually("the object is deleted", func() bool { return w.bucket.Peek(object) == nil })
		if early := o.DeleteFrom.Sub(w.clock.Now()); early > 0 {
			t.Errorf("the object was deleted %v early", early)
		}
	})
}

func TestDerivedManifestHasNoHoles(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		w := newWorld(t)
		w.fill(segmentBytes * 5 / 2)
		w.eventually("two segments leave the disk", func() bool {
			must(t, w.engine.Retain())
			m := w.lead.Manifest()
			return m != nil && m.Count() == 2 && w.log.Ends().Local == m.Next()
		})
		own := w.lead.Manifest()
		_, version, err := w.c.get(t.Context(), logID, tier.ManifestName)
		must(t, err)
		must(t, w.c.dropAll(own, version, w.epoch+1))
		if m, err := w.lead.deriveManifest(); err != nil || !slices.Equal(m.Objects, own.Objects) {
			t.Fatalf("from dropped objects: %+v, %v; want %+v", m, err, own)
		}
		must(t, w.c.o.Store.Delete(t.Context(), w.c.path(logID, own.Objects[0].Name.String())))
		w.begin() // without cached footers
		if m, err := w.lead.deriveManifest(); !errors.Is(err, ErrStoreBehind) {
			t.Errorf("without the first object: %+v, %v", m, err)
		}
	})
}
