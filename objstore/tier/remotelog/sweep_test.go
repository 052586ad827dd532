package remotelog

import (
	"fmt"
	"strings"
	"sync/atomic"
	"testing"

	"github.com/streambus/streambus/internal/testing/bubble"
	"github.com/streambus/streambus/kafkaproto"
	"github.com/streambus/streambus/objstore"
	"github.com/streambus/streambus/objstore/tier"
)

func TestSweepSkipsTheObjectsOfLargeTopics(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		w := newWorld(t)
		w.lead.Close()
		live, deleted := kafkaproto.TopicPartition{Topic: kafkaproto.TopicID{1}}, kafkaproto.TopicPartition{Topic: kafkaproto.TopicID{2}}
		marker := func(id kafkaproto.TopicPartition) string {
			return strings.TrimSuffix(w.c.path(id, ""), "0/") + goneName
		}
		for i := range 5 * skipAfter {
			w.bucket.Poke(w.c.path(live, fmt.Sprint(i)), []byte("x"))
			w.bucket.Poke(w.c.path(deleted, fmt.Sprint(i)), []byte("x"))
		}
		w.bucket.Poke(marker(live), []byte("x"))
		var pages atomic.Int64
		w.bucket.SetFaults(func(call, name string) objstore.Fault {
			if call == "list" && strings.HasSuffix(name, tier.LogFolder) {
				pages.Add(1)
			}
			return objstore.Fault{}
		})
		o := w.c.o
		o.Tiered = func(kafkaproto.TopicID) bool { return true }
		must(t, Sweep(t.Context(), o, func(id kafkaproto.TopicID) bool { return id == live.Topic }))
		if pages.Load() > 4 {
			t.Errorf("the sweep has listed %d pages for two topics", pages.Load())
		}
		if w.bucket.Peek(marker(live)) != nil || w.bucket.Peek(marker(deleted)) == nil {
			t.Error("the markers do not match the deleted topics")
		}
	})
}

func TestAuditDoesNotListBelowTheOldestObject(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		w, object := oneObjectWorld(t, true, nil)
		for from, want := range map[kafkaproto.Offset]bool{0: true, 1: false} {
			sizes, err := w.lead.listSizes(t.Context(), from)
			must(t, err)
			if _, listed := sizes[strings.TrimPrefix(object, w.lead.path(""))]; listed != want || sizes[tier.ManifestName] == 0 {
				t.Errorf("from offset %d: %v", from, sizes)
			}
		}
		view := &tier.Manifest{Objects: []tier.Object{{Name: tier.Name{First: 50}, Next: 60}}}
		if kept, dropped := lowestOffset(view, nil), lowestOffset(view, []tier.Dropped{{Object: tier.Object{Name: tier.Name{First: 40}}}}); kept != 50 || dropped != 40 {
			t.Errorf("the listing starts at %d, and with a dropped object at %d", kept, dropped)
		}
	})
}
