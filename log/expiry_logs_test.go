package log

import (
	"testing"
	"time"

	"github.com/streambus/streambus/internal/testing/testwait"
)

// deletionCase has a secret in a small log, whose files are shared with a large log.
type deletionCase struct {
	t             *testing.T
	w             *world
	e             *Engine
	options       func(*Options)
	deleted, kept *Log
}

func newDeletionCase(t *testing.T, erases bool, options func(*Options)) *deletionCase {
	c := &deletionCase{t: t, w: newWorld(t), options: options}
	if erases {
		c.w.erasing(sectorBytes)
	}
	c.e = c.w.open(options)
	c.deleted = logWith(t, c.e, 1, LogConfig{Delete: true, RetentionTime: oneDay, RetentionBytes: -1, SegmentTime: oneDay})
	c.kept = mustLog(t, c.e, topic(2, 0))
	return c
}

// fill adds a WAL file.
func (c *deletionCase) fill() {
	mustAppend(c.t, c.deleted, spec{n: 1, size: 20, text: "secret", time: testTime.UnixMilli()})
	mustAppend(c.t, c.kept, spec{n: 1, size: 8000})
	must(c.t, c.e.sealActive())
}

func (c *deletionCase) delete() { must(c.t, c.e.DeleteLogs(c.deleted.id)) }

func (c *deletionCase) pass(d time.Duration) {
	const step = 10 * time.Second
	for range d / step {
		c.w.advance(step)
		runJobs(c.t, c.e)
	}
}

func TestDeletedLogLeavesTheDiskWithinMinutes(t *testing.T) {
	t.Parallel()
	sorted := func(c *deletionCase) {
		for range 12 {
			c.fill()
		}
		runJobs(c.t, c.e)
	}
	for name, remove := range map[string]func(*deletionCase){
		"active file": func(c *deletionCase) {
			mustAppend(c.t, c.deleted, spec{n: 1, size: 20, text: "secret"})
			mustAppend(c.t, c.kept, spec{n: 1, size: 8000})
			c.delete()
		},
		"sealed file":             func(c *deletionCase) { c.fill(); c.delete() },
		"sorted files and spares": func(c *deletionCase) { sorted(c); c.delete() },
		"records deleted before": func(c *deletionCase) {
			c.fill()
			must(c.t, c.deleted.AdvanceStart(1))
			must(c.t, c.e.sealActive())
			c.delete()
		},
		"records expired before": func(c *deletionCase) {
			c.fill()
			c.deleted.NoteHighWatermark(1)
			c.w.advance(2 * oneDay)
			must(c.t, c.e.Retain())
			must(c.t, c.e.sealActive())
			c.delete()
		},
		"restart": func(c *deletionCase) {
			sorted(c)
			c.delete()
			closeEngine(c.t, c.e)
			c.e = c.w.open(c.options)
		},
		"crash": func(c *deletionCase) {
			sorted(c)
			c.delete()
			flush(c.t, c.e)
			c.w = c.w.crashed(false)
			c.e = c.w.open(c.options)
		},
	} {
		testwait.Run(t, name, func(t *testing.T) {
			for _, erases := range []bool{false, true} {
				c := newDeletionCase(t, erases, func(o *Options) { manual(o); o.SortedFileBytes = 64 << 10 })
				remove(c)
				want := contents(t, c.e)
				c.pass(2 * time.Minute)
				if onDisk(c.w, "secret") {
					t.Errorf("with erasure %t, the record is still on the disk", erases)
				}
				mustEqual(t, name, contents(t, c.w.crashed(true).open(manual)), want)
			}
		})
	}
}

func TestLargeCopyForADeletedLogWaitsForTheDeadline(t *testing.T) {
	t.Parallel()
	const files, fileBytes = 20, 256 << 10
	for _, erases := range []bool{false, true} {
		testwait.Bubble(t, func(t *testing.T) {
			c := newDeletionCase(t, true, func(o *Options) { realBlocks(o); o.SortedFileBytes = 2 * fileBytes })
			if !erases {
				c.w.mem.SetHoleAlignment(0)
			}
			for range files {
				mustAppend(t, c.kept, spec{n: 1, size: fileBytes - 10_000})
				c.fill()
			}
			runJobs(t, c.e)
			before := c.e.Stats().Compacted
			c.delete()
			c.pass(2 * time.Minute)
			copied := c.e.Stats().Compacted - before
			if onDisk(c.w, "secret") == erases || copied > 2*earlyCopyFiles*fileBytes || (erases && copied > 0) {
				t.Errorf("with erasure %t, %d bytes were copied, and the record is on the disk: %t", erases, copied, onDisk(c.w, "secret"))
			}
			c.w.advance(DefaultDeletionDeadline / 2)
			c.pass(time.Minute)
			if onDisk(c.w, "secret") {
				t.Errorf("with erasure %t, the record has missed its deadline", erases)
			}
		})
	}
}
