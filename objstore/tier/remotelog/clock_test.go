package remotelog

import (
	"fmt"
	"testing"
	"time"

	"golang.org/x/sync/errgroup"

	"github.com/streambus/streambus/internal/health/jobs"
	"github.com/streambus/streambus/internal/system/env"
	"github.com/streambus/streambus/internal/testing/bubble"
	"github.com/streambus/streambus/internal/testing/steppedclock"
	"github.com/streambus/streambus/kafkaproto"
	"github.com/streambus/streambus/log"
	"github.com/streambus/streambus/objstore"
	"github.com/streambus/streambus/objstore/tier"
)

const longStep = 400 * 24 * time.Hour

// oneObjectWorld returns a world with one object, whose records are still on disk. With ownClock, the store has a correct clock. Otherwise it
// has the node's, as a directory does.
func oneObjectWorld(t *testing.T, ownClock bool, change func(*Options)) (w *world, object string) {
	w = newWorld(t)
	if ownClock {
		w.bucket = objstore.NewMem(env.System().Clock)
	}
	w.change = change
	w.begin()
	return w, w.uploadOne()
}

// uploadOne fills a segment, and returns the name of its object.
func (w *world) uploadOne() string {
	w.log.SetConfig(keepLocal)
	w.fill(segmentBytes + 100_000)
	w.eventually("the first segment is uploaded", func() bool { return w.tieredEnd() > 0 })
	return w.bucket.Names("")[0]
}

func (w *world) restart() {
	w.epoch++
	w.begin()
}

func TestManifestIsWrittenAfterTheClockWasSetBack(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		w, _ := oneObjectWorld(t, true, nil)
		first := w.tieredEnd()
		w.clock.step(-6 * time.Hour)
		w.fill(2*segmentBytes + 200_000)
		w.eventually("the second segment is tiered", func() bool { return w.tieredEnd() > first })
	})
}

func TestClockStepsDoNotChangeTheDeleteDelay(t *testing.T) {
	type scenario struct {
		ownClock      bool
		before, after time.Duration // steps of the node's clock, before and after the object is dropped
		restarts      bool
	}
	for _, s := range []scenario{
		{true, 0, longStep, false}, {true, 0, longStep, true}, {true, -longStep, longStep, true}, {true, longStep, -longStep, true},
		{false, 0, longStep, false}, {false, 0, longStep, true}, {false, 0, -longStep, true},
	} {
		t.Run(fmt.Sprint(s), func(t *testing.T) {
			bubble.Test(t, func(t *testing.T) {
				w, object := oneObjectWorld(t, s.ownClock, nil)
				w.clock.step(s.before)
				w.restart()
				must(t, w.log.AdvanceStart(w.tieredEnd()))
				dropped := time.Now()
				time.Sleep(10 * time.Second)
				w.clock.step(s.after)
				time.Sleep(10 * time.Second)
				if s.restarts {
					w.restart()
				}
				w.eventually("the object is deleted", func() bool { return w.bucket.Peek(object) == nil })
				if took, delay := time.Since(dropped), w.c.o.DeleteDelay; took < delay || took > delay+10*time.Second {
					t.Errorf("the object was deleted after %v, want %v", took, delay)
				}
			})
		})
	}
}

func TestCorrectedClockStepDoesNotProlongTheDeleteDelay(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		w, object := oneObjectWorld(t, true, func(o *Options) { o.Quarantine = log.QuarantineTime })
		must(t, w.log.AdvanceStart(w.tieredEnd()))
		for _, step := range []time.Duration{6 * time.Hour, -6 * time.Hour} {
			time.Sleep(10 * time.Second)
			w.clock.step(step)
		}
		time.Sleep(w.c.o.DeleteDelay)
		if w.bucket.Peek(object) != nil {
			t.Error("the object outlasts the delay")
		}
	})
}

func TestStepsOfTheStoreClockDoNotShortenTheDeleteDelay(t *testing.T) {
	const delay = time.Minute
	for name, s := range map[string]struct {
		before, after time.Duration // steps of the store's clock, before and after the object is dropped
		corrected     bool          // while a new leader runs
	}{
		"step":            {after: longStep},
		"small step":      {after: delay / 2},
		"corrected step":  {after: longStep, corrected: true},
		"always ahead":    {before: longStep},
		"slightly ahead":  {before: delay / 2, after: longStep},
		"always behind":   {before: -longStep},
		"behind at first": {before: -3 * delay, after: 3 * delay},
		"slightly behind": {before: -delay / 2, after: delay / 2},
	} {
		bubble.Run(t, name, func(t *testing.T) {
			w, storeClock := newWorld(t), new(steppedclock.Clock)
			w.bucket = objstore.NewMem(storeClock)
			w.begin()
			object := w.uploadOne()
			storeClock.Step(s.before)
			w.restart()
			must(t, w.log.AdvanceStart(w.tieredEnd()))
			dropped := time.Now()
			time.Sleep(10 * time.Second)
			storeClock.Step(s.after)
			if s.corrected {
				w.restart()
				time.Sleep(10 * time.Second)
				storeClock.Step(-s.after)
				w.c.storeClock.last.Store(nil) // as after storeTimeTTL
				time.Sleep(10 * time.Second)
			}
			for w.bucket.Peek(object) != nil && time.Since(dropped) < 2*delay { // no leader lasts for a whole delay
				w.restart()
				time.Sleep(5 * time.Second)
			}
			if took := time.Since(dropped); took < delay || w.bucket.Peek(object) != nil {
				t.Errorf("after %v, the object is deleted: %v", took, w.bucket.Peek(object) == nil)
			}
		})
	}
}

func TestStepOfTheStoreClockDoesNotHastenTheSweep(t *testing.T) {
	for name, before := range map[string]time.Duration{"correct before": 0, "always ahead": longStep} {
		bubble.Run(t, name, func(t *testing.T) {
			storeClock := new(steppedclock.Clock)
			bucket := objstore.NewMem(storeClock)
			o := Options{Env: env.System(), Store: bucket.Store("", objstore.Options{Env: env.System()}), ClusterID: "C"}
			object := "C/" + tier.LogPrefix(logID) + tier.ManifestName
			bucket.Poke(object, []byte("x"))
			kept := func() bool {
				must(t, Sweep(t.Context(), o, func(kafkaproto.TopicID) bool { return false }))
				return bucket.Peek(object) != nil
			}
			storeClock.Step(before)
			kept() // marks the topic
			storeClock.Step(longStep - before)
			time.Sleep(log.QuarantineTime - time.Hour)
			if !kept() {
				t.Fatal("the topic's objects are deleted during the quarantine")
			}
			time.Sleep(2 * time.Hour)
			if kept() {
				t.Error("the topic's objects outlast the quarantine")
			}
		})
	}
}

func TestRetentionFollowsTheWallClock(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		w, _ := oneObjectWorld(t, true, nil)
		s := *w.lead.settings.Load()
		s.Retention.Time = 24 * time.Hour
		w.lead.Configure(s)
		w.clock.step(longStep)
		w.eventually("the object has expired", func() bool { return w.log.Ends().Start > 0 })
	})
}

func TestConcurrentCallersShareAReadingOfTheStoreClock(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		w := newWorld(t)
		puts := w.respond(func(string, string, int64) int { return 0 })
		var callers errgroup.Group
		for range 3 {
			callers.Go(func() error {
				_, err := w.c.storeTime(t.Context())
				return err
			})
		}
		must(t, callers.Wait())
		if left := w.bucket.Names(""); puts.Load() != 1 || len(left) > 0 {
			t.Errorf("%d puts have left %q, want one put and no object", puts.Load(), left)
		}
	})
}

func TestOnlyDeletionsFailIfTheStoreDeniesThem(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		w, object := oneObjectWorld(t, true, func(o *Options) {
			o.AuditInterval = 30 * time.Second
			o.BackedUp = true
		})
		w.respond(func(call, _ string, _ int64) int { return statusIf(call == "delete", 403) })
		first := w.tieredEnd()
		must(t, w.log.AdvanceStart(first))
		w.fill(len(w.all) + segmentBytes)
		w.eventually("the second segment is tiered", func() bool { return w.tieredEnd() > first })
		w.expectStalled("deletions are denied", jobs.TierSweep)

		w.lead.Close()
		w.c.Forget(logID, w.epoch)
		w.eventually("tiering is disabled", func() bool {
			m, err := tier.DecodeManifest(w.bucket.Peek(w.lead.path(tier.ManifestName)))
			return err == nil && m.Next() == 0
		})
		if w.bucket.Peek(object) == nil {
			t.Error("the store has not denied the deletion")
		}
	})
}

func TestAuditAllowsForAManifestFromBeforeAStepBack(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		w, object := oneObjectWorld(t, true, func(o *Options) {
			o.AuditInterval = 24 * time.Hour
			o.BackedUp = true
			o.Events.LostDropped = func(time.Time) { t.Error("an object that was due for deletion is reported as lost") }
		})
		w.clock.step(6 * time.Hour)
		must(t, w.log.AdvanceStart(w.tieredEnd()))
		time.Sleep(20 * time.Second)
		dropped := w.lead.view.Load().Dropped
		w.eventually("the object is deleted", func() bool { return len(dropped) > 0 && w.bucket.Peek(object) == nil })
		w.clock.step(-6 * time.Hour)
		must(t, w.lead.auditDropped(t.Context(), dropped, nil, nil))
	})
}

func TestAuditAllowsForASmallClockSkew(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		w, object := oneObjectWorld(t, true, func(o *Options) {
			o.AuditInterval = time.Second
			o.BackedUp = true
			o.Events.LostDropped = func(time.Time) { t.Error("an object that was due for deletion is reported as lost") }
		})
		w.clock.step(9 * time.Second)
		w.restart()
		must(t, w.log.AdvanceStart(w.tieredEnd()))
		w.eventually("the object is deleted", func() bool { return w.bucket.Peek(object) == nil })
		time.Sleep(time.Minute)
	})
}
