package log

import (
	"errors"
	"fmt"
	"io/fs"
	"maps"
	"math/rand/v2"
	"path/filepath"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"syscall"
	"testing"
	"time"

	"github.com/cockroachdb/pebble/v2/vfs"

	"github.com/streambus/streambus/internal/disk/pebbledb"
	"github.com/streambus/streambus/internal/system/env"
	"github.com/streambus/streambus/internal/testing/testwait"
	"github.com/streambus/streambus/kafkaproto"
	"github.com/streambus/streambus/log/internal/index"
	"github.com/streambus/streambus/log/internal/parity"
)

// randomDirectory returns a stopped directory with a random history, and a description of its logs. That has been compared with the model
// of the metamorphic test. It has deletions, truncations, transactions, tiered and compacted logs, WAL files and sorted files. Depending on
// the seed, it also has erased frames or linked files.
func randomDirectory(t *testing.T, seed uint64) (*world, map[tp]string) {
	s := &simulation{t: t, w: newWorld(t), rng: rand.New(rand.NewPCG(seed, 1)), now: model{}}
	s.options = func(o *Options) { o.FileBytes = 4 << 10 }
	s.cfg = LogConfig{SegmentBytes: 2000, SegmentTime: time.Minute}
	switch seed % 3 {
	case 1:
		s.w.erasing(16)
	case 2:
		s.importLogs()
	}
	s.reopen()
	s.durable()
	for range 150 {
		s.step()
	}
	s.rewrite()
	s.compare(s.now)
	l := logWith(t, s.e, 9, byKey)
	for pass := range 4 {
		s.w.advance(time.Hour) // the cleaner removes the oldest markers
		mustAppend(t, l, spec{pid: int64(7 + pass), txn: true, key: "aborted"})
		endTxn(t, l, kafkaproto.ControlAbort, kafkaproto.ProducerID(7+pass), 1)
		story(t, s.w, l, s.rng, 10)
		must(t, s.e.sealActive())
		mustClean(t, s.e)
		s.append()
		s.truncate()
	}
	must(t, s.e.unlink.run())
	want, err := describeLogs(s.e)
	must(t, err)
	s.stop()
	return s.w, want
}

// describeLogs reads everything that clients can see.
func describeLogs(e *Engine) (map[tp]string, error) {
	all := map[tp]string{}
	for _, id := range e.Logs() {
		l, _ := e.Log(id)
		l.RepairOnce() // as a node does, because a rebuild can reopen a transaction whose records are gone
		ends := l.Ends()
		var batches []modelBatch
		for b, err := range l.Batches(ends.Local, ends.Written) {
			if err != nil {
				return nil, err
			}
			batches = append(batches, modelBatchOf(b))
		}
		aborted, err := l.Aborted(ends.Local, ends.Written)
		if err != nil {
			return nil, err
		}
		newest, _, err := l.FindMaxTimestamp(ends.Written)
		if err != nil {
			return nil, err
		}
		epoch, _ := l.LatestEpoch()
		all[id] = fmt.Sprint(ends.Start, ends.Local, ends.Next, batches, aborted, newest, epoch, l.LastStable(ends.Written))
	}
	return all, e.Failed()
}

func wantLogs(t *testing.T, when string, e *Engine, want map[tp]string) {
	t.Helper()
	var got map[tp]string
	err := index.RetryRepaired(func() (err error) {
		got, err = describeLogs(e)
		return err
	})
	if err != nil || !maps.Equal(got, want) {
		t.Fatalf("%s: %v\n got %v\nwant %v", when, err, got, want)
	}
}

func indexPaths(t *testing.T, w *world, suffix string) (paths []string) {
	dir := filepath.Join(testDir, index.DirName)
	names, err := w.mem.List(dir)
	must(t, err)
	for _, name := range names {
		if strings.HasSuffix(name, suffix) {
			paths = append(paths, filepath.Join(dir, name))
		}
	}
	return paths
}

// bitsToFlip returns random bits of a file, half of them near its end, where a table has its index blocks and its footer.
func bitsToFlip(rng *rand.Rand, size, n int) (bits []int64) {
	for i := 0; i < n && size > 0; i++ {
		bits = append(bits, int64(8*size-1-rng.IntN(8*min(size, []int{size, 64, size, 1000}[i%4]))))
	}
	return bits
}

func TestFlippedIndexBitsAreRepaired(t *testing.T) {
	for seed := range uint64(3) {
		t.Run(fmt.Sprint(seed), func(t *testing.T) {
			t.Parallel()
			testwait.Bubble(t, func(t *testing.T) {
				original, want := randomDirectory(t, *flagSeed+seed)
				rng := rand.New(rand.NewPCG(seed, 2))
				repairs := 0
				for _, path := range indexPaths(t, original, "") {
					for _, bit := range bitsToFlip(rng, len(mustRead(original, path)), max(scaled(*flagFlips)/3, 4)) {
						when := fmt.Sprintf("bit %d of %s", bit, path)
						w := original.crashed(false)
						flipBit(w, path, bit)
						e := w.open(manual)
						wantLogs(t, when, e, want)
						// Background jobs rely on the index to decide which files are dead.
						expireDeletions(e)
						must(t, index.RetryRepaired(func() error { return errors.Join(e.Compact(), e.unlink.run()) }))
						wantLogs(t, when, e, want)
						isTable := strings.Contains(path, pebbledb.TableSuffix)
						if e.Stats().IndexCorrupt || isTable && e.Recovery().Rebuilt {
							t.Errorf("%s needs a rebuild", when)
						}
						closeEngine(t, e)
						repairs += e.tables.Repairs()
					}
				}
				if repairs == 0 {
					t.Error("nothing was repaired")
				}
			})
		})
	}
}

// Tables of an earlier release have no parity at first.
func TestFlippedIndexBitsWithoutParityLeadToRebuild(t *testing.T) {
	t.Parallel()
	testwait.Bubble(t, func(t *testing.T) {
		original, want := randomDirectory(t, *flagSeed)
		for _, path := range indexPaths(t, original, parityFileSuffix) {
			must(t, errors.Join(original.mem.Remove(path), original.mem.SyncDir(filepath.Dir(path))))
		}
		rng := rand.New(rand.NewPCG(*flagSeed, 2))
		for _, path := range indexPaths(t, original, pebbledb.TableSuffix) {
			for _, bit := range bitsToFlip(rng, len(mustRead(original, path)), max(scaled(*flagFlips)/3, 4)) {
				when := fmt.Sprintf("bit %d of %s", bit, path)
				w := original.crashed(false)
				flipBit(w, path, bit)
				e := w.open(func(o *Options) { o.verifiedIndexBytes = 1 })
				w.advance(time.Second) // finds it without a read
				if !e.Recovery().Rebuilt {
					got, err := describeLogs(e)
					if !e.Stats().IndexCorrupt || err == nil && !maps.Equal(got, want) {
						t.Fatalf("%s is not noticed: %v", when, err)
					}
					_ = e.Close() // its seal may need the corrupt block
					e = w.crashed(false).open(manual)
				}
				wantLogs(t, when, e, want)
				if !e.Recovery().Rebuilt || e.Stats().IndexCorrupt {
					t.Errorf("%s: %+v", when, e.Recovery())
				}
				closeEngine(t, e)
			}
		}
	})
}

// largeTable returns a stopped directory whose largest table has many blocks with entries. A start reads none of them.
func largeTable(t *testing.T) (w *world, path string, want map[tp]string) {
	w = newWorld(t)
	e := w.open(manualWithLargeFiles)
	rng := rand.New(rand.NewPCG(1, 1))
	for i := range 5000 {
		mustAppend(t, mustLog(t, e, topic(1, int32(i%10))), spec{size: rng.IntN(200), time: rng.Int64N(1 << 40)})
	}
	want, err := describeLogs(e)
	must(t, err)
	closeEngine(t, e)
	x := openBareIndex(t, w.mem, testDir)
	must(t, errors.Join(rawIndex(x).Compact(t.Context(), []byte{0}, []byte{0xff}), x.Close())) // or the next start might replace the table
	e.tables.Close()
	size := func(path string) int { return len(mustRead(w, path)) }
	return w, slices.MaxFunc(indexPaths(t, w, pebbledb.TableSuffix), func(a, b string) int { return size(a) - size(b) }), want
}

const entryBit = 8 * (2*parity.PageBytes + 100)

func TestRepairOfIndexTable(t *testing.T) {
	t.Parallel()
	testwait.Bubble(t, func(t *testing.T) {
		original, path, want := largeTable(t)
		intact := string(mustRead(original, path))
		openCorrupt := func() (*world, *Engine) {
			w := original.crashed(false)
			e := w.open(manual)
			flipBit(w, path, entryBit)
			return w, e
		}
		wantRepaired := func(when string, w *world, e *Engine) {
			t.Helper()
			if string(mustRead(w.crashed(false), path)) != intact || e.Stats().IndexCorrupt || e.Recovery().Rebuilt {
				t.Errorf("%s: the table is not repaired: %+v", when, e.Recovery())
			}
		}

		w, e := openCorrupt()
		written := 0
		w.fault.Set(env.FaultHooks{WriteVAt: func(_ string, _ int64, n int) (int, error) { written += n; return n, nil }})
		if _, err := describeLogs(e); !errors.Is(err, kafkaproto.ErrKafkaStorageError) || written != parity.PageBytes {
			t.Errorf("the first read has written %d bytes: %v", written, err)
		}
		w.fault.Set(env.FaultHooks{})
		wantRepaired("read", w, e)
		wantLogs(t, "read", e, want)

		_, e = openCorrupt()
		must(t, e.DeleteLogs(topic(1, 9)))
		for _, l := range e.all() { // the writer and the sealer must not fail
			must(t, index.RetryRepaired(func() error { return l.AdvanceStart(250) }))
			must(t, index.RetryRepaired(func() error { return l.Truncate(251) }))
		}
		must(t, e.sealActive())
		must(t, index.RetryRepaired(func() error { return rawIndex(e.index).Compact(t.Context(), []byte{0}, []byte{0xff}) }))
		if e.tables.Repairs() != 1 || e.Stats().IndexCorrupt {
			t.Errorf("changes have caused %d repairs", e.tables.Repairs())
		}

		_, e = openCorrupt()
		must(t, e.sealActive())
		mustAppend(t, mustLog(t, e, topic(1, 0)), spec{})
		must(t, e.sealActive())
		must(t, index.RetryRepaired(func() error { return rawIndex(e.index).Compact(t.Context(), []byte{0}, []byte{0xff}) }))
		if e.tables.Repairs() != 1 || e.Stats().IndexCorrupt {
			t.Errorf("a compaction has caused %d repairs", e.tables.Repairs())
		}

		w, e = openCorrupt()
		e.tables.Scrub(nil, func(int64) bool { return true })
		wantRepaired("scrub", w, e)
		flipBit(w, path+parityFileSuffix, 200)
		e.tables.Scrub(nil, func(int64) bool { return true })
		must(t, e.tables.Update(nil, e.mayWriteParity))
		flipBit(w, path, entryBit)
		scrubbed(t, w, e)
		wantRepaired("scrub after corrupt parity", w, e)

		// No bit of the table's version has a checksum.
		for bit := range 8 {
			w := original.crashed(false)
			flipBit(w, path, int64(8*(len(intact)-12)+bit))
			wantRepaired("version", w, w.open(manual))
		}

		w, e = openCorrupt()
		flipBit(w, path, entryBit+8*8*parity.PageBytes)
		notified := false
		e.OnIndexCorrupt(func() { notified = true })
		if _, err := describeLogs(e); !errors.Is(err, index.ErrLost) || !notified {
			t.Errorf("two pages of a stripe: %v", err)
		}
		wantLogs(t, "two pages of a stripe", w.crashed(false).open(manual), want)

		// Each write fails in turn, and the machine crashes.
		tear := func(_ string, _ int64, n int) (int, error) { return n / 100, syscall.EIO }
		for _, hooks := range []env.FaultHooks{{WriteVAt: tear}, {SyncData: func(string) error { return syscall.EIO }}} {
			w, e = openCorrupt()
			w.fault.Set(hooks)
			if _, err := describeLogs(e); !errors.Is(err, pebbledb.ErrRetry) {
				t.Errorf("a failed repair: %v", err)
			}
			w.fault.Set(env.FaultHooks{})
			crashed := w.on(w.mem.CrashClone(vfs.CrashCloneCfg{}))
			for w, e := range map[*world]*Engine{w: e, crashed: crashed.open(manual)} {
				wantLogs(t, "a failed repair", e, want)
				if string(mustRead(w, path)) != intact || e.Stats().IndexCorrupt || e.Recovery().Rebuilt {
					t.Error("a failed repair is not repeated")
				}
			}
		}
	})
}

func TestParityFollowsTheTables(t *testing.T) {
	t.Parallel()
	testwait.Bubble(t, func(t *testing.T) {
		w := newWorld(t)
		e := w.open(nil)
		for range 10 {
			mustAppend(t, mustLog(t, e, topic(1, 0)), spec{})
			must(t, e.sealActive())
			w.advance(time.Second)
			w.advance(time.Second) // for the compactions that follow
			want, err := rawIndex(e.index).Tables()
			must(t, err)
			for i := range want {
				want[i] = filepath.Join(testDir, index.DirName, want[i]+parityFileSuffix)
			}
			slices.Sort(want)
			if got := indexPaths(t, w, parityFileSuffix); !slices.Equal(got, want) {
				t.Fatalf("got %v, want %v", got, want)
			}
		}
		var writes atomic.Int32
		w.fault.Set(env.FaultHooks{Create: func(string) error { writes.Add(1); return nil }})
		w.advance(time.Minute)
		if writes.Load() > 0 {
			t.Error("an idle directory writes files")
		}
	})
}

// badSectors fails the reads of some pages of a file, as the operating system does, until they are written.
type badSectors struct {
	env.FS
	path  string
	pages *sync.Map // of int64, and hardLinked if the file is
	// fails, unless nil, replaces pages. direct reads bypass the page cache.
	fails  func(page int64, direct bool) error
	direct bool
}

type hardLinked struct{}

func (b badSectors) check(off int64, n int) error {
	for page := off / parity.PageBytes; page*parity.PageBytes < off+int64(n); page++ {
		var err error
		if b.fails != nil {
			err = b.fails(page, b.direct)
		} else if _, bad := b.pages.Load(page); bad && b.direct {
			err = syscall.ENODATA
		} else if bad {
			err = syscall.EIO
		}
		if err != nil {
			return &fs.PathError{Op: "read", Path: b.path, Err: err}
		}
	}
	return nil
}

func (b badSectors) wrap(open func(string) (env.File, error), name string) (env.File, error) {
	f, err := open(name)
	if err != nil || name != b.path {
		return f, err
	}
	return badSectorsFile{f, b}, nil
}

func (b badSectors) Open(name string) (env.File, error) { return b.wrap(b.FS.Open, name) }

func (b badSectors) OpenDisk(name string) (env.File, error) {
	b.direct = true
	return b.wrap(b.FS.OpenDisk, name)
}

func (b badSectors) OpenReadWrite(name string) (env.File, error) {
	if _, linked := b.pages.Load(hardLinked{}); linked && name == b.path {
		return nil, env.ErrHardLinked
	}
	return b.wrap(b.FS.OpenReadWrite, name)
}

func (b badSectors) VFS() vfs.FS { return badSectorsVFS{b.FS.VFS(), b} }

type badSectorsFile struct {
	env.File
	b badSectors
}

func (f badSectorsFile) ReadAt(p []byte, off int64) (int, error) {
	if err := f.b.check(off, len(p)); err != nil {
		return 0, err
	}
	return f.File.ReadAt(p, off)
}

func (f badSectorsFile) WriteVAt(bufs [][]byte, off int64) (int, error) {
	f.b.pages.Delete(off / parity.PageBytes)
	return f.File.WriteVAt(bufs, off)
}

type badSectorsVFS struct {
	vfs.FS
	b badSectors
}

func (v badSectorsVFS) Open(name string, o ...vfs.OpenOption) (vfs.File, error) {
	f, err := v.FS.Open(name, o...)
	if err != nil || name != v.b.path {
		return f, err
	}
	return badSectorsVFSFile{f, v.b}, nil
}

type badSectorsVFSFile struct {
	vfs.File
	b badSectors
}

func (f badSectorsVFSFile) ReadAt(p []byte, off int64) (int, error) {
	if err := f.b.check(off, len(p)); err != nil {
		return 0, err
	}
	return f.File.ReadAt(p, off)
}

func TestBadSectorsOfTheIndex(t *testing.T) {
	t.Parallel()
	testwait.Bubble(t, func(t *testing.T) {
		original, path, want := largeTable(t)
		open := func(bad ...int64) (*world, *Engine, *sync.Map) {
			w, pages := original.crashed(false), new(sync.Map)
			e := w.open(func(o *Options) {
				manual(o)
				o.Env.FS = badSectors{FS: o.Env.FS, path: path, pages: pages}
			})
			for _, page := range bad {
				pages.Store(page, true)
			}
			return w, e, pages
		}

		_, e, _ := open(2)
		wantLogs(t, "one sector", e, want)
		if e.tables.Repairs() != 1 || e.Stats().IndexCorrupt {
			t.Errorf("a read has caused %d repairs", e.tables.Repairs())
		}

		_, e, _ = open(2, 3)
		e.tables.Scrub(nil, func(int64) bool { return true })
		if _, err := describeLogs(e); err != nil || e.tables.Repairs() != 1 {
			t.Errorf("the scrubber has made %d repairs: %v", e.tables.Repairs(), err)
		}

		w, e, _ := open(2, 10)
		if _, err := describeLogs(e); err == nil || !e.Stats().IndexCorrupt {
			t.Errorf("two sectors of a stripe are not reported: %v", err)
		}
		wantLogs(t, "two sectors of a stripe", w.crashed(false).open(manual), want)

		_, e, pages := open(2)
		pages.Store(hardLinked{}, true)
		_, _ = describeLogs(e) // replaces the table, but not the one that Pebble has open
		if _, err := describeLogs(e); err == nil || !e.Stats().IndexCorrupt {
			t.Errorf("a sector of a hard-linked table is not reported: %v", err)
		}

		_, e, pages = open()
		for page := range int64(len(mustRead(original, path)) / parity.PageBytes) {
			pages.Store(page+1, true)
		}
		must(t, e.DeleteLogs(e.Logs()...))
		if err := e.sealActive(); err == nil || !errors.Is(e.Failed(), index.ErrLost) {
			t.Errorf("a seal that can never succeed: %v; the engine: %v", err, e.Failed())
		}

		_, e, pages = open()
		for page := range int64(len(mustRead(original, path))/parity.PageBytes + 1) {
			pages.Store(page, true)
		}
		if _, err := describeLogs(e); !errors.Is(err, syscall.EIO) || e.Stats().IndexCorrupt {
			t.Errorf("an outage of the disk: %v", err)
		}
		pages.Clear()
		wantLogs(t, "after an outage of the disk", e, want)

		var reads atomic.Int64
		for name, fails := range map[string]func(page int64, direct bool) bool{
			"the page cache has the first page": func(page int64, direct bool) bool { return page > 0 || direct },
			"it ends during the repair":         func(int64, bool) bool { return reads.Add(1) <= 12 },
		} {
			var outage atomic.Bool
			e := original.crashed(false).open(func(o *Options) {
				manual(o)
				o.Env.FS = badSectors{FS: o.Env.FS, path: path, pages: new(sync.Map), fails: func(page int64, direct bool) error {
					if outage.Load() && fails(page, direct) {
						return syscall.EIO
					}
					return nil
				}}
			})
			outage.Store(true)
			if _, err := describeLogs(e); !errors.Is(err, syscall.EIO) || e.Stats().IndexCorrupt {
				t.Errorf("an outage, and %s: %v; rebuild: %v", name, err, e.Stats().IndexCorrupt)
			}
			outage.Store(false)
			wantLogs(t, name, e, want)
		}
	})
}
