package log

import (
	"runtime"
	"slices"
	"testing"
	"time"

	"github.com/streambus/streambus/internal/system/env"
	"github.com/streambus/streambus/internal/testing/testwait"
	"github.com/streambus/streambus/log/internal/stored"
)

// The engine's background work must not block appends, or take the processors from them.

func TestASealTakesNoMemoryForAFrame(t *testing.T) {
	testwait.Bubble(t, func(t *testing.T) {
		const frames = 100_000
		e := newWorld(t).open(nil)
		c := capture{log: mustLog(t, e, topic(1, 0)), changes: noChanges, meta: []byte{1}}
		for o := range offset(frames) {
			c.entries = append(c.entries, stored.Entry{Base: o + 1, Last: o + 1, File: 7, Length: 100})
		}
		b := e.seal.newChange()
		b.f = &file{id: 7}
		var before, after runtime.MemStats
		runtime.ReadMemStats(&before)
		if err := b.addCapture(&c); err != nil {
			t.Fatal(err)
		}
		runtime.ReadMemStats(&after)
		if each := (after.TotalAlloc - before.TotalAlloc) / frames; each > 10 {
			t.Errorf("%d bytes for each frame", each)
		}
	})
}

func TestLogsThatFillAlikeDoNotGrowTogether(t *testing.T) {
	logs, pos := make([]unsealed, 200), uint32(0)
	for n := range 2000 {
		grown := 0
		for i := range logs {
			capacity := cap(logs[i].entries)
			pos += 232
			if logs[i].add(stored.Entry{Pos: pos}); cap(logs[i].entries) != capacity {
				grown++
			}
		}
		if n > 100 && grown > len(logs)/10 {
			t.Fatalf("%d of %d logs grew at entry %d", grown, len(logs), n)
		}
	}
}

// reservingFS records the size of each preallocation.
type reservingFS struct {
	env.FS
	steps *[]int64
}

type reservingFile struct {
	env.File
	steps *[]int64
}

func (f reservingFS) Create(name string) (env.File, error) {
	h, err := f.FS.Create(name)
	return reservingFile{h, f.steps}, err
}

func (f reservingFile) Preallocate(_, n int64) error {
	*f.steps = append(*f.steps, n)
	return nil
}

func TestPreallocationFollowsWriteRate(t *testing.T) {
	testwait.Bubble(t, func(t *testing.T) {
		w := newWorld(t)
		var steps []int64
		w.fault = env.NewFaultFS(reservingFS{w.mem, &steps})
		e := w.open(func(o *Options) { o.FileBytes, o.FlushPolicy, o.MaintenanceInterval = 64<<20, FlushNever, time.Hour })
		l := mustLog(t, e, topic(1, 0))
		write := func(megabytes int, each time.Duration) {
			for range 2 * megabytes {
				w.advance(each / 2)
				mustAppend(t, l, spec{size: 512 << 10})
			}
		}
		if write(8, time.Second); slices.Max(steps) != minPreallocation {
			t.Errorf("for 1 MB/s: %v", steps)
		}
		if write(12, time.Millisecond); steps[len(steps)-1] < 8<<20 {
			t.Errorf("for 1 GB/s: %v", steps)
		}
		if write(20, time.Second); steps[len(steps)-1] != minPreallocation {
			t.Errorf("for 1 MB/s again: %v", steps)
		}
	})
}

// A sealed file keeps what was reserved for it.
func TestNoPreallocationBeyondFileEnd(t *testing.T) {
	testwait.Bubble(t, func(t *testing.T) {
		const fileBytes = 5 << 20
		w := newWorld(t)
		var steps []int64
		w.fault = env.NewFaultFS(reservingFS{w.mem, &steps})
		e := w.open(func(o *Options) { o.FileBytes, o.FlushPolicy, o.MaintenanceInterval = fileBytes, FlushNever, time.Hour })
		l := mustLog(t, e, topic(1, 0))
		for range 60 {
			mustAppend(t, l, spec{size: 512 << 10})
		}
		files := int64(position(e.write.publishedEnd.Load()).File())
		var sum int64
		for _, n := range steps {
			sum += n
		}
		if sum > files*(fileBytes+minPreallocation) { // the space for its header is preallocated twice
			t.Errorf("%d files have got %v", files, steps)
		}
	})
}
