package log

import (
	"bytes"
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

	"github.com/streambus/streambus/internal/system/env"
	"github.com/streambus/streambus/internal/testing/testwait"
	"github.com/streambus/streambus/kafkaproto"
	"github.com/streambus/streambus/log/internal/compaction"
	"github.com/streambus/streambus/log/internal/format"
	"github.com/streambus/streambus/log/internal/index"
	"github.com/streambus/streambus/log/internal/indexkey"
	"github.com/streambus/streambus/log/internal/stored"
)

func countSegmentReads(w *world) *atomic.Int64 {
	var n atomic.Int64
	w.fault.Set(env.FaultHooks{ReadAt: func(name string, _ int64) error {
		if strings.HasSuffix(name, ".linked") || strings.HasSuffix(name, ".log") {
			n.Add(1)
		}
		return nil
	}})
	return &n
}

func TestImportAndRetentionReadNoBatchAndLeaveKafkasFiles(t *testing.T) {
	testwait.Bubble(t, func(t *testing.T) {
		w := newWorld(t)
		k := plainKafkaLog(w, 4, 10, 10)
		before, reads := mustRead(w, k.Segments[0].Path), countSegmentReads(w)
		e, l := k.open()
		l.SetConfig(LogConfig{Delete: true, RetentionTime: -1, RetentionBytes: 2 * k.Segments[0].Bytes, SegmentBytes: 1 << 30})
		must(t, e.Retain())
		if l.Ends().Start != 60 || reads.Load() > 0 || e.Stats().Linked.Files != 2 {
			t.Errorf("%+v after %d reads, %+v", l.Ends(), reads.Load(), e.Stats().Linked)
		}
		if _, err := w.mem.Size(e.linked.path(1)); !errors.Is(err, fs.ErrNotExist) || !bytes.Equal(mustRead(w, k.Segments[0].Path), before) {
			t.Errorf("the link is still there (%v), or Kafka's file has changed", err)
		}
		wantBatches(t, readAll(t, l, 60, 500), k.batches[20:])
		held := e.opts.Directory.KafkaHoldsRoom()
		must(t, FinishImport(w.mem, testDir))
		if !held || e.opts.Directory.KafkaHoldsRoom() {
			t.Error("Kafka holds the space until the import is finished, and no longer")
		}
	})
}

func TestFirstReaderOfALinkedFileReadsLittleOfIt(t *testing.T) {
	testwait.Bubble(t, func(t *testing.T) {
		w := newWorld(t)
		k := plainKafkaLog(w, 1, 2000, 1400) // 8 MiB: 520 reads of all headers
		_, l := k.open()
		reads := countSegmentReads(w)
		wantBatches(t, readAll(t, l, k.End-1, 1), k.batches[1999:])
		found, _, err := l.FindTimestamp(k.batches[1900].MaxTimestamp(), k.End)
		if err != nil || found.Offset != 5700 || reads.Load() > 100 {
			t.Errorf("%+v, %v after %d reads", found, err, reads.Load())
		}
	})
}

func TestOnlyImportedDirectoriesHaveTheNewerVersions(t *testing.T) {
	testwait.Bubble(t, func(t *testing.T) {
		for imported, want := range map[bool]string{false: "version=1 3", true: "version=2 4"} {
			w := newWorld(t)
			if imported {
				mustImport(w)
			}
			e := w.open(nil)
			must(t, e.opts.Directory.SetClusterID("c"))
			v, err := rawIndex(e.index).Get([]byte{indexkey.Engine})
			must(t, err)
			if got := fmt.Sprintf("%.9s %d", mustRead(w, filepath.Join(testDir, metaFile)), v[0]); got != want {
				t.Errorf("imported %v: %s, want %s", imported, got, want)
			}
		}
	})
}

func TestImportKeepsProducersAndTransactions(t *testing.T) {
	testwait.Bubble(t, func(t *testing.T) {
		w := newWorld(t)
		k := plainKafkaLog(w, 1, 10, 10)
		k.Aborted = []AbortedTxn{{Producer: 9, First: 3, Last: 8, LastStable: 9}}
		k.Producers = []ProducerState{
			{ID: 7, LastSequence: 2, OffsetDelta: 2, LastOffset: 11, TxnStart: -1},
			{ID: 7, LastSequence: 5, OffsetDelta: 2, LastOffset: 14, TxnStart: -1},
			{ID: 8, LastSequence: -1, LastOffset: 17, TxnStart: 15},
		}
		_, l := k.open()
		check := func(l *Log, importedEnd offset) {
			t.Helper()
			aborted, err := l.Aborted(0, 30)
			must(t, err)
			again := mustAppend(t, l, spec{n: 3, pid: 7, leader: 6})
			end, _ := l.ImportedEnd()
			if !slices.Equal(aborted, k.Aborted) || !again.Duplicate || again.First != 9 || l.LastStable(21) != 15 || end != importedEnd {
				t.Errorf("aborted %v, sent again %+v, stable below %d, imported up to %d", aborted, again, l.LastStable(21), end)
			}
		}
		check(l, 30)
		must(t, l.Truncate(22)) // inside the entry that has the marker
		mustAppend(t, l, spec{n: 20, leader: 6})
		flush(t, l.e)
		check(l, 21)
		for _, lost := range []bool{false, true} {
			_, l := k.openOn(w.crashed(lost))
			check(l, 21)
		}
		must(t, l.e.DeleteLogs(k.ID))
		if _, imported := mustLog(t, l.e, k.ID).ImportedEnd(); imported {
			t.Error("a log that was made again counts as imported")
		}
	})
}

func TestImportRejectsInvalidLogs(t *testing.T) {
	testwait.Bubble(t, func(t *testing.T) {
		for name, spoil := range map[string]func(*kafkaLog){
			"start after end":    func(k *kafkaLog) { k.Start = k.End + 1 },
			"segments disorder":  func(k *kafkaLog) { slices.Reverse(k.Segments) },
			"segment after end":  func(k *kafkaLog) { k.End = 2 },
			"segment too large":  func(k *kafkaLog) { k.Segments[0].Bytes = 1 << 32 },
			"directory was used": func(k *kafkaLog) { closeEngine(t, k.w.open(nil)) },
		} {
			k := plainKafkaLog(newWorld(t), 2, 2, 1)
			spoil(k)
			if err := tryImport(k.w, ImportOptions{}, k); err == nil || k.w.open(nil).opts.Directory.Imported() {
				t.Errorf("%s: %v, or the directory has changed", name, err)
			}
		}
	})
}

// crashesDuring returns what a loss of power may leave before each creation and each sync of work.
func crashesDuring(w *world, seed uint64, work func()) []*env.MemFS {
	var mu sync.Mutex
	var clones []*env.MemFS
	rng := rand.New(rand.NewPCG(seed, 2))
	crash := func(string) error {
		mu.Lock()
		defer mu.Unlock()
		clones = append(clones, w.mem.Crash(rng.IntN(3)*50, rng))
		return nil
	}
	w.fault.Set(env.FaultHooks{Create: crash, SyncData: crash, SyncDir: crash, VFSSync: crash})
	work()
	w.fault.Set(env.FaultHooks{})
	_ = crash("")
	mu.Lock()
	defer mu.Unlock()
	return clones
}

func TestCrashDuringImportLeavesAllOrNothing(t *testing.T) {
	testwait.Bubble(t, func(t *testing.T) {
		for _, o := range []ImportOptions{{}, {Copy: true}} {
			w := newWorld(t)
			k := plainKafkaLog(w, 3, 5, 10)
			seen := map[string]int{}
			for _, clone := range crashesDuring(w, 1, func() { must(t, tryImport(w, o, k)) }) {
				e, d, err := w.on(clone).tryOpen(nil)
				if errors.Is(err, ErrImportUnfinished) {
					seen["refused"]++
					continue
				}
				if must(t, err); d.Imported() {
					seen["whole"]++
					wantBatches(t, readAll(t, mustLog(t, e, k.ID), 0, 1000), k.batches)
				}
				closeEngine(t, e)
			}
			if len(seen) != 2 {
				t.Errorf("copy %v: %v", o.Copy, seen)
			}
		}
	})
}

func keyedKafkaLog(w *world, rng *rand.Rand) *kafkaLog {
	k := newKafkaLog(w, topic(1, 0), 0)
	for range 4 {
		k.End += offset(rng.IntN(3))
		for range 20 {
			b := kafkaproto.NewBuilder()
			b.Append(kafkaproto.Record{Timestamp: 1, Key: fmt.Append(nil, rng.IntN(30)), Value: fmt.Appendf(nil, "%0100d", rng.Int())})
			batch, err := b.Batch()
			must(w.t, err)
			k.add(batch)
		}
		k.End += offset(rng.IntN(3))
		k.roll()
	}
	return k
}

func TestCrashDuringCompactionOfLinkedFilesKeepsEachKey(t *testing.T) {
	testwait.Bubble(t, func(t *testing.T) {
		for seed := range uint64(max(*flagSeeds/6, 2)) {
			w, rng := newWorld(t), rand.New(rand.NewPCG(seed, 3))
			k := keyedKafkaLog(w, rng)
			mustImport(w, k)
			e := w.open(func(o *Options) { o.SortedFileBytes, o.CleanMapBytes = 4<<10, int64(seed%2)*28*compaction.SlotBytes })
			l, err := e.CreateLog(k.ID, byKey)
			must(t, err)
			must(t, l.Truncate(k.End-offset(rng.IntN(30))))
			write(t, l, testTime, "1", "new")
			must(t, e.sealActive())
			want, _, _ := lastValues(t, l)
			for i, clone := range crashesDuring(w, seed, func() { mustClean(t, e) }) {
				if skipsCrashPoint(i) {
					continue
				}
				if rng.IntN(2) == 0 {
					must(t, clone.RemoveAll(filepath.Join(testDir, index.DirName)))
				}
				e, again := k.openOn(w.on(clone))
				if got, _, _ := lastValues(t, again); !maps.Equal(got, want) || again.Ends().Next != l.Ends().Next {
					t.Fatalf("seed %d, crash %d: %+v, %v, want %v", seed, i, again.Ends(), got, want)
				}
				closeEngine(t, e)
			}
			for _, lost := range []bool{false, true} {
				e, l := k.openOn(w.crashed(lost))
				if got, n, _ := lastValues(t, l); !maps.Equal(got, want) || n != len(want) || e.Stats().Linked.Files > 0 {
					t.Errorf("seed %d: %d records for %d keys, %+v", seed, n, len(want), e.Stats().Linked)
				}
			}
		}
	})
}

func TestImportedActiveSegmentIsNotCompacted(t *testing.T) {
	testwait.Bubble(t, func(t *testing.T) {
		k := keyedKafkaLog(newWorld(t), rand.New(rand.NewPCG(1, 1)))
		k.Cleaned = k.Segments[3].Base
		e, l := k.open()
		l.SetConfig(byKey)
		mustClean(t, e)
		wantBatches(t, readAll(t, l, 0, 1000), k.batches)
	})
}

// A reader's cursor has an entry that may be replaced by entries with other bounds.
func TestReaderRepeatsNothingAfterChunksChange(t *testing.T) {
	testwait.Bubble(t, func(t *testing.T) {
		k := plainKafkaLog(newWorld(t), 1, 42, 10)
		e, l := k.open()
		var cursor Cursor
		r, err := l.Read(ReadRequest{UpTo: k.End, MaxBytes: 1, MinOneBatch: true, Cursor: &cursor})
		must(t, err)
		r.Release()
		if must(t, e.CheckLinked(nil)); e.linked.cached(1)[0].Last == cursor.entry.Last {
			t.Fatal("the bounds are the same")
		}
		r, err = l.Read(ReadRequest{From: r.Next, UpTo: k.End, MaxBytes: 1 << 20, Cursor: &cursor})
		must(t, err)
		defer r.Release()
		wantBatches(t, batchesOf(t, r), k.batches[1:])
	})
}

func TestFirstCheckFindsEachFlippedBitOfABatch(t *testing.T) {
	testwait.Bubble(t, func(t *testing.T) {
		k := plainKafkaLog(newWorld(t), 1, 12, 4)
		e, _ := k.open()
		for _, i := range []int{0, 5, 11} {
			b := k.batches[i]
			for bit := range len(b) * 8 {
				if inEpoch := bit/8 >= 12 && bit/8 < 16; inEpoch && i != 5 {
					continue // an epoch needs both neighbours
				}
				k.flip(i, bit)
				chunks, err := e.linked.scan(e.linked.file(1), unpaced)
				must(t, err)
				bad := slices.DeleteFunc(chunks, func(p linkedChunk) bool { return p.corruption == corruptionNone })
				if len(bad) != 1 || bad[0].Base != b.BaseOffset() || bad[0].Last != b.LastOffset() {
					t.Errorf("batch %d, bit %d: %+v", i, bit, bad)
				}
				k.flip(i, bit)
			}
		}
	})
}

func TestFirstCheckAcceptsTheEpochsOfOldLogs(t *testing.T) {
	testwait.Bubble(t, func(t *testing.T) {
		k := newKafkaLog(newWorld(t), topic(1, 0), 0)
		for _, k.epoch = range []kafkaproto.LeaderEpoch{-1, 0, -1, 1, 7, 7, 2, 2, 3} {
			k.add(spec{}.batch(t))
		}
		k.roll()
		e, _ := k.open()
		must(t, e.CheckLinked(nil))
	})
}

func wantUnchecked(w *world, want int) {
	w.t.Helper()
	if n, _, err := Unchecked(w.mem, testDir); n != want || err != nil {
		w.t.Errorf("%d files are unchecked, want %d: %v", n, want, err)
	}
}

// wantHole checks that reads succeed up to a hole, and fail at it.
func wantHole(t *testing.T, l *Log, before []kafkaproto.Batch) {
	t.Helper()
	r, err := l.Read(ReadRequest{UpTo: 1 << 60, MaxBytes: 1 << 20})
	must(t, err)
	defer r.Release()
	wantBatches(t, batchesOf(t, r), before)
	if _, err := l.Read(ReadRequest{From: r.Next, UpTo: 1 << 60, MaxBytes: 1 << 20}); !errors.Is(err, ErrCorrupt) {
		t.Errorf("read at %d: %v", r.Next, err)
	}
}

func TestCorruptLinkedFileIsNotServedAndCanBeRepaired(t *testing.T) {
	for name, bit := range map[string]int{"record": 70 * 8, "base offset": 61, "length": 8*8 + 3} {
		testwait.Run(t, name, func(t *testing.T) {
			w := newWorld(t)
			k := plainKafkaLog(w, 3, 20, 10)
			k.flip(27, bit)
			e, _ := k.open()
			wantUnchecked(w, 3)
			if corrupt, _ := scrubbed(t, w, e); !slices.Equal(slices.Compact(corrupt), []found{{k.ID, 81}}) {
				t.Fatalf("the scrubber found %v", corrupt)
			}
			wantUnchecked(w, 1)
			closeEngine(t, e)
			if report, err := Verify(w.mem, testDir); err != nil || len(report.Problems) != 1 {
				t.Errorf("verify: %v, %v", report.Problems, err)
			}
			e, l := k.openOn(w)
			wantHole(t, l, k.batches[:27])
			wantBatches(t, readAll(t, l, 84, 1000), k.batches[28:])
			if err := l.CheckAt(0, 1<<20); !errors.Is(err, ErrCorrupt) {
				t.Errorf("check: %v", err)
			}
			hole, _ := l.FirstHole()
			must(t, l.Truncate(hole))
			_, err := l.Append(Append{Data: slices.Concat(k.batches[27:]...), Follower: true, Origin: OriginReplication})
			must(t, errors.Join(err, e.sealActive()))
			_, err = linkCheck{e, unpaced}.passIfRepaired(2)
			must(t, err)
			wantUnchecked(w, 0)
			closeEngine(t, e)
			if report, err := Verify(w.mem, testDir); err != nil || len(report.Problems) > 0 {
				t.Errorf("verify: %v, %v", report.Problems, err)
			}
			_, l = k.openOn(w.crashed(true))
			wantBatches(t, readAll(t, l, 0, 1000), k.batches)
			must(t, l.CheckAt(0, 1<<20))
		})
	}
}

func TestAfterItsFirstCheckEachByteOfALinkedFileHasAChecksum(t *testing.T) {
	testwait.Bubble(t, func(t *testing.T) {
		w := newWorld(t)
		k := plainKafkaLog(w, 1, 20, 10)
		e, _ := k.open()
		must(t, e.CheckLinked(nil))
		closeEngine(t, e)
		k.flip(19, 15*8) // a higher epoch at the end, which breaks no order
		e, l := k.openOn(w)
		if corrupt, _ := scrubbed(t, w, e); !slices.Equal(corrupt, []found{{k.ID, 54}}) {
			t.Fatalf("the scrubber found %v", corrupt)
		}
		wantHole(t, l, k.batches[:18])
	})
}

func TestCompactionDoesNotCopyCorruptLinkedRecords(t *testing.T) {
	testwait.Bubble(t, func(t *testing.T) {
		k := keyedKafkaLog(newWorld(t), rand.New(rand.NewPCG(1, 1)))
		k.flip(7, 62)
		e, l := k.open()
		l.SetConfig(byKey)
		mustClean(t, e)
		wantHole(t, l, k.batches[:7])
	})
}

func TestMissingLinkedFileIsCorruption(t *testing.T) {
	testwait.Bubble(t, func(t *testing.T) {
		for _, lost := range []bool{false, true} {
			k := plainKafkaLog(newWorld(t), 3, 5, 10)
			mustImport(k.w, k)
			w := k.w.crashed(lost)
			must(t, w.mem.Remove(linkedPath(format.FileLinked.Name(2))))
			_, _, err := w.tryOpen(nil)
			if logs, all := CorruptLogs(err); all || !slices.Equal(logs, []tp{k.ID}) {
				t.Fatalf("index lost %v: %v", lost, err)
			}
			e := w.open(func(o *Options) { o.AcceptCorruption = true })
			l := mustLog(t, e, k.ID)
			wantHole(t, l, k.batches[:5])
			must(t, errors.Join(l.Truncate(15), e.sealActive(), e.Retain()))
			_, l = k.openOn(w.crashed(true))
			wantBatches(t, readAll(t, l, 0, 1000), k.batches[:5])
		}
	})
}

func TestTruncatedLinkedFileIsServedUpToItsEnd(t *testing.T) {
	testwait.Bubble(t, func(t *testing.T) {
		k := plainKafkaLog(newWorld(t), 1, 9, 10)
		_, l := k.open()
		must(t, k.w.mem.WriteFileAtomic(l.e.linked.path(1), slices.Concat(k.batches...)[:k.places[4].pos+70]))
		wantHole(t, l, k.batches[:4])
	})
}

func TestCorruptTableOrChecksFileLosesNothing(t *testing.T) {
	testwait.Bubble(t, func(t *testing.T) {
		k, rng := plainKafkaLog(newWorld(t), 2, 9, 10), rand.New(rand.NewPCG(1, 2))
		e, _ := k.open()
		must(t, e.CheckLinked(nil))
		for i := range 30 {
			w := k.w.crashed(true)
			path := linkedPath([]string{tableFile, checksFile}[i%2])
			flipBit(w, path, rng.Int64N(int64(min(len(mustRead(w, path)), 1+i*i))*8))
			e, l := k.openOn(w)
			wantBatches(t, readAll(t, l, 0, 300), k.batches)
			must(t, l.CheckAt(0, 1<<20))
			closeEngine(t, e)
		}
	})
}

func TestFirstCheckPassesOnAFullDisk(t *testing.T) {
	testwait.Bubble(t, func(t *testing.T) {
		k := plainKafkaLog(newWorld(t), 2, 9, 10)
		e, l := k.open()
		k.w.fault.Set(env.FaultHooks{WriteVAt: func(name string, off int64, n int) (int, error) {
			if size, _ := k.w.mem.Size(name); off+int64(n) > size {
				return 0, syscall.ENOSPC
			}
			return n, nil
		}})
		must(t, e.CheckLinked(nil))
		wantUnchecked(k.w, 0)
		wantBatches(t, readAll(t, l, 0, 300), k.batches)
	})
}

// No synctest bubble: its time passes only when all goroutines are blocked, and the readers must interrupt work in progress.
func TestLinkedFilesAreReadWhileTheyAreCheckedAndUnlinked(t *testing.T) {
	k := plainKafkaLog(newWorld(t), 30, 10, 10)
	e, l := k.open()
	var wg sync.WaitGroup
	defer wg.Wait()
	var done atomic.Bool
	defer done.Store(true)
	for _, work := range []func() error{
		func() error { return e.CheckLinked(nil) },
		func() error { return l.CheckAt(l.Ends().Start, 2000) },
		func() error { _, _, err := l.FindTimestamp(0, k.End); return err },
		func() error {
			r, err := l.Read(ReadRequest{From: l.Ends().Start, UpTo: k.End, MaxBytes: 2000})
			if err == nil {
				r.Release()
			}
			return err
		},
	} {
		wg.Go(func() {
			for ; !done.Load(); time.Sleep(50 * time.Microsecond) {
				if err := work(); err != nil && kafkaproto.Code(err) != kafkaproto.Code(kafkaproto.ErrOffsetOutOfRange) {
					t.Error(err)
					return
				}
			}
		})
	}
	for _, s := range k.Segments[:maxRetries] {
		must(t, errors.Join(l.AdvanceStart(3*s.Base), e.Retain()))
	}
}

// The chunks of a segment cover it in order, whatever it and its index contain.
func FuzzLinkedFileChunks(f *testing.F) {
	k := plainKafkaLog(newWorld(f), 1, 9, 1)
	f.Add([]byte(slices.Concat(k.batches...)), mustRead(k.w, k.Segments[0].Index))
	f.Fuzz(func(t *testing.T, data, index []byte) {
		file := linkedFile{Entry: stored.Entry{File: 1, Last: 40, Length: uint32(max(len(data), 1))}, index: "/0.index"}
		k := linkedFiles{fs: env.NewMem(), dir: "/", files: []linkedFile{file}, states: make([]linkState, 1)}
		must(t, errors.Join(k.fs.WriteFileAtomic(k.path(1), data), k.fs.WriteFileAtomic("/0.index", index), k.fs.WriteFileAtomic("/0.timeindex", index)))
		divided, err := k.divide(&file)
		checked, err2 := k.scan(&file, unpaced)
		must(t, errors.Join(err, err2))
		for _, chunks := range [][]linkedChunk{divided, checked} {
			next, pos := offset(0), int64(0)
			for _, p := range chunks {
				if p.Base != next || int64(p.Pos) != pos || p.Length == 0 || p.Last < p.Base-1 {
					t.Fatalf("%+v", chunks)
				}
				next, pos = p.Last+1, pos+int64(p.Length)
			}
			if next != 41 || pos != int64(file.Length) {
				t.Fatalf("%+v", chunks)
			}
		}
	})
}
