package log

import (
	"fmt"
	"math/rand/v2"
	"strings"
	"sync"
	"sync/atomic"
	"testing"

	"github.com/streambus/streambus/internal/system/env"
)

// readMeter counts the reads of WAL files and sorted files. It models a page cache that is empty after reset, and never evicts.
type readMeter struct {
	env.FS
	bytes atomic.Int64

	mu        sync.Mutex
	cached    map[cachePage]bool
	diskReads int // reads and prefetches that missed the cache
}

type cachePage struct {
	file string
	n    int64
}

func (m *readMeter) reset() {
	m.bytes.Store(0)
	m.mu.Lock()
	defer m.mu.Unlock()
	m.cached = map[cachePage]bool{}
	m.diskReads = 0
}

func (m *readMeter) Open(name string) (env.File, error) {
	f, err := m.FS.Open(name)
	if err != nil || !strings.Contains(name, "/"+walDir+"/") {
		return f, err
	}
	return &meteredFile{f, m}, nil
}

func (m *readMeter) Create(name string) (env.File, error) {
	f, err := m.FS.Create(name)
	if err != nil {
		return nil, err
	}
	return &meteredFile{f, m}, nil
}

type meteredFile struct {
	env.File
	meter *readMeter
}

func (f *meteredFile) ReadAt(p []byte, off int64) (int, error) {
	f.meter.bytes.Add(int64(len(p)))
	f.Prefetch(off, int64(len(p)))
	return f.File.ReadAt(p, off)
}

func (f *meteredFile) Prefetch(off, length int64) {
	m := f.meter
	m.mu.Lock()
	defer m.mu.Unlock()
	before := len(m.cached)
	for n := off / 4096; n*4096 < off+length; n++ {
		m.cached[cachePage{f.Name(), n}] = true
	}
	if len(m.cached) > before {
		m.diskReads++
	}
}

// interleave appends batches of 1 KB to random logs, each in a frame of its own, and seals them.
func interleave(t *testing.T, e *Engine, logs []*Log, batches int) {
	t.Helper()
	r := rand.New(rand.NewPCG(1, 2))
	batch := spec{size: 1000}.batch(t)
	var written sync.WaitGroup
	for batches > 0 {
		for _, i := range r.Perm(len(logs))[:min(len(logs), batches)] {
			written.Add(1)
			_, err := logs[i].Append(Append{Data: append([]byte(nil), batch...), Done: func(error) { written.Done() }})
			must(t, err)
			batches--
		}
		written.Wait()
	}
	must(t, e.sealActive())
}

func createLogs(t *testing.T, e *Engine, n, partitions int) []*Log {
	t.Helper()
	ids := make([]tp, partitions)
	for i := range ids {
		ids[i] = topic(n, int32(i))
	}
	logs, err := e.CreateLogs(ids, LogConfig{})
	must(t, err)
	return logs
}

// The input is about 32 times the copy buffer, as in the largest step with default sizes.
func TestCopyingReadsItsInputOnce(t *testing.T) {
	needsPlainBuild(t)
	t.Parallel()
	const batches = 30_000
	for _, c := range []struct {
		partitions int
		reclaim    bool
	}{{300, false}, {3000, false}, {30_000, false}, {3000, true}} {
		t.Run(fmt.Sprintf("%+v", c), func(t *testing.T) {
			if testing.Short() && c.partitions > 3000 {
				t.Skip("creates 30,000 logs")
			}
			w := newWorld(t)
			index := &indexMeter{FS: w.fault}
			meter := &readMeter{FS: index}
			meter.reset()
			e := w.open(func(o *Options) {
				o.Env.FS = meter
				o.MaintenanceInterval = 1 << 60
				o.FlushPolicy = FlushNever
				o.FileBytes = 8 << 20
				o.SortedFileBytes = 15 << 20
				o.CopyBufferBytes = 1 << 20
			})
			logs := createLogs(t, e, 1, c.partitions)
			interleave(t, e, logs, batches)
			if c.reclaim {
				var ids []tp
				for _, l := range logs[:len(logs)*6/10] {
					ids = append(ids, l.id)
				}
				must(t, e.DeleteLogs(ids...))
				must(t, e.sealActive())
			}
			live := e.Stats().LiveBytes
			meter.reset()
			index.read.Store(0)
			must(t, e.Compact())
			copied, read := e.Stats().Compacted, meter.bytes.Load()
			t.Logf("%d live bytes, %d copied, %d read, %d disk reads, %d of the index", live, copied, read, meter.diskReads, index.read.Load())
			if index.read.Load() > copied {
				t.Errorf("copying %d bytes read %d of the index", copied, index.read.Load())
			}
			if copied < live*8/10 || copied > live {
				t.Fatalf("%d of %d live bytes were copied", copied, live)
			}
			if read < copied || read > copied*3/2 {
				t.Errorf("copying %d bytes read %d", copied, read)
			}
			if meter.diskReads > batches/50 {
				t.Errorf("%d disk reads for %d batches", meter.diskReads, batches)
			}
		})
	}
}

func TestSortingStepFitsThePageCache(t *testing.T) {
	t.Parallel()
	const cache = 2 << 20
	e := newWorld(t).open(func(o *Options) {
		o.MaintenanceInterval = 1 << 60
		o.FlushPolicy = FlushNever
		o.FileBytes = cache / 4
		o.PageCacheBytes = cache
	})
	interleave(t, e, createLogs(t, e, 1, 100), 5000)
	more, err := e.rewrite.round(false)
	must(t, err)
	if copied := e.Stats().Compacted; !more || copied < cache/4 || copied > cache/2 {
		t.Errorf("a step copied %d bytes with a page cache of %d", copied, cache)
	}
}
