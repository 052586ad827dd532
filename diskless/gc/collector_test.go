package gc

import (
	"math/rand/v2"
	"testing"
	"time"

	"github.com/streambus/streambus/controller"
	"github.com/streambus/streambus/internal/env"
	"github.com/streambus/streambus/kafkaproto"
)

func TestEpochIsDeletableAfterOneToTwoDelays(t *testing.T) {
	const delay = 12 // rounds
	random := rand.New(rand.NewPCG(1, 2))
	var state controller.DisklessState
	var history []uint32
	minSince := func(rounds int) uint32 {
		if rounds >= len(history) {
			return 0
		}
		lowest := history[len(history)-1]
		for _, epoch := range history[len(history)-1-rounds:] {
			lowest = min(lowest, epoch)
		}
		return lowest
	}
	oldest := uint32(1000)
	for round := range 2000 {
		if oldest += random.Uint32N(3); random.IntN(50) == 0 {
			oldest -= 30
		}
		history = append(history, oldest)
		state = withOldest(state, oldest, time.Unix(int64(round), 0), delay*time.Second)
		if state.Deletable > minSince(delay) || state.Deletable < minSince(2*delay) {
			t.Fatalf("round %d: %+v after %v", round, state, history[max(round-2*delay, 0):])
		}
	}
}

func TestUncleanElectionKeepsOnlyTheObjectsOfThePrecedingQuarantineTime(t *testing.T) {
	day := func(n int) time.Time { return time.Date(2026, 1, n, 0, 0, 0, 0, time.UTC) }
	rewinds := controller.Rewinds{DisklessLog: kafkaproto.Timestamp(day(10).UnixMilli())}
	for days, want := range map[[2]int]bool{{9, 16}: true, {9, 17}: false, {11, 12}: false, {2, 12}: false} {
		c := New(Options{Clock: env.NewFakeClock(day(days[1])), Interval: time.Minute, Quarantine: 7 * 24 * time.Hour})
		if got := c.quarantined(rewinds, day(days[0])); got != want {
			t.Errorf("an object of day %d on day %d: %v", days[0], days[1], got)
		}
	}
}
