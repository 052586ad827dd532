package gc

import (
	"math/rand/v2"
	"testing"
	"time"

	"github.com/streambus/streambus/controller"
	"github.com/streambus/streambus/internal/testing/steppedclock"
	"github.com/streambus/streambus/kafkaproto"
)

func TestEpochIsDeletableAfterOneToTwoDelaysDespiteClockSteps(t *testing.T) {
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
	began, wrongBy := time.Now(), time.Duration(0)
	pending := newDeleteDelay(state, began, delay*time.Second, began)
	for round := range 2000 {
		if oldest += random.Uint32N(3); random.IntN(50) == 0 {
			oldest -= 30
		}
		history = append(history, oldest)
		if random.IntN(20) == 0 {
			wrongBy = time.Duration(random.IntN(2000)-1000) * time.Hour
		}
		now := steppedclock.Stepped(began.Add(time.Duration(round)*time.Second), wrongBy)
		state = withOldest(state, oldest, now, pending.passed(now))
		pending.observe(state, now)
		if state.Deletable > minSince(delay) || state.Deletable < minSince(2*delay) {
			t.Fatalf("round %d: %+v after %v", round, state, history[max(round-2*delay, 0):])
		}
	}
}

func TestRestartWithAWrongClockNeitherSkipsNorExtendsTheDelay(t *testing.T) {
	state := controller.DisklessState{UnreferencedAt: kafkaproto.Timestamp(time.Now().UnixMilli())}
	for _, wrongBy := range []time.Duration{-1000 * time.Hour, 1000 * time.Hour} {
		now := steppedclock.Stepped(time.Now(), wrongBy)
		d := newDeleteDelay(state, now, time.Hour, now.Add(time.Hour))
		if early, due := d.passed(now.Add(59*time.Minute)), d.passed(now.Add(time.Hour)); early || !due {
			t.Errorf("clock wrong by %v: passed early %t, passed when due %t", wrongBy, early, due)
		}
	}
}
