package partition

import (
	"errors"
	"math"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/streambus/streambus/internal/testing/testwait"
	"github.com/streambus/streambus/log"
)

// The scrubber or a recovery has found the copy corrupt, while the log is intact.
func TestCorruptCopyDoesNotReplaceTheLog(t *testing.T) {
	testwait.Bubble(t, func(t *testing.T) {
		n := startTwoDirs(t, "always")
		p := n.one("t")
		const victim = "corrupt-in-the-copy"
		n.send(p, -1, batch(victim)).waitOK()
		for range 40 {
			n.send(p, -1, batch(strings.Repeat("a", 40_000))).waitOK()
		}
		want := n.all(p)
		n.manager.moveThrottle.set(1) // enough for one chunk
		n.move(p, "other")
		testwait.Idle(t, "one piece is copied", func() bool { _, _, lag, _ := p.Moving(); return lag < 41 && lag > 0 })
		n.must(n.dirs[1].Engine.Flush())
		corruptWAL(t, n.mem, "other", victim)
		if err := p.moving().log.CheckAt(0, 1); !errors.Is(err, log.ErrCorrupt) {
			t.Fatalf("check of the copy: %v", err)
		}

		n.manager.moveThrottle.set(math.MaxInt64)
		n.advance(2 * time.Second)
		n.inOne(p, "other")
		if got := n.all(p); !slices.Equal(got, want) {
			t.Errorf("%d of %d records", len(got), len(want))
		}
	})
}
