package log

import (
	"math/rand/v2"
	"testing"
	"time"

	"github.com/cockroachdb/pebble/v2"

	"github.com/streambus/streambus/internal/disk/pebbledb"
	"github.com/streambus/streambus/internal/system/env"
	"github.com/streambus/streambus/internal/testing/testwait"
	"github.com/streambus/streambus/log/internal/catalog"
	"github.com/streambus/streambus/log/internal/indexkey"
)

// A malformed run shows whether a check reads it.
func TestCleanerCheckReadsOnlyNewDirtyRuns(t *testing.T) {
	t.Parallel()
	for name, cfg := range map[string]LogConfig{
		"closed segments": {Compact: true, MinDirtyRatio: 1, SegmentBytes: 1},
		"internal":        {Compact: true, MinDirtyRatio: 1, Internal: true},
	} {
		testwait.Bubble(t, func(t *testing.T) {
			w := newWorld(t)
			e := w.open(manual)
			l, err := e.CreateLog(topic(1, 0), cfg)
			must(t, err)
			addRuns := func(n int) int64 {
				for range n {
					write(t, l, w.clock.Now(), "key", "value")
					must(t, e.sealActive())
				}
				d, err := e.rewrite.cleaner.dirtyPart(l, w.clock.Now(), false)
				if err != nil || len(d.runs) > 0 {
					t.Fatalf("%s: %v, in %+v", name, err, d)
				}
				return d.dirty
			}
			before := addRuns(10)
			size := l.Size() / 10
			must(t, pebbledb.DB(rawIndex(e.index)).Set(indexkey.OfOffset(nil, indexkey.Run, l.id, 4), []byte{0xff}, pebble.NoSync))
			if after := addRuns(3); after != before+3*size {
				t.Errorf("%s: %d dirty bytes, and %d after three more batches of %d", name, before, after, size)
			}
		})
	}
}

// An estimate that is too low would keep a log from being cleaned.
func TestCleanerEstimateIsNeverTooLow(t *testing.T) {
	t.Parallel()
	for seed, cfg := range []LogConfig{{SegmentBytes: 2000}, {Internal: true}, {Internal: true, MinCompactionLag: 3 * time.Second}} {
		testwait.Bubble(t, func(t *testing.T) {
			w := newWorld(t)
			e := w.open(manual)
			cfg.Compact = true
			cfg.MinDirtyRatio = 0.9
			l, err := e.CreateLog(topic(1, 0), cfg)
			must(t, err)
			beside := mustLog(t, e, topic(2, 0))
			rng := rand.New(rand.NewPCG(uint64(seed), 1))
			for step := range 150 {
				switch ends := l.Ends(); rng.IntN(12) {
				case 0:
					must(t, e.Compact())
				case 1:
					mustClean(t, e)
				case 2:
					must(t, l.Truncate(max(ends.Next-offset(rng.IntN(40)), ends.Start)))
				case 3:
					must(t, l.AdvanceStart(min(ends.Start+offset(rng.IntN(10)), ends.Next)))
				}
				story(t, w, l, rng, 1+rng.IntN(8))
				mustAppend(t, beside, spec{size: 500})
				must(t, e.sealActive())
				w.clock.Advance(time.Second)
				estimate, err := e.rewrite.cleaner.dirtyPart(l, w.clock.Now(), false)
				must(t, err)
				count := l.rare().dirtyCount
				plan, err := e.rewrite.cleaner.dirtyPart(l, w.clock.Now(), true)
				must(t, err)
				dirty := int64(0)
				for b, err := range l.Batches(max(plan.from, plan.start), plan.bound) {
					must(t, err)
					dirty += int64(len(b))
				}
				if plan.dirty > 0 && estimate.dirty < dirty || estimate.clean != plan.clean || l.rare().dirtyCount.bytes != plan.dirty {
					t.Fatalf("seed %d, step %d: %d dirty bytes; the estimate is %+v, and the plan %+v", seed, step, dirty, estimate, plan)
				}
				l.mutableRare().dirtyCount = count // so that errors accumulate
			}
		})
	}
}

func TestCleanerClaimsALimitedNumberOfRuns(t *testing.T) {
	t.Parallel()
	const files = 64
	s := newKeyedEngine(t, env.NewMem(), Options{})
	logs := s.logs(1, maxClaimedRuns/files+10, byKey)
	s.writeRuns(logs, files)
	c := &s.e.rewrite.cleaner
	due, _, err := c.due(logs)
	must(t, err)
	plans, err := c.claim(newJob(s.e, catalog.JobClean, false), due)
	must(t, err)
	c.release(plans, time.Now())
	if len(due) != len(logs) || len(plans) != maxClaimedRuns/files {
		t.Errorf("%d of %d logs are due, and %d are claimed", len(due), len(logs), len(plans))
	}
}
