package log

import (
	"math/rand/v2"
	"testing"
	"time"

	"github.com/streambus/streambus/internal/testing/testwait"
)

// Two logs get the same batches. One has a frame for each; in the other they share frames, files and sorted runs at random.
func TestRetentionDoesNotDependOnTheLayout(t *testing.T) {
	t.Parallel()
	testwait.Bubble(t, func(t *testing.T) {
		for seed := range uint64(scaled(8)) {
			r := rand.New(rand.NewPCG(seed, 0))
			cfg := LogConfig{
				Delete: true, RetentionTime: time.Duration(2+r.IntN(8)) * time.Minute, RetentionBytes: []int64{-1, 6000}[r.IntN(2)],
				SegmentBytes: 1000 + r.Int64N(4000), SegmentTime: time.Duration(1+r.IntN(4)) * time.Minute,
			}
			plainWorld, mixedWorld := newWorld(t), newWorld(t)
			plain, mixed := logWith(t, plainWorld.open(manual), 1, cfg), logWith(t, mixedWorld.open(manual), 1, cfg)
			for round := range 30 {
				var specs []spec
				for range 1 + r.IntN(4) {
					at := plainWorld.clock.Now().Add(-time.Duration(r.IntN(60)) * time.Second)
					specs = append(specs, sized(t, 200+r.IntN(400), at))
					mustAppend(t, plain, specs[len(specs)-1])
				}
				appendTogether(t, mixed, specs...)
				if r.IntN(3) == 0 {
					neighbour := mustLog(t, mixed.e, topic(2+round, 0))
					mustAppend(t, neighbour, spec{size: 8000})
					must(t, mixed.e.DeleteLogs(neighbour.id))
					must(t, mixed.e.sealActive())
					mustRewrite(t, mixed.e)
				}
				pause := time.Duration(r.IntN(90)) * time.Second
				plainWorld.advance(pause)
				mixedWorld.advance(pause)
				for _, l := range []*Log{plain, mixed} {
					l.NoteHighWatermark(l.Ends().Next)
					must(t, l.e.Retain())
				}
				if a, b := plain.Ends().Start, mixed.Ends().Start; a != b {
					t.Fatalf("seed %d, round %d: the logs start at %d and %d", seed, round, a, b)
				}
			}
			if plain.Ends().Start == 0 || mixed.e.Stats().Compacted == 0 {
				t.Errorf("seed %d: nothing was deleted, or nothing was sorted", seed)
			}
		}
	})
}
