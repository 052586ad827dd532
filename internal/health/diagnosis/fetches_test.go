package diagnosis

import (
	"fmt"
	"testing"
)

const never = 1 << 30

func TestConsumersThatFetchWithoutCommittingAreCurrent(t *testing.T) {
	for name, setUp := range map[string]func(*world){
		"never commits":              func(w *world) { w.commitEvery, w.parts[0].committed, w.parts[0].fromStart = never, -1, true },
		"never commits, quiet topic": func(w *world) { w.commitEvery, w.parts[0].committed, w.produce = never, -1, bursts(1, 1, 700) },
		"commits the last offset":    func(w *world) { w.lastOffset, w.produce = true, bursts(1, 9, 700) },
	} {
		t.Run(name+", Java", func(t *testing.T) {
			w := newWorld(t, 1)
			w.pacing = OnPoll
			setUp(w)
			w.quiet(30)
			w.stays(4*3600, "current")
			w.shows("records of 1 partition are fetched, but not committed")
			w.stopped = true
			w.quiet(80)
			w.becomes(15, "stuck!")
		})
		t.Run(name+", librdkafka", func(t *testing.T) {
			w := newWorld(t, 1)
			w.pacing = Background
			setUp(w)
			w.becomes(800, "stuck!") // so far, it may hang
			w.becomes(240, "current")
			w.stays(4*3600, "current")
			w.moveCoordinator()
			w.join("")
			w.quiet(3600)
		})
		t.Run(name+", another library", func(t *testing.T) {
			w := newWorld(t, 1)
			setUp(w)
			w.becomes(800, "stuck!")
		})
	}
}

func TestLibraryThatFetchesOneAheadMustPollTwice(t *testing.T) {
	w := newWorld(t, 1)
	w.pacing, w.produce, w.commitEvery = OneAhead, steady(0), never
	*w.parts[0] = simulated{end: 2, committed: -1, poison: -1, fromStart: true}
	w.becomes(100, "stuck!") // so far, it may hang
	w.parts[0].end++
	w.becomes(5, "current")
	w.stays(3600, "current")

	w.join("") // the restart reads all records at once
	w.parts[0].end++
	w.becomes(190, "stuck!")
}

func TestRareCommitsAreNoWarningWhileTheMemberFetches(t *testing.T) {
	for _, every := range []int{120, 600, 3600} {
		t.Run(fmt.Sprint(every, " s"), func(t *testing.T) {
			w := newWorld(t, 2)
			w.pacing, w.commitEvery = OnPoll, every
			w.stays(5*every, "current")
			w.commitEvery = never
			w.quiet(3600)
			w.becomes(3700, "stuck!")
		})
	}
}

func TestFetchesDoNotHideAPoisonRecord(t *testing.T) {
	for _, pacing := range []Pacing{OnPoll, Background, OneAhead} {
		for name, s := range map[string]simulated{
			"first record":  {end: 9, committed: -1, fromStart: true},
			"only record":   {end: 1, committed: -1, fromStart: true},
			"middle record": {end: 9, poison: 4},
			"last record":   {end: 9, poison: 8},
		} {
			t.Run(fmt.Sprint(name, ", pacing ", pacing), func(t *testing.T) {
				w := newWorld(t, 1)
				w.pacing, w.produce, *w.parts[0] = pacing, steady(0), s
				w.becomes(100, "stuck!")
				w.stays(200, "stuck!")
			})
		}
	}
	t.Run("concurrent processing", func(t *testing.T) {
		w := newWorld(t, 1)
		w.adjust = func(o *Observation) { o.Partitions[0].Fetch = Fetch{Offset: o.Partitions[0].End, Pacing: OnPoll} }
		w.parts[0].poison = 600
		w.becomes(160, "stuck!")
		w.moveCoordinator()
		w.stays(600, "stuck!")
	})
}

func TestFetchesThatTrailTheLogAreNotCurrent(t *testing.T) {
	w := newWorld(t, 1)
	w.commitEvery, *w.parts[0] = never, simulated{end: 1e6, committed: -1, poison: -1, fromStart: true}
	w.speed = 1
	w.adjust = func(o *Observation) { o.Partitions[0].Fetch = Fetch{Offset: w.parts[0].position, Pacing: OnPoll} }
	w.quiet(40)
	w.stays(600, "behind")
}

func TestDeploymentOfMembersThatNeverCommitIsNoWarning(t *testing.T) {
	w := newWorld(t, 1)
	w.pacing, w.commitEvery, w.parts[0].committed = OnPoll, never, -1
	w.quiet(200)
	for range 20 {
		w.stay = w.churn.Rejoin(w.now(), w.stay, Departure{Member: w.self()})
		w.quiet(10)
	}
	w.stopped = true
	for range 12 {
		w.stay = w.churn.Rejoin(w.now(), w.stay, Departure{Member: w.self()})
		w.run(10)
	}
	w.shows("rebalancing: ", "requested a new assignment")
}
