package diagnosis

import (
	"testing"
	"time"
)

func TestMemberThatHangsUntilItLeavesStaysStuck(t *testing.T) {
	const maxPoll = 5 * time.Minute
	for _, committed := range []int64{0, -1} {
		start := func(seconds int, reason string) *world {
			w := newWorld(t, 1)
			w.produce, *w.parts[0] = steady(0), simulated{end: 5, committed: committed, fromStart: true}
			w.join("")
			w.run(seconds)
			w.leave(Left, reason, maxPoll)
			return w
		}
		for reason, want := range map[string]string{"consumer poll timeout has expired.": "10.0.0.7 exceeded", "": "probably exceeded"} {
			w := start(301, reason)
			w.stays(400, "stuck!")
			w.moveCoordinator()
			w.stays(490, "stuck!")
			w.shows(want+" max.poll.interval.ms (5m)", "orders:0 at offset 0")
			w.becomes(20, "no_members")

			w = start(301, reason)
			w.stays(10, "stuck!")
			w.parts[0].committed = 1 // the operator skips the record
			w.stays(600, "no_members")
		}
		start(200, "").stays(600, "no_members") // the operator stops it
		start(301, "the consumer is being closed").stays(600, "no_members")
	}
}
