package gc

import (
	"fmt"
	"testing"
	"time"

	"github.com/streambus/streambus/controller"
	"github.com/streambus/streambus/internal/system/env"
	"github.com/streambus/streambus/internal/testing/bubble"
	"github.com/streambus/streambus/internal/testing/steppedclock"
	"github.com/streambus/streambus/kafkaproto"
	"github.com/streambus/streambus/objstore"
	"github.com/streambus/streambus/objstore/timeline"
)

const day = 24 * time.Hour

type deleterTest struct {
	t                 *testing.T
	clock, storeClock steppedclock.Clock
	bucket            *objstore.Mem
	deleter
}

func newDeleterTest(t *testing.T) *deleterTest {
	d := &deleterTest{t: t}
	d.bucket = objstore.NewMem(&d.storeClock)
	store := d.bucket.Store("", objstore.Options{Env: env.System()})
	d.o = &Options{Clock: &d.clock, Store: store, Root: "root", Interval: time.Minute, Quarantine: 7 * day}
	d.advance = func() {}
	return d
}

func walName(epoch uint32) string { return fmt.Sprintf("root/wal/%010d-000000000000", epoch) }

func (d *deleterTest) put(epoch uint32)      { d.bucket.Poke(walName(epoch), []byte("x")) }
func (d *deleterTest) has(epoch uint32) bool { return d.bucket.Peek(walName(epoch)) != nil }

func (d *deleterTest) run(below uint32, rewinds controller.Rewinds) {
	d.t.Helper()
	d.bucket.Poke(timeline.Folder+"root", []byte("x"))
	if err := d.delete(d.t.Context(), deletion{below, rewinds}); err != nil {
		d.t.Fatal(err)
	}
}

func TestUncleanElectionKeepsOnlyTheObjectsOfThePrecedingQuarantineTime(t *testing.T) {
	for _, wrongBy := range []time.Duration{0, 400 * day} {
		bubble.Test(t, func(t *testing.T) {
			d := newDeleterTest(t)
			d.put(1)
			time.Sleep(7 * day)
			d.put(2)
			time.Sleep(day)
			rewinds := controller.Rewinds{DisklessLog: kafkaproto.Timestamp(time.Now().UnixMilli())}
			time.Sleep(day)
			d.put(3)
			for i, kept := range []bool{true, true, false} { // 1, 4 and 7 days after the election
				d.clock.Step(wrongBy)
				d.run(4, rewinds)
				if d.has(1) || d.has(2) != kept || d.has(3) {
					t.Errorf("clock wrong by %v, round %d: %v", d.clock.Offset(), i, d.bucket.Names("root/"))
				}
				time.Sleep(3*day + time.Minute)
			}
		})
	}
}

func TestRewindKeepsObjectsThatTheStoreHasDatedInTheFuture(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		d := newDeleterTest(t)
		d.storeClock.Step(400 * day)
		d.put(1)
		rewinds := controller.Rewinds{Metadata: kafkaproto.Timestamp(time.Now().UnixMilli())}
		for _, kept := range []bool{true, false} {
			d.run(2, rewinds)
			if d.has(1) != kept {
				t.Fatalf("the object is kept: %v, want %v", d.has(1), kept)
			}
			time.Sleep(d.o.Quarantine)
		}
	})
}

func TestOnlyTheFirstListingCoversAllDeletedEpochs(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		d := newDeleterTest(t)
		d.put(1)
		d.run(1000, controller.Rewinds{})
		if d.has(1) {
			t.Fatal("the first listing has missed an object")
		}
		d.put(1) // shows whether a listing starts at the beginning
		for round := range uint32(4 * relistRounds) {
			d.run(1001+round, controller.Rewinds{})
			d.put(1000 + round - min(round, 10)) // a late upload
		}
		if !d.has(1) {
			t.Error("a later listing has started at the beginning")
		}
		for epoch := range uint32(3 * relistRounds) {
			if d.has(1000 + epoch) {
				t.Fatalf("the late upload of epoch %d is left", 1000+epoch)
			}
		}
	})
}
