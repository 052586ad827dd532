package log

import (
	"encoding/binary"
	"errors"
	"fmt"
	"maps"
	"math/rand/v2"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/streambus/streambus/internal/testing/testwait"
	"github.com/streambus/streambus/log/internal/format"
	"github.com/streambus/streambus/log/internal/index"
	"github.com/streambus/streambus/log/internal/parity"
)

// dirCopy has the contents of a directory's files, by name.
type dirCopy map[string][]byte

func copyDir(w *world, dir string) dirCopy {
	names, err := w.mem.List(filepath.Join(testDir, dir))
	must(w.t, err)
	files := dirCopy{}
	for _, name := range names {
		files[name] = mustRead(w, filepath.Join(testDir, dir, name))
	}
	return files
}

// with returns a copy of the machine in which a directory has other files.
func (w *world) with(dir string, files dirCopy) *world {
	w = w.crashed(false)
	dir = filepath.Join(testDir, dir)
	must(w.t, errors.Join(w.mem.RemoveAll(dir), w.mem.MkdirAll(dir), w.mem.SyncDir(testDir)))
	for name, data := range files {
		must(w.t, w.mem.WriteFileAtomic(filepath.Join(dir, name), data))
	}
	return w
}

// history is a directory with a random past, and the indexes that it had on the way.
type history struct {
	w       *world
	want    map[tp]string
	indexes []dirCopy
}

// randomHistory ends with a clean shutdown or with a power failure, depending on the seed.
func randomHistory(t *testing.T, seed uint64) (h history) {
	s := &simulation{t: t, w: newWorld(t), rng: rand.New(rand.NewPCG(seed, 7)), now: model{}}
	s.w.rand.s = seed // for the directory's ID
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
	snapshot := func() {
		synctest.Wait()
		h.indexes = append(h.indexes, copyDir(s.w.crashed(false), index.DirName))
	}
	for i := range 120 {
		s.step()
		if i%15 == 0 || i > 115 {
			snapshot()
		}
	}
	l := logWith(t, s.e, 9, byKey)
	for range 2 {
		story(t, s.w, l, s.rng, 10)
		s.append()
		must(t, s.e.sealActive())
		snapshot()
		mustClean(t, s.e)
		snapshot()
		mustRewrite(t, s.e)
	}
	var err error
	h.want, err = describeLogs(s.e)
	must(t, err)
	flush(t, s.e)
	synctest.Wait()
	h.w = s.w
	if seed%2 == 0 {
		h.w = s.w.crashed(false)
	}
	s.stop()
	return h
}

// mustServeAll starts the engine and lets it remove files. It then checks that those which remain suffice for a rebuild.
func mustServeAll(t *testing.T, what string, w *world, want map[tp]string) (rebuilt bool) {
	t.Helper()
	e, _, err := w.tryOpen(func(o *Options) {
		manual(o)
		o.Events.Corruption = func(c *CorruptionError) { t.Errorf("%s: a data file is blamed: %v", what, c) }
	})
	if err != nil {
		t.Fatalf("%s: %v", what, err)
	}
	rebuilt = e.Recovery().Rebuilt
	must(t, errors.Join(index.RetryRepaired(e.Compact), index.RetryRepaired(e.unlink.run)))
	wantLogs(t, what, e, want)
	if d := e.FileFaults(); len(d.Corrupt)+len(d.SetAside) > 0 {
		t.Errorf("%s: %+v", what, d)
	}
	closeEngine(t, e)
	e = w.crashed(true).open(manual)
	wantLogs(t, what+", after a rebuild", e, want)
	closeEngine(t, e)
	return rebuilt
}

func problemsOf(t *testing.T, w *world) string {
	t.Helper()
	report, err := Verify(w.mem, testDir)
	must(t, err)
	if len(report.Problems) == 0 {
		return ""
	}
	return errors.Join(report.Problems...).Error()
}

func TestOlderIndexLosesNothing(t *testing.T) {
	t.Parallel()
	for seed := range uint64(scaled(18)) {
		testwait.Bubble(t, func(t *testing.T) {
			h := randomHistory(t, seed)
			if mustServeAll(t, "the current index", h.w.crashed(false), h.want) {
				t.Errorf("seed %d: the current index was rebuilt", seed)
			}
			detected := 0
			for i, older := range h.indexes {
				w, what := h.w.with(index.DirName, older), fmt.Sprintf("seed %d, index %d", seed, i)
				problems := problemsOf(t, w)
				rebuilt := mustServeAll(t, what, w, h.want)
				if (rebuilt && !strings.Contains(problems, "the index is")) || strings.Contains(problems, "corrupt: ") {
					t.Errorf("%s: rebuilt: %v, but verify reports %q", what, rebuilt, problems)
				}
				if strings.Contains(problems, errIndexOutdated.Error()) {
					detected++
				}
			}
			if detected == 0 {
				t.Errorf("seed %d: no index was outdated", seed)
			}
		})
	}
}

// indexFileKind is "sst", "parity", "MANIFEST", "OPTIONS", "LOCK", or that of a marker.
func indexFileKind(name string) string {
	if strings.HasPrefix(name, "marker.") {
		return strings.Split(name, ".")[1]
	}
	name, _, _ = strings.Cut(name, "-")
	return name[strings.LastIndex(name, ".")+1:]
}

func (d dirCopy) namesOf(kind string) []string {
	return slices.DeleteFunc(slices.Sorted(maps.Keys(d)), func(name string) bool { return indexFileKind(name) != kind })
}

func TestCorruptionOfEachKindOfIndexFileLosesNothing(t *testing.T) {
	t.Parallel()
	for seed := range uint64(scaled(6)) {
		testwait.Bubble(t, func(t *testing.T) {
			h := randomHistory(t, seed+3)
			current, older := copyDir(h.w, index.DirName), h.indexes[len(h.indexes)-2]
			foreign := copyDir(randomHistory(t, seed+100).w, index.DirName)
			mustServeAll(t, "the index of another directory", h.w.with(index.DirName, foreign), h.want)
			contentOf := func(other dirCopy, name string) []byte {
				names := other.namesOf(indexFileKind(name))
				if _, same := other[name]; same || len(names) == 0 {
					return other[name]
				}
				return other[names[len(names)-1]]
			}
			changes := map[string]func(d dirCopy, name string){
				"removed":     func(d dirCopy, name string) { delete(d, name) },
				"emptied":     func(d dirCopy, name string) { d[name] = nil },
				"truncated":   func(d dirCopy, name string) { d[name] = d[name][:len(d[name])*3/4] },
				"zeroed":      func(d dirCopy, name string) { d[name] = make([]byte, len(d[name])) },
				"half zeroed": func(d dirCopy, name string) { d[name] = slices.Clone(d[name]); clear(d[name][:len(d[name])/2]) },
				"replaced":    func(d dirCopy, name string) { d[name] = contentOf(foreign, name) },
				"aged":        func(d dirCopy, name string) { d[name] = contentOf(older, name) },
				"aged with its name": func(d dirCopy, name string) {
					delete(d, name)
					for _, old := range older.namesOf(indexFileKind(name)) {
						d[old] = older[old]
					}
				},
			}
			for _, kind := range []string{"sst", "parity", "MANIFEST", "OPTIONS", "manifest", "format-version", "LOCK"} {
				names := current.namesOf(kind)
				if len(names) == 0 && kind != "LOCK" && kind != "parity" {
					t.Errorf("no file of kind %s in %v", kind, slices.Collect(maps.Keys(current)))
				}
				for _, name := range names[max(len(names)-2, 0):] {
					for _, how := range slices.Sorted(maps.Keys(changes)) {
						files := maps.Clone(current)
						changes[how](files, name)
						mustServeAll(t, fmt.Sprintf("seed %d, %s %s", seed, name, how), h.w.with(index.DirName, files), h.want)
					}
				}
			}
		})
	}
}

func TestStartRebuildsASmallIndexWhoseEntriesAreCorrupt(t *testing.T) {
	t.Parallel()
	testwait.Bubble(t, func(t *testing.T) {
		w, path, want := largeTable(t)
		files := copyDir(w, index.DirName)
		table := files[filepath.Base(path)]
		clear(table[len(table)/8 : len(table)/8+9*parity.PageBytes])
		if !mustServeAll(t, "zeroed entries", w.with(index.DirName, files), want) {
			t.Error("the index was not rebuilt")
		}
	})
}

// Pebble takes zeros at the end of its MANIFEST for a torn write, and opens the state before them. Here that precedes the commit of a
// sorted file, whose sources are gone.
func TestLostManifestRecordIsNotBlamedOnDataFiles(t *testing.T) {
	t.Parallel()
	testwait.Bubble(t, func(t *testing.T) {
		w := newWorld(t)
		e := w.open(manual)
		fillForSorting(t, e, "", 1)
		synctest.Wait()
		tables := copyDir(w, index.DirName) // a compaction may remove them
		mustRewrite(t, e)
		want, err := describeLogs(e)
		must(t, err)
		flush(t, e)
		synctest.Wait()
		must(t, w.mem.SyncDir(e.files.dir))
		w = w.crashed(false)
		files := copyDir(w, index.DirName)
		for _, name := range tables.namesOf("sst") {
			files[name] = tables[name]
		}
		names := files.namesOf("MANIFEST")
		manifest := files[names[len(names)-1]]
		outdated := 0
		const headerLen = 7
		for pos := 0; pos < len(manifest); pos += headerLen + int(binary.LittleEndian.Uint16(manifest[pos+4:])) {
			files[names[len(names)-1]] = append(slices.Clone(manifest[:pos]), make([]byte, len(manifest)-pos)...)
			lost := w.with(index.DirName, files)
			if strings.Contains(problemsOf(t, lost), "which is no longer part of the WAL") {
				outdated++
			}
			mustServeAll(t, fmt.Sprint("zeros from byte ", pos), lost, want)
		}
		if outdated == 0 {
			t.Error("no state of the index has needed an unlinked file")
		}
	})
}

// A clone has the directory's ID, and files with the same numbers.
func TestIndexOfACloneIsRebuilt(t *testing.T) {
	t.Parallel()
	testwait.Bubble(t, func(t *testing.T) {
		base := newWorld(t)
		e := base.open(manual)
		fillForSorting(t, e, "", 1)
		closeEngine(t, e)
		diverge := func(files, size int) (*world, map[tp]string) {
			w := base.crashed(false)
			e := w.open(manual)
			for i := range files {
				if i > 0 {
					must(t, e.sealActive())
				}
				mustAppend(t, mustLog(t, e, topic(1, 0)), spec{size: size})
			}
			want, err := describeLogs(e)
			must(t, err)
			closeEngine(t, e)
			return w, want
		}
		for _, files := range [][2]int{{1, 1}, {2, 2}, {3, 2}} {
			w, want := diverge(files[0], 2000)
			clone, _ := diverge(files[1], 100)
			if !mustServeAll(t, fmt.Sprint("files ", files), w.with(index.DirName, copyDir(clone, index.DirName)), want) {
				t.Errorf("files %v: the index was not rebuilt", files)
			}
		}
	})
}

// The index is the only evidence that the WAL had more files. Once that loss is accepted, it must not make the remaining ones look dead.
func TestOlderWALIsReportedAndThenServed(t *testing.T) {
	t.Parallel()
	testwait.Bubble(t, func(t *testing.T) {
		w := newWorld(t)
		e := w.open(manual)
		fillForSorting(t, e, "", 1)
		want := contents(t, e)
		closeEngine(t, e)
		older := copyDir(w, walDir)
		e = w.open(manual)
		mustAppend(t, mustLog(t, e, topic(1, 0)), spec{})
		mustRewrite(t, e)
		closeEngine(t, e)
		w = w.with(walDir, older)
		for range 2 {
			if _, _, err := w.tryOpen(manual); !errors.Is(err, ErrCorrupt) {
				t.Fatalf("the start has returned %v", err)
			}
		}
		e = w.open(acceptingCorruption)
		must(t, e.unlink.run())
		mustEqual(t, "accepted", contents(t, e), want)
		if !e.opts.Directory.LostRecords() {
			t.Error("the loss is not recorded")
		}
	})
}

func TestMissingFileThatTheWALNeedsKeepsTheIndex(t *testing.T) {
	t.Parallel()
	testwait.Bubble(t, func(t *testing.T) {
		w, e, file := sortedDirectory(t)
		must(t, w.mem.Remove(e.filePath(format.FileSorted, file.ID)))
		_, _, err := w.tryOpen(func(o *Options) {
			o.Events.IndexRebuilt = func(reason error) { t.Errorf("the index was deleted: %v", reason) }
		})
		if !errors.Is(err, ErrCorrupt) {
			t.Errorf("the start has returned %v", err)
		}
	})
}

func TestIndexThatMissesOnlyWholeFilesIsUpdated(t *testing.T) {
	t.Parallel()
	testwait.Bubble(t, func(t *testing.T) {
		w := newWorld(t)
		closeEngine(t, w.open(manual))
		older := copyDir(w, index.DirName)
		e := w.open(manual)
		mustAppend(t, mustLog(t, e, topic(1, 0)), spec{})
		want, err := describeLogs(e)
		must(t, err)
		closeEngine(t, e)
		w = w.with(index.DirName, older)
		if problems := problemsOf(t, w); !strings.Contains(problems, "the index is outdated") {
			t.Errorf("verify reports %q", problems)
		}
		if mustServeAll(t, "the older index", w, want) {
			t.Error("the index was rebuilt")
		}
	})
}
