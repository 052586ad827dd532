package gc

import (
	"math/rand/v2"
	"testing"
	"time"

	"github.com/streambus/streambus/controller"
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
