package log

import (
	"testing"
	"time"

	"github.com/streambus/streambus/internal/testing/testwait"
)

// expiryCase is a secret record in a file that stays mostly live, so that only the deletion deadline removes it from the disk.
type expiryCase struct {
	t       *testing.T
	w       *world
	e       *Engine
	cfg     LogConfig
	options func(*Options)
}

const testExpiryDelay = 3 * oneDay

func delaying(o *Options) {
	manual(o)
	o.ExpiryDelay = testExpiryDelay
}

func newExpiryCase(t *testing.T) *expiryCase {
	return expiryCaseWith(t, LogConfig{Delete: true, RetentionTime: oneDay, RetentionBytes: -1, SegmentTime: oneDay})
}

func expiryCaseWith(t *testing.T, cfg LogConfig) *expiryCase {
	c := &expiryCase{t: t, w: newWorld(t), cfg: cfg, options: delaying}
	c.open()
	mustAppend(t, c.log(), spec{n: 1, size: 20, text: "secret", time: testTime.UnixMilli()})
	mustAppend(t, mustLog(t, c.e, topic(2, 0)), spec{size: 8000})
	must(t, c.e.sealActive())
	c.log().NoteHighWatermark(1)
	return c
}

func (c *expiryCase) open() {
	c.e = c.w.open(c.options)
	_, err := c.e.CreateLog(topic(1, 0), c.cfg)
	must(c.t, err)
}

func (c *expiryCase) restart() {
	closeEngine(c.t, c.e)
	c.open()
}

func (c *expiryCase) log() *Log { return c.e.lookup(topic(1, 0)) }

func (c *expiryCase) expire() {
	c.w.clock.Advance(oneDay + time.Second)
	c.retain()
}

func (c *expiryCase) retain() {
	c.t.Helper()
	must(c.t, c.e.Retain())
	if start := c.log().Ends().Start; start != 1 {
		c.t.Fatalf("the log starts at %d", start)
	}
}

// expireAndSeal puts the expiry into the index.
func (c *expiryCase) expireAndSeal() {
	c.expire()
	must(c.t, c.e.sealActive())
}

// timeOnDisk returns how long the secret stays on the disk. The engine restarts daily, which must not start the deadline again.
func (c *expiryCase) timeOnDisk() (d time.Duration) {
	const step = 2 * time.Hour
	for ; onDisk(c.w, "secret") && d < 3*oneWeek; d += step {
		if d%oneDay == 3*step {
			c.restart()
		}
		c.w.clock.Advance(step)
		runJobs(c.t, c.e)
	}
	return d
}

func TestOnlyExpiryDelaysTheDeletionDeadline(t *testing.T) {
	t.Parallel()
	strict := func(o *Options) { manual(o); o.ExpiryDelay = -1 }
	for _, test := range []struct {
		name   string
		remove func(*expiryCase)
		delay  time.Duration
	}{
		{"expiry", (*expiryCase).expire, testExpiryDelay},
		{"expiry after a restart", func(c *expiryCase) { c.restart(); c.expire() }, testExpiryDelay},
		{"expiry by size", func(c *expiryCase) {
			c.cfg.RetentionBytes = 0
			*c = *expiryCaseWith(c.t, c.cfg)
			c.retain()
		}, testExpiryDelay},
		{"expiry on the leader", func(c *expiryCase) {
			c.w.clock.Advance(oneDay - time.Second) // this clock is behind
			must(c.t, c.log().FollowStart(1))
		}, testExpiryDelay},
		{"expiry with the default delay", func(c *expiryCase) { c.options = manual; c.restart(); c.expire() }, oneWeek - DefaultDeletionDeadline},
		{"expiry, then deletion of another topic", func(c *expiryCase) {
			c.expireAndSeal()
			other := mustLog(c.t, c.e, topic(3, 0))
			mustAppend(c.t, other, spec{})
			must(c.t, other.AdvanceStart(1))
			must(c.t, c.e.sealActive())
			must(c.t, c.e.DeleteLogs(other.id))
		}, testExpiryDelay},

		{"strict setting", func(c *expiryCase) { c.options = strict; c.restart(); c.expire() }, 0},
		{"strict setting after the expiry", func(c *expiryCase) { c.expire(); c.options = strict; c.restart() }, 0},
		{"deletion of records that are due", func(c *expiryCase) {
			c.w.clock.Advance(2 * oneDay)
			must(c.t, c.log().AdvanceStart(1))
		}, 0},
		{"deletion on the leader", func(c *expiryCase) { must(c.t, c.log().FollowStart(1)) }, 0},
		{"deletion on the leader within a due segment", func(c *expiryCase) {
			mustAppend(c.t, c.log(), spec{time: testTime.UnixMilli()})
			c.log().NoteHighWatermark(2)
			c.w.clock.Advance(2 * oneDay)
			must(c.t, c.log().FollowStart(1))
		}, 0},
		{"expiry, then deletion of the topic", func(c *expiryCase) {
			c.expire()
			c.restart()
			must(c.t, c.e.DeleteLogs(topic(1, 0)))
		}, 0},
		{"expiry, then deletion of later records", func(c *expiryCase) {
			c.expireAndSeal()
			mustAppend(c.t, c.log(), spec{})
			must(c.t, c.log().AdvanceStart(2))
		}, 0},
		{"lowered retention.ms", func(c *expiryCase) {
			lowered := c.cfg
			lowered.RetentionTime = time.Second
			c.log().SetConfig(lowered)
			c.w.clock.Advance(time.Minute)
			c.retain()
			c.log().SetConfig(c.cfg)
		}, 0},
		{"lowered retention.bytes", func(c *expiryCase) { c.cfg.RetentionBytes = 0; c.log().SetConfig(c.cfg); c.retain() }, 0},
		{"retention lowered before a restart", func(c *expiryCase) {
			c.cfg.RetentionTime /= 2
			c.log().SetConfig(c.cfg)
			mustAppend(c.t, c.log(), spec{time: testTime.Add(oneWeek).UnixMilli()})
			c.restart()
			c.expire()
		}, 0},
		{"retention lowered while stopped", func(c *expiryCase) { c.cfg.RetentionTime /= 2; c.restart(); c.expire() }, 0},
		{"deletion, then a crash", func(c *expiryCase) {
			must(c.t, c.log().AdvanceStart(1))
			c.w = c.w.crashed(false)
			c.open()
		}, 0},
		{"expiry, then a lost index", func(c *expiryCase) {
			c.expireAndSeal()
			c.w = c.w.crashed(true)
			c.open()
		}, 0},
	} {
		testwait.Run(t, test.name, func(t *testing.T) {
			c := newExpiryCase(t)
			test.remove(c)
			if d := c.timeOnDisk(); d <= test.delay || d > test.delay+DefaultDeletionDeadline {
				t.Errorf("the record left the disk after %v, want within the deadline after a delay of %v", d, test.delay)
			}
		})
	}
}

func TestLowSpaceReclaimsExpiredRecordsAtOnce(t *testing.T) {
	testwait.Run(t, "a file that waits for retention", func(t *testing.T) {
		w := newWorld(t)
		e := w.open(func(o *Options) { manual(o); o.ReserveBytes = 1 << 20 })
		logs, err := e.CreateLogs([]tp{topic(1, 0), topic(1, 1)}, timeLimit(oneDay))
		must(t, err)
		mustAppend(t, logs[0], spec{size: 6000, text: "expired", time: testTime.UnixMilli()})
		mustAppend(t, logs[1], spec{size: 6000, time: testTime.Add(time.Hour).UnixMilli()})
		logs[0].NoteHighWatermark(1)
		w.clock.Advance(oneDay + time.Second)
		must(t, e.Retain())
		runJobs(t, e)
		if s := e.Stats(); s.Compacted > 0 || s.Backlog.DeadBytes < 6000 {
			t.Fatalf("%d bytes copied and %d dead with plenty of space", s.Compacted, s.Backlog.DeadBytes)
		}
		w.mem.SetUsage(2<<20, 1<<30)
		runJobs(t, e)
		if onDisk(w, "expired") {
			t.Error("the space was not reclaimed")
		}
	})
}
