package log

import (
	"testing"
	"time"

	"github.com/streambus/streambus/internal/testing/testwait"
)

// idleTimeOnDisk is timeOnDisk without restarts, which seal the active file.
func (c *expiryCase) idleTimeOnDisk() (d time.Duration) {
	const step = 2 * time.Hour
	for ; onDisk(c.w, "secret") && d < oneWeek; d += step {
		c.w.clock.Advance(step)
		runJobs(c.t, c.e)
	}
	return d
}

// newTieredCase has two records in different files, which only an object store still serves. The second one is the secret. Unless sealed
// is set, each expires while its file is the active one.
func newTieredCase(t *testing.T, sealed, sameLimits bool) *expiryCase {
	cfg := LogConfig{Delete: true, Tiered: true, SameLimits: sameLimits, RetentionTime: time.Minute, RetentionBytes: -1, SegmentTime: oneDay}
	c := &expiryCase{t: t, w: newWorld(t), cfg: cfg, options: delaying}
	c.open()
	for i, text := range []string{"older", "secret"} {
		mustAppend(t, c.log(), spec{size: 20, text: text, time: c.w.clock.Now().UnixMilli()})
		mustAppend(t, mustLog(t, c.e, topic(2, 0)), spec{size: 8000})
		if sealed {
			must(t, c.e.sealActive())
		}
		end := offset(i + 1)
		c.log().NoteHighWatermark(end)
		must(t, Carry(c.log()).SetEnd(end))
		c.w.clock.Advance(2 * time.Minute)
		must(t, c.e.Retain())
		must(t, c.e.sealActive())
		if ends := c.log().Ends(); ends.Start != 0 || ends.Local != end {
			t.Fatalf("the log has %+v", ends)
		}
	}
	return c
}

func TestDeletionWithoutLocalRecordsEndsTheDelay(t *testing.T) {
	t.Parallel()
	expired := func(t *testing.T) *expiryCase {
		c := newExpiryCase(t)
		c.expireAndSeal()
		return c
	}
	tiered := func(t *testing.T) *expiryCase { return newTieredCase(t, true, false) }
	tieredEarly := func(t *testing.T) *expiryCase { return newTieredCase(t, false, false) }
	sameLimits := func(t *testing.T) *expiryCase { return newTieredCase(t, true, true) }
	for _, test := range []struct {
		name   string
		setup  func(*testing.T) *expiryCase
		remove func(*expiryCase) error
		delay  time.Duration
	}{
		{"an empty topic", expired, func(c *expiryCase) error { return c.e.DeleteLogs(topic(1, 0)) }, 0},
		{"a tiered topic", tiered, func(c *expiryCase) error { return c.e.DeleteLogs(topic(1, 0)) }, 0},
		{"tiered records", tiered, func(c *expiryCase) error { return c.log().AdvanceStart(2) }, 0},
		{"tiered records of the active file", tieredEarly, func(c *expiryCase) error { return c.log().AdvanceStart(2) }, 0},
		{"tiered records on the leader", tiered, func(c *expiryCase) error { return c.log().FollowStart(2) }, 0},
		{"all tiered records", tiered, func(c *expiryCase) error { return Carry(c.log()).Forget() }, 0},
		{"tiered records, then a restart", tiered, func(c *expiryCase) error { defer c.restart(); return c.log().AdvanceStart(2) }, 0},
		{"tiered retention lowered to the local one", tiered, func(c *expiryCase) error {
			c.cfg.SameLimits = true
			c.restart()
			return c.log().FollowStart(2)
		}, 0},
		{"tiered records that have expired", sameLimits, func(c *expiryCase) error { return c.log().FollowStart(2) }, testExpiryDelay},
		{"older tiered records", tiered, func(c *expiryCase) error { return c.log().FollowStart(1) }, testExpiryDelay},
		{"tiered records older than the active file", tieredEarly, func(c *expiryCase) error { return c.log().FollowStart(1) }, testExpiryDelay},
	} {
		testwait.Run(t, test.name, func(t *testing.T) {
			c := test.setup(t)
			runJobs(t, c.e)
			must(t, test.remove(c))
			if d := c.idleTimeOnDisk(); d <= test.delay || d > test.delay+DefaultDeletionDeadline {
				t.Errorf("the record left the disk after %v, want within the deadline after a delay of %v", d, test.delay)
			}
		})
	}
}

func TestRebuildKeepsTheDeadlineOfAnEarlierIncarnation(t *testing.T) {
	t.Parallel()
	for name, sorted := range map[string]bool{"a WAL file": false, "a sorted file": true} {
		testwait.Run(t, name, func(t *testing.T) {
			c := expiryCaseWith(t, LogConfig{})
			if sorted {
				must(t, c.e.DeleteLogs(topic(1, 0)))
				mustAppend(t, mustLog(t, c.e, topic(1, 0)), spec{size: 20, text: "secret"})
				mustAppend(t, mustLog(t, c.e, topic(2, 0)), spec{size: 8000})
				mustAppend(t, mustLog(t, c.e, topic(3, 0)), spec{})
				mustAppend(t, mustLog(t, c.e, topic(4, 0)), spec{size: 100}) // a short run, which shares the secret's file
				must(t, c.e.DeleteLogs(topic(3, 0)))
				must(t, c.e.sealActive())
				c.w.clock.Advance(DefaultDeletionDeadline)
				runJobs(t, c.e)
				if c.e.Stats().Compacted < 16000 {
					t.Fatal("the files were not copied")
				}
			}
			must(t, c.e.DeleteLogs(topic(1, 0)))
			mustLog(t, c.e, topic(1, 0))
			must(t, c.e.sealActive())
			must(t, c.e.unlink.run())
			flush(t, c.e)
			c.w = c.w.crashed(true)
			c.open()
			if d := c.idleTimeOnDisk(); d == 0 || d > DefaultDeletionDeadline {
				t.Errorf("the record left the disk after %v", d)
			}
		})
	}
}
