package diagnosis

import (
	"fmt"
	"strings"
	"testing"
	"time"
)

func TestHealthyConsumersStayCurrent(t *testing.T) {
	for name, setUp := range map[string]func(*world){
		"commits every 5 s":    func(*world) {},
		"commits every 30 s":   func(w *world) { w.commitEvery = 30 },
		"commits every minute": func(w *world) { w.commitEvery = 60 },
		"commits each batch":   func(w *world) { w.batch = 500 },
		"quiet topic":          func(w *world) { w.produce = bursts(1, 1, 700) },
		"short bursts":         func(w *world) { w.produce, w.speed = bursts(500, 1, 47), 300 },
		"busy":                 func(w *world) { w.speed = 31 },
		"without joining":      func(w *world) { w.member, w.unjoined = "", true },
	} {
		t.Run(name, func(t *testing.T) {
			w := newWorld(t, 3)
			setUp(w)
			w.quiet(200)
			w.stays(3600, "current")
		})
	}
}

func TestBurstsAreNoWarning(t *testing.T) {
	for _, seconds := range []int{10, 60, 240} {
		for _, commitEvery := range []int{5, 60} {
			t.Run(fmt.Sprintf("%d s, commits every %d s", seconds, commitEvery), func(t *testing.T) {
				w := newWorld(t, 3)
				w.produce, w.speed, w.commitEvery = bursts(100, seconds, 6*seconds), 60, commitEvery
				w.quiet(7200)
			})
		}
	}
}

func TestBacklogIsCatchingUpWithAnEstimate(t *testing.T) {
	w := newWorld(t, 1)
	w.parts[0].end, w.speed = 36_000, 40 // 30 per second more than arrive
	w.stays(15, "behind")
	w.becomes(15, "catching_up")
	w.stays(600, "catching_up")
	if got, want := w.last.CatchUpSeconds, int64(1200-w.second); got < want-15 || got > want+15 {
		t.Errorf("the estimate is %d s, want %d", got, want)
	}
	w.shows("to go")
	w.becomes(630, "current")
}

func TestPartitionsThatWaitForTheirTurnAreNotStuck(t *testing.T) {
	w := newWorld(t, 6)
	w.speed, w.chunk, w.produce = 50, 10_000, steady(1)
	for _, p := range w.parts {
		p.end = 20_000
	}
	w.becomes(30, "catching_up")
	w.stays(2400, "catching_up")
	w.quiet(600)
	w.stays(60, "current")
}

func TestSlowHandlerFallsBehind(t *testing.T) {
	for name, c := range map[string]struct {
		partitions int
		setUp      func(*world)
	}{
		"background commits":      {1, func(w *world) { w.speed = 5 }},
		"commits every minute":    {1, func(w *world) { w.speed, w.commitEvery = 2, 60 }},
		"commits each batch":      {1, func(w *world) { w.speed, w.batch = 5, 500 }},
		"one partition at a time": {4, func(w *world) { w.speed, w.chunk = 20, 10_000 }},
	} {
		t.Run(name, func(t *testing.T) {
			w := newWorld(t, c.partitions)
			w.run(60)
			c.setUp(w)
			w.becomes(130, "falling_behind")
			w.stays(120, "falling_behind")
			w.becomes(300, "falling_behind!")
			w.stays(1800, "falling_behind!")
			w.shows("arrive and", `client "billing" on 10.0.0.7`)
			w.moveCoordinator()
			w.stays(300, "falling_behind!")
			w.speed = 200
			w.becomes(120, "catching_up")
			w.quiet(900)
			w.stays(60, "current")
		})
	}
}

func TestSmallDeficitBecomesAWarningWithALargeBacklog(t *testing.T) {
	w := newWorld(t, 1)
	w.produce, w.speed = steady(100), 97
	w.quiet(3600)
	w.shows("behind: ", "as fast as they arrive")
	w.becomes(6*3600, "falling_behind!")
}

func TestPoisonRecordIsStuck(t *testing.T) {
	for name, setUp := range map[string]func(*world){
		"busy topic":      func(*world) {},
		"quiet topic":     func(w *world) { w.produce = bursts(601, 2, 10_000) },
		"without joining": func(w *world) { w.member, w.unjoined = "", true },
	} {
		t.Run(name, func(t *testing.T) {
			w := newWorld(t, 3)
			setUp(w)
			w.parts[1].poison = 600
			w.quiet(20)
			w.stays(65, "current behind")
			w.becomes(80, "stuck!")
			w.stays(3600, "stuck!")
			w.shows("no progress for 1h", "[orders:1 at offset 600")
			w.moveCoordinator()
			w.stays(300, "stuck!")
			w.shows("no progress for 1h")
			w.parts[1].poison, w.speed = -1, 100
			w.quiet(900)
			w.stays(60, "current")
			w.produce = steady(10)
			w.parts[0].poison = w.parts[0].end + 1 // one incident teaches no cadence
			w.becomes(105, "stuck!")
		})
	}
}

func TestBlockedMemberIsShownAtTheRecordWhereItStopped(t *testing.T) {
	for _, other := range []int64{0, -1} {
		w := newWorld(t, 2)
		w.produce, w.stopped = steady(0), true
		*w.parts[0] = simulated{end: 8, committed: other, fromStart: true}
		w.parts[1].end = 8
		w.run(5)
		w.parts[1].committed = 3
		w.run(100)
		w.shows("stuck: no progress for", "[orders:1 at offset 3")
	}
}

func TestMemoOfAResolvedProblemIsIgnored(t *testing.T) {
	w := newWorld(t, 1)
	w.parts[0].poison = 10
	w.becomes(105, "stuck!")
	w.moveCoordinator()
	w.parts[0].poison = -1
	w.quiet(20)
	w.stays(200, "current")
}

func TestUnreadRecordsAreNotCurrentWithoutAMemo(t *testing.T) {
	w := newWorld(t, 1)
	w.parts[0].poison = 10
	w.becomes(105, "stuck!")
	w.history = NewHistory(w.now())
	w.stays(90, "behind")
	w.becomes(10, "stuck!")
}

func TestRareCommitsAreLearned(t *testing.T) {
	w := newWorld(t, 2)
	w.commitEvery = 300
	w.run(900)
	w.stays(3600, "current")
	w.moveCoordinator()
	w.quiet(3600)
	w.stopped = true
	w.becomes(460, "stuck!")
}

func TestPartitionWithoutACommit(t *testing.T) {
	start := func(fromStart bool) *world {
		w := newWorld(t, 1)
		w.produce, w.stopped = steady(0), true
		*w.parts[0] = simulated{end: 2, committed: -1, fromStart: fromStart}
		return w
	}
	w := start(true)
	w.stays(60, "behind")
	w.parts[0].fromStart = false // the leader forgets the lookup
	w.becomes(40, "stuck!")
	w.shows("no first commit", "2 unread records", "orders:0 at offset 0")
	w.moveCoordinator()
	w.stays(300, "stuck!")

	w = start(false) // auto.offset.reset=latest
	w.stays(600, "current")
	w.parts[0].fromStart = true // another consumer with the same client id
	w.stays(600, "current")
	w.shows("nothing committed in 1 partition")
	w.parts[0].fromStart = false
	w.parts[0].end++
	w.becomes(100, "stuck!")
	w.shows("1 unread record", "orders:0 at offset 2")
	w.join("") // the restart skips that record too
	w.stays(600, "current")
}

func TestRecordsThatNoConsumerReceivesAreNotUnread(t *testing.T) {
	for name, c := range map[string]struct {
		log  Log
		want string
	}{
		"markers and aborted records": {Log{Next: 50, Stable: 50, Known: true}, "current[]"},
		"an open transaction":         {Log{Known: true}, "an open transaction holds back records in 1 partition"},
	} {
		t.Run(name, func(t *testing.T) {
			w := newWorld(t, 1)
			w.produce, w.stopped, w.parts[0].end = steady(0), true, 50
			w.adjust = func(o *Observation) { o.Partitions[0].Log = c.log }
			w.stays(3600, "current")
			w.shows(c.want)
		})
	}
}

func TestOutageIsNotTheFaultOfTheGroup(t *testing.T) {
	w := newWorld(t, 1)
	w.run(60)
	w.stopped = true
	w.adjust = func(o *Observation) { o.Partitions[0].Log = Log{} }
	w.stays(600, "unknown")
	w.adjust = nil
	w.quiet(80)
	w.second += 600 // the coordinator was frozen
	w.quiet(80)
	w.becomes(20, "stuck!")
	w.adjust = func(o *Observation) { o.Partitions[0].Log = Log{} }
	w.stays(600, "stuck!")
}

func TestBatchJobsAreNoWarning(t *testing.T) {
	for _, period := range []int{30, 60, 300, 3600} {
		for _, running := range []int{3, 20} {
			t.Run(fmt.Sprintf("%d s of %d", running, period), func(t *testing.T) {
				w := newWorld(t, 2)
				w.member = ""
				for i := range 12 {
					w.join(fmt.Sprint("connection ", i))
					w.quiet(running)
					w.commit()
					w.leave(Left, "", 5*time.Minute)
					w.quiet(period - running)
				}
				w.quiet(700)
				w.shows("no members: ", " unread records")
			})
		}
	}
}

func TestOffsetResetIsNoConsumer(t *testing.T) {
	w := newWorld(t, 1)
	w.member = ""
	for range 5 {
		w.stays(600, "no_members")
		w.parts[0].commitTime++ // as from a cluster link
	}
}

func TestDeploymentsAreNoWarning(t *testing.T) {
	w := newWorld(t, 1)
	w.run(30)
	stays := make([]Stay, 50)
	for round, cause := range []Cause{SessionTimeout, Left, Left, Left, SessionTimeout} {
		for i := range stays {
			w.churn.Depart(w.now(), stays[i], Departure{Member: w.self(), Cause: cause, MaxPoll: time.Minute})
			stays[i] = w.churn.Join(w.now(), fmt.Sprint(round, " ", i))
			w.stays(3, "current")
		}
	}
	w.stopped = true // a slow restart, after a wait for the next commit
	w.quiet(55)
	w.join("")
	w.quiet(80)
	w.stopped = false
	w.quiet(60)
}

func TestRepeatedRebalancesNameTheirCause(t *testing.T) {
	const maxPoll = 10 * time.Second
	for name, c := range map[string]struct {
		cause    Cause
		reason   string
		restarts bool
		want     string
	}{
		"Java":         {Left, "consumer poll timeout has expired.", false, "10.0.0.7 exceeded max.poll.interval.ms (10s)"},
		"librdkafka":   {Left, "", false, "probably exceeded max.poll.interval.ms (10s)"},
		"late rejoin":  {RebalanceTimeout, "", false, "did not respond to a rebalance"},
		"killed":       {SessionTimeout, "", true, "stopped sending heartbeats"},
		"crash":        {Left, "closed\n", true, `fails and restarts, with the reason "closed\n"`},
		"silent crash": {Left, "", true, "fails and restarts"},
	} {
		for _, committed := range []int64{0, -1} {
			t.Run(fmt.Sprint(name, ", offset ", committed), func(t *testing.T) {
				w := newWorld(t, 1)
				*w.parts[0] = simulated{end: 5, committed: committed, poison: 0, fromStart: true}
				cycle := func(run func(int)) {
					process := "connection"
					if c.restarts {
						process += fmt.Sprint(w.second)
					}
					w.join(process)
					run(11)
					w.leave(c.cause, c.reason, maxPoll)
					run(6)
				}
				for range 7 {
					cycle(w.run)
				}
				rebalancing := func(seconds int) { w.stays(seconds, "rebalancing!") }
				cycle(rebalancing)
				w.shows(`client "billing" on 10.0.0.7`, c.want, "orders:0 at offset 0")
				w.moveCoordinator()
				for range 10 {
					cycle(rebalancing)
				}
				w.parts[0].poison = -1
				w.join("fixed")
				w.becomes(65, "current")
				w.stays(1000, "current")
				if w.churn.failures != nil || w.churn.restarts != nil || w.churn.suspects != nil {
					t.Errorf("the departures are still in memory: %+v", w.churn)
				}
			})
		}
	}
}

// The new coordinator does not see the first departure of a member that leaves without a reason.
func TestLoopWithoutReasonsSurvivesAMove(t *testing.T) {
	const maxPoll = 300
	w := newWorld(t, 1)
	w.stopped = true
	cycle := func(run func(int), midway func()) {
		w.join("connection")
		run(maxPoll / 2)
		midway()
		run(maxPoll/2 + 1)
		w.leave(Left, "", maxPoll*time.Second)
		run(30)
	}
	for range 4 {
		cycle(w.run, func() {})
	}
	rebalancing := func(seconds int) { w.stays(seconds, "rebalancing!") }
	cycle(rebalancing, w.moveCoordinator)
	for range 3 {
		cycle(func(seconds int) { rebalancing(seconds + 10) }, func() {})
	}

	w.join("connection")
	w.stopped = false
	w.run(5)
	w.moveCoordinator()
	w.becomes(int(maxCycle.Seconds())+2*maxPoll, "current")
}

func TestStuckGroupNamesASingleTimeout(t *testing.T) {
	w := newWorld(t, 1)
	w.stopped = true
	w.run(300)
	w.leave(Left, "consumer poll timeout has expired.", 5*time.Minute)
	w.join("")
	w.stays(30, "stuck!")
	w.shows("exceeded max.poll.interval.ms (5m)")
}

func TestStreamsMayRestoreAfterARebalance(t *testing.T) {
	w := newWorld(t, 1)
	w.adjust = func(o *Observation) { o.Restores = true }
	w.run(60)
	w.join("")
	w.stopped = true
	w.quiet(3000)
	w.shows("may be restoring state")
	w.stopped, w.speed = false, 100
	w.quiet(600)
	w.stopped = true
	w.becomes(105, "stuck!")
}

func TestShareGroup(t *testing.T) {
	w := newWorld(t, 1)
	backoff := false
	w.adjust = func(o *Observation) { // the first record stays in flight
		p := &o.Partitions[0]
		o.Shared, o.Backoff = []Assignment{{"orders", []int32{0}}}, backoff
		p.Completed, p.Committed, p.Next = max(p.Committed-1, 0), 0, 0
	}
	w.run(30)
	w.stays(600, "current")
	w.stopped, backoff = true, true
	w.quiet(600)
	w.shows("redelivery backoff")
	backoff = false
	w.becomes(5, "stuck!")
}

func TestOffsetsOfATopicWithoutSubscribers(t *testing.T) {
	w := newWorld(t, 1)
	stable := true
	w.adjust = func(o *Observation) {
		o.Stable = stable
		o.Partitions = append(o.Partitions, Partition{Topic: "previous", End: 9, Log: Log{Stable: 9, Expiring: true, Known: true}})
	}
	w.run(30)
	w.stays(3600, "unused_offsets")
	w.shows("[previous]")
	if hidden := w.last.Visible(func(topic string) bool { return topic != "previous" }); strings.Contains(fmt.Sprint(*hidden), "previous") {
		t.Errorf("a hidden topic is named: %+v", hidden)
	}
	stable = false // subscriptions are incomplete during a rebalance
	w.stays(10, "current")
}

func TestRetention(t *testing.T) {
	start := func(speed float64) *world {
		w := newWorld(t, 1)
		w.parts[0].end, w.speed = 100_000, speed
		w.adjust = func(o *Observation) { o.Partitions[0].Expiring, o.Partitions[0].ExpiresIn = true, 5400 }
		return w
	}
	w := start(5)
	w.becomes(90, "falling_behind!")
	w.shows("retention can remove unread records in 1h30m")

	w = start(50)
	w.quiet(600)
	w.shows("catching up", "retention can remove")
	w.member = ""
	w.stays(600, "no_members")
	w.shows("retention can remove")
	w.adjust = func(o *Observation) { o.Partitions[0].Start = o.Partitions[0].Committed + 7 }
	w.run(5)
	w.shows("7 offsets were deleted unread")

	w = start(1e6) // old event times
	w.run(30)
	w.stays(600, "current")
	if w.last.RetentionNear {
		t.Errorf("a current group is near retention: %+v", w.last)
	}
}

func TestDiagnosisAndHistoryAreBounded(t *testing.T) {
	w := newWorld(t, 200)
	w.speed = 1000
	w.run(1200)
	if n := len(w.history.trend); n < 2 || n > int(longWindow/checkInterval)+3 {
		t.Errorf("the trend has %d points", n)
	}
	w.stopped = true
	w.becomes(105, "stuck!")
	w.shows("in 200 partitions")
	if len(w.last.Partitions) != MaxListed || len(w.history.Memo("g").Stuck) != MaxListed {
		t.Errorf("%d partitions are listed", len(w.last.Partitions))
	}
	w.parts = w.parts[:1]
	w.run(5)
	if len(w.history.tracks) != 1 {
		t.Errorf("%d tracks for one partition", len(w.history.tracks))
	}
	if m := NewMember("", strings.Repeat("é", 30_000), ""); len(m.ClientID) > maxText+3 {
		t.Errorf("the client id has %d bytes", len(m.ClientID))
	}
}
