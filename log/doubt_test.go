package log

import (
	"bytes"
	"errors"
	"fmt"
	"math/rand/v2"
	"path/filepath"
	"reflect"
	"slices"
	"strings"
	"sync/atomic"
	"testing"

	"github.com/streambus/streambus/internal/system/env"
	"github.com/streambus/streambus/internal/testing/testwait"
	"github.com/streambus/streambus/log/internal/format"
	"github.com/streambus/streambus/log/internal/stored"
)

func repairing(onlyReplicas ...tp) func(*Options) {
	return func(o *Options) {
		acceptingCorruption(o)
		o.OnlyReplicas = onlyReplicas
	}
}

func TestOnlyReplicasStayInDoubtUnlessALaterFrameProvesThemComplete(t *testing.T) {
	t.Parallel()
	testwait.Bubble(t, func(t *testing.T) {
		w := newWorld(t)
		e := w.open(largeWALFiles)
		replicated := mustLog(t, e, topic(1, 0))
		endsEarly, hasGap, complete := mustLog(t, e, topic(2, 0)), mustLog(t, e, topic(3, 0)), mustLog(t, e, topic(4, 0))
		for _, l := range []*Log{endsEarly, hasGap, complete} {
			appendDurably(t, l, 100)
		}
		hit := appendDurably(t, replicated, 1000)
		appendDurably(t, endsEarly, 100)
		appendDurably(t, hasGap, 100)
		appendDurably(t, replicated, 5000)
		appendDurably(t, hasGap, 100)
		appendDurably(t, complete, 100)
		w = w.crashed(false)
		overwriteWAL(t, w, hit.File, int64(hit.Pos)+500, bytes.Repeat([]byte{0xff}, 4096))

		for _, options := range []func(*Options){repairing(endsEarly.id, hasGap.id, complete.id), largeWALFiles} {
			e = w.open(options)
			d := e.opts.Directory
			if want := []tp{endsEarly.id, hasGap.id}; !slices.Equal(d.InDoubt(), want) || !d.LostRecords() {
				t.Fatalf("in doubt: %v, want %v; records lost: %v", d.InDoubt(), want, d.LostRecords())
			}
			closeEngine(t, e)
		}
	})
}

func TestOneCorruptBatchConcernsOnlyItsLog(t *testing.T) {
	t.Parallel()
	testwait.Bubble(t, func(t *testing.T) {
		w := newWorld(t)
		e := w.open(largeWALFiles)
		l, idle := mustLog(t, e, topic(1, 0)), mustLog(t, e, topic(2, 0))
		hit := appendDurably(t, l, 1000)
		appendDurably(t, l, 100)
		w = w.crashed(false)
		overwriteWAL(t, w, hit.File, int64(hit.Pos)+500, []byte{0xff})
		_, _, err := w.tryOpen(repairing(l.id))
		mustBeNamed(t, err, l.id)
		if doubt := w.open(repairing(idle.id)).opts.Directory.InDoubt(); len(doubt) > 0 {
			t.Errorf("in doubt: %v", doubt)
		}
	})
}

func TestMissingFileOfAnOnlyReplicaCanBeRestored(t *testing.T) {
	t.Parallel()
	testwait.Bubble(t, func(t *testing.T) {
		for _, sealed := range []bool{false, true} {
			w, entries := unsealedFiles(t)
			if sealed {
				closeEngine(t, w.open(largeWALFiles))
			}
			path := filepath.Join(testDir, walDir, fileName(entries[1].File))
			must(t, w.mem.Rename(path, "/away"))
			_, _, err := w.tryOpen(repairing(topic(1, 0)))
			mustBeNamed(t, err, topic(1, 0))
			must(t, w.mem.Rename("/away", path))
			e := w.open(largeWALFiles)
			if n := len(readAll(t, mustLog(t, e, topic(1, 0)), 0, 1<<20)); n != 3 || len(e.opts.Directory.InDoubt()) > 0 {
				t.Errorf("%d of 3 records, in doubt: %v", n, e.opts.Directory.InDoubt())
			}
		}
	})
}

// mixedDirectory is what a crash leaves of four logs with records in sorted, sealed and unsealed files.
type mixedDirectory struct {
	w        *world
	logs     []tp
	records  map[tp][]modelBatch
	unsealed []stored.Entry
}

func newMixedDirectory(t *testing.T) mixedDirectory {
	w := newWorld(t)
	e := w.open(func(o *Options) {
		manual(o)
		o.FileBytes, o.UnsealedMaxBytes = 8<<10, 1<<20
	})
	m := mixedDirectory{records: map[tp][]modelBatch{}}
	for n := range 4 {
		m.logs = append(m.logs, mustLog(t, e, topic(n+1, 0)).id)
	}
	rng := rand.New(rand.NewPCG(1, 1))
	write := func(batches int) (entries []stored.Entry) {
		for range batches {
			skewed := min(rng.IntN(len(m.logs)), rng.IntN(len(m.logs))) // the last log is often idle
			l, _ := e.Log(m.logs[skewed])
			mustAppend(t, l, spec{size: 50 + rng.IntN(700)})
			flush(t, e)
			l.mu.Lock()
			entries = append(entries, l.unsealed.entries[max(len(l.unsealed.entries)-1, 0):]...)
			l.mu.Unlock()
		}
		return entries
	}
	write(60)
	must(t, e.sealActive())
	mustRewrite(t, e)
	write(10)
	must(t, e.sealActive())
	must(t, e.seal.runJob(func() error { // which keeps the sealer busy
		m.unsealed = write(70)
		// Corruption of the last frames is indistinguishable from a torn tail, so they belong to another log.
		last := mustLog(t, e, topic(9, 0))
		appendDurably(t, last, 5000)
		appendDurably(t, last, 5000)
		m.w = w.crashed(false)
		return nil
	}))
	for _, id := range m.logs {
		batches, err := readBatches(mustLog(t, e, id))
		must(t, err)
		m.records[id] = batches
	}
	if e.Stats().SortedFiles == 0 {
		t.Fatal("no sorted file")
	}
	closeEngine(t, e)
	return m
}

// checkComplete checks that the logs that are not in doubt have all their records.
func (m *mixedDirectory) checkComplete(t *testing.T, what string, e *Engine, logs []tp) {
	t.Helper()
	for _, id := range logs {
		if slices.Contains(e.opts.Directory.InDoubt(), id) {
			continue
		}
		if got, err := readBatches(mustLog(t, e, id)); err != nil || !slices.Equal(got, m.records[id]) {
			t.Errorf("%s: log %s is not in doubt, but has %d of %d batches: %v", what, id, len(got), len(m.records[id]), err)
		}
	}
}

func TestRandomCorruptionNeverShortensAnOnlyReplicaSilently(t *testing.T) {
	t.Parallel()
	testwait.Bubble(t, func(t *testing.T) {
		m := newMixedDirectory(t)
		opened, cleared := 0, 0
		for seed := range uint64(scaled(300)) {
			rng := rand.New(rand.NewPCG(seed, 0))
			loseIndex := seed%3 == 0
			w := m.w.crashed(loseIndex)
			for range 1 + rng.IntN(2) {
				hit := m.unsealed[rng.IntN(len(m.unsealed))]
				garbage := bytes.Repeat([]byte{byte(rng.IntN(2) * 0xff)}, 1<<rng.IntN(13))
				overwriteWAL(t, w, hit.File, int64(hit.Pos)-format.FrameHeaderLen+int64(rng.IntN(300)), garbage)
			}
			only := m.logs[1+seed%3:]
			e, _, err := w.tryOpen(repairing(only...))
			if errors.Is(err, ErrCorrupt) {
				continue
			}
			must(t, err)
			opened++
			cleared += len(only) - len(e.opts.Directory.InDoubt())
			m.checkComplete(t, fmt.Sprint("seed ", seed), e, only)
			closeEngine(t, e)
			closeEngine(t, w.open(repairing())) // without only replicas, nothing prevents a start
		}
		if opened < scaled(300)/2 || cleared == 0 {
			t.Errorf("only %d starts have succeeded, and cleared %d logs", opened, cleared)
		}
	})
}

// TestIOErrorsWhileAcceptingCorruptionLoseNothingMore is TestIOErrorsLoseNothing for a start on a corrupt directory. After each failed
// operation and a crash, the logs must be what a start without the error makes of them. -log.io-errors=1/1 runs all cases.
func TestIOErrorsWhileAcceptingCorruptionLoseNothingMore(t *testing.T) {
	t.Parallel()
	m := newMixedDirectory(t)
	for _, hit := range []stored.Entry{m.unsealed[5], m.unsealed[len(m.unsealed)-15]} {
		overwriteWAL(t, m.w, hit.File, int64(hit.Pos), make([]byte, 2048))
	}
	// The end of a file: a start that seals this file and then fails leaves the next one with a sequence number that does not follow.
	last := slices.IndexFunc(m.unsealed, func(e stored.Entry) bool { return e.File > m.unsealed[5].File }) - 1
	overwriteWAL(t, m.w, m.unsealed[last].File, int64(m.unsealed[last].Pos), make([]byte, 4096))
	type logSummary struct {
		ends  Ends
		holes [][2]offset
	}
	run := func(t *testing.T, loseIndex bool, in *ioInjector) map[tp]logSummary {
		w := m.w.crashed(loseIndex)
		w.t = t
		in.counts, in.activity = map[ioSite]int{}, "open"
		var stopped atomic.Bool
		w.fault = env.NewFaultFS(ioErrorFS{w.mem, func(op, path string) error {
			if stopped.Load() {
				return nil
			}
			return in.before(op, path)
		}})
		e, _, err := w.tryOpen(repairing(m.logs...))
		stopped.Store(true)
		w = w.crashed(false)
		if err == nil {
			e.fail(errStop)
			_ = e.Close()
		} else if !in.wasTriggered() || errors.Is(err, ErrCorrupt) {
			t.Fatal(err)
		}
		e = w.open(repairing(m.logs...))
		if !e.opts.Directory.LostRecords() {
			t.Error("the loss is forgotten")
		}
		m.checkComplete(t, "after the error", e, m.logs)
		logs := map[tp]logSummary{}
		for _, l := range e.all() {
			s := logSummary{ends: l.Ends()}
			for _, h := range l.rare().holes {
				s.holes = append(s.holes, [2]offset{h.First, h.Last})
			}
			slices.SortFunc(s.holes, func(a, b [2]offset) int { return int(a[0] - b[0]) })
			s.holes = slices.Compact(s.holes)
			logs[l.id] = s
		}
		return logs
	}
	sampled := ioSelection(t)
	for _, loseIndex := range []bool{false, true} {
		counter := &ioInjector{}
		want := run(t, loseIndex, counter)
		for _, in := range ioCases(counter.counts) {
			readsWAL := in.point.op == "read" && strings.HasPrefix(in.point.file, "wal") && in.fault.name == "EIO"
			if in.duration != ioOnce || !sampled(in) && (!readsWAL || testing.Short() && in.point.nth%6 != 0) {
				continue
			}
			t.Run(fmt.Sprint(in.name(), ",rebuild=", loseIndex), func(t *testing.T) {
				if got := run(t, loseIndex, in); !reflect.DeepEqual(got, want) {
					t.Errorf("the logs are %+v, want %+v", got, want)
				}
			})
		}
	}
}
