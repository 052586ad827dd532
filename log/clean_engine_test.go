package log

import (
	"errors"
	"fmt"
	"maps"
	"math/rand/v2"
	"strings"
	"testing"
	"time"

	"github.com/streambus/streambus/internal/testing/testwait"
	"github.com/streambus/streambus/kafkaproto"
	"github.com/streambus/streambus/log/internal/compaction"
)

var byKey = LogConfig{Compact: true, MinDirtyRatio: 0.01, DeleteRetention: time.Hour}

// write appends a batch of records; an empty value is a tombstone.
func write(t *testing.T, l *Log, at time.Time, pairs ...string) {
	t.Helper()
	b := kafkaproto.NewBuilder()
	for i := 0; i < len(pairs); i += 2 {
		r := kafkaproto.Record{Timestamp: kafkaproto.Timestamp(at.UnixMilli()), Key: []byte(pairs[i])}
		if pairs[i+1] != "" {
			r.Value = []byte(pairs[i+1])
		}
		b.Append(r)
	}
	batch, err := b.Batch()
	if err != nil {
		t.Fatal(err)
	}
	done := make(chan error, 1)
	if _, err := l.Append(Append{Data: batch, Done: func(err error) { done <- err }}); err != nil {
		t.Fatal(err)
	}
	if err := <-done; err != nil {
		t.Fatal(err)
	}
	l.NoteHighWatermark(l.Ends().Written)
}

// lastValues reads a whole log. It returns the last value of each key, the number of records, and how many of them are tombstones.
func lastValues(t *testing.T, l *Log) (values map[string]string, records, tombstones int) {
	t.Helper()
	values = map[string]string{}
	next := l.Ends().Start
	for _, b := range readAll(t, l, next, 3000) {
		err := kafkaproto.Records(b, func(r kafkaproto.Record) error {
			if r.Offset < next {
				t.Fatalf("offset %d after %d", r.Offset, next-1)
			}
			next = r.Offset + 1
			records++
			if r.Value == nil {
				tombstones++
				delete(values, string(r.Key))
			} else {
				values[string(r.Key)] = string(r.Value)
			}
			return nil
		})
		if err != nil {
			t.Fatal(err)
		}
	}
	return values, records, tombstones
}

// story appends records with a few keys to a log, in many steps.
func story(t *testing.T, w *world, l *Log, rng *rand.Rand, batches int) {
	t.Helper()
	for range batches {
		var pairs []string
		for range 1 + rng.IntN(5) {
			value := ""
			if rng.IntN(5) > 0 {
				value = fmt.Sprintf("%0*d", 20+rng.IntN(200), rng.IntN(1e9))
			}
			pairs = append(pairs, fmt.Sprint("key ", rng.IntN(20)), value)
		}
		write(t, l, w.clock.Now(), pairs...)
	}
}

func mustClean(t *testing.T, e *Engine) {
	t.Helper()
	if err := e.Clean(); err != nil {
		t.Fatal(err)
	}
	if err := e.unlink.run(); err != nil {
		t.Fatal(err)
	}
}

// A sorted file in which compaction by key left no record still invalidates the records in older files. An index
// rebuild must not restore them.
func TestEmptySortedFileInvalidatesOlderRecords(t *testing.T) {
	testwait.Bubble(t, func(t *testing.T) {
		w := newWorld(t)
		e := w.open(rewriting)
		beside := mustLog(t, e, topic(2, 0))
		l, err := e.CreateLog(topic(1, 0), byKey)
		if err != nil {
			t.Fatal(err)
		}
		value := strings.Repeat("x", 900)
		write(t, l, w.clock.Now(), "deleted", value)
		for i := range 80 {
			if i < 4 {
				mustAppend(t, beside, spec{size: 4000}) // keeps the first files
			}
			write(t, l, w.clock.Now(), fmt.Sprint("key ", i%20), value)
		}
		write(t, l, w.clock.Now(), "deleted", "")
		for round := range 3 {
			for i := range 20 {
				write(t, l, w.clock.Now(), fmt.Sprint("key ", i), "the last")
			}
			if err := e.sealActive(); err != nil {
				t.Fatal(err)
			}
			mustClean(t, e)
			w.advance(2 * time.Hour) // the tombstone goes
			values, records, tombstones := lastValues(t, l)
			if len(values) != 20 || round > 0 && tombstones > 0 {
				t.Fatalf("round %d: %v, %d tombstones", round, values, tombstones)
			}
			for _, lost := range []bool{false, true} {
				again, _ := w.crashed(lost).open(rewriting).Log(l.id)
				if got, n, _ := lastValues(t, again); !maps.Equal(got, values) || n != records {
					t.Errorf("round %d, index lost %v: %d records, want %d: %v", round, lost, n, records, got)
				}
			}
		}
	})
}

func TestCompactionKeepsLastRecordOfEachKey(t *testing.T) {
	testwait.Bubble(t, func(t *testing.T) {
		w := newWorld(t)
		rng := rand.New(rand.NewPCG(3, 4))
		e := w.open(rewriting)
		l, err := e.CreateLog(topic(1, 0), byKey)
		if err != nil {
			t.Fatal(err)
		}
		beside := mustLog(t, e, topic(2, 0))
		for round := range 4 {
			story(t, w, l, rng, 100)
			mustAppend(t, beside, spec{size: 3000})
			want, before, _ := lastValues(t, l)
			if err := e.sealActive(); err != nil {
				t.Fatal(err)
			}
			mustClean(t, e)
			got, records, tombstones := lastValues(t, l)
			if !maps.Equal(got, want) || records > 20+4 || records >= before || tombstones == 0 && round == 0 {
				t.Fatalf("round %d: %d records, %d of them tombstones, before %d:\n%v, want\n%v", round, records, tombstones, before, got, want)
			}
			if s := e.Stats(); s.Cleaned == 0 || s.CleanedAway == 0 || round > 0 && s.Unlinks == 0 {
				t.Errorf("%+v", s)
			}
			w.advance(time.Hour / 3)
		}
		// The tombstones expire after an hour, but the cleaner revisits a log only after an append.
		w.advance(2 * time.Hour)
		write(t, l, w.clock.Now(), "one", "more")
		if err := e.sealActive(); err != nil {
			t.Fatal(err)
		}
		mustClean(t, e)
		values, records, tombstones := lastValues(t, l)
		if tombstones > 0 || records != len(values) {
			t.Errorf("%d records for %d keys, %d of them tombstones", records, len(values), tombstones)
		}
		for _, lost := range []bool{false, true} {
			again, _ := w.crashed(lost).open(rewriting).Log(l.id)
			if got, n, _ := lastValues(t, again); !maps.Equal(got, values) || n != records || again.Ends().Next != l.Ends().Next {
				t.Errorf("index lost %v: %d records, want %d: %v, want %v", lost, n, records, got, values)
			}
		}
	})
}

func TestYoungAndUncommittedRecordsAreNotCompacted(t *testing.T) {
	testwait.Bubble(t, func(t *testing.T) {
		w := newWorld(t)
		e := w.open(rewriting)
		cfg := byKey
		cfg.MinCompactionLag = time.Minute
		l, err := e.CreateLog(topic(1, 0), cfg)
		if err != nil {
			t.Fatal(err)
		}
		count := func() int {
			if err := e.sealActive(); err != nil {
				t.Fatal(err)
			}
			mustClean(t, e)
			_, n, _ := lastValues(t, l)
			return n
		}
		write(t, l, w.clock.Now(), "a", "1", "a", "2")
		if n := count(); n != 2 {
			t.Errorf("young: %d records", n)
		}
		w.advance(2 * time.Minute)
		write(t, l, w.clock.Now(), "a", "3")
		if n := count(); n != 2 {
			t.Errorf("old, and a young one: %d records, want 2 and 3", n)
		}
		w.advance(2 * time.Minute)
		mustAppend(t, l, spec{text: "open", pid: 7, txn: true})
		write(t, l, w.clock.Now().Add(-time.Hour), "a", "4")
		if n := count(); n != 3 {
			t.Errorf("beside an open transaction: %d records, want 3, the open one and 4", n)
		}
		l.NoteHighWatermark(2)
		cfg.MinCompactionLag = 0
		l.SetConfig(cfg)
		if n := count(); n != 3 {
			t.Errorf("above the high watermark: %d records", n)
		}
	})
}

// If not all keys fit into the map, a pass compacts a part of the log, and the next pass continues there.
func TestManyKeysTakeSeveralPasses(t *testing.T) {
	testwait.Bubble(t, func(t *testing.T) {
		w := newWorld(t)
		e := w.open(func(o *Options) {
			rewriting(o)
			o.CleanMapBytes = 16 * compaction.SlotBytes
		})
		l, err := e.CreateLog(topic(1, 0), byKey)
		if err != nil {
			t.Fatal(err)
		}
		for i := range 90 {
			write(t, l, w.clock.Now(), fmt.Sprint("key ", i%30), fmt.Sprint("value ", i), fmt.Sprint("key ", (i+7)%30), fmt.Sprint("value ", i))
		}
		want, _, _ := lastValues(t, l)
		if err := e.sealActive(); err != nil {
			t.Fatal(err)
		}
		mustClean(t, e)
		if got, n, _ := lastValues(t, l); !maps.Equal(got, want) || n != 30 {
			t.Errorf("%d records: %v, want %v", n, got, want)
		}
	})
}

// A consumer that reads committed records gets the same before and after compaction, whether transactions and markers were removed or
// not.
func TestAbortedTransactionsAreRemovedWithTheirMarkers(t *testing.T) {
	testwait.Bubble(t, func(t *testing.T) {
		w := newWorld(t)
		e := w.open(rewriting)
		cfg := byKey
		cfg.DeleteRetention = time.Second
		l, err := e.CreateLog(topic(1, 0), cfg)
		if err != nil {
			t.Fatal(err)
		}
		end := func(kind kafkaproto.ControlType, pid kafkaproto.ProducerID) {
			done := make(chan error, 1)
			b := kafkaproto.ControlBatch(kind, pid, 0, 1, kafkaproto.Timestamp(w.clock.Now().UnixMilli()))
			if _, err := l.Append(Append{Data: b, Origin: OriginCoordinator, Done: func(err error) { done <- err }}); err != nil {
				t.Fatal(err)
			}
			if err := <-done; err != nil {
				t.Fatal(err)
			}
			l.NoteHighWatermark(l.Ends().Written)
		}
		for i := range 5 {
			mustAppend(t, l, spec{text: "aborted", pid: 7, txn: true, seq: int32(2 * i)})
			end(kafkaproto.ControlAbort, 7)
			mustAppend(t, l, spec{text: "committed", pid: 7, txn: true, seq: int32(2*i + 1)})
			end(kafkaproto.ControlCommit, 7)
			write(t, l, w.clock.Now(), "a", fmt.Sprint(i))
			if err := e.sealActive(); err != nil {
				t.Fatal(err)
			}
			mustClean(t, e)
			w.advance(time.Minute)
		}
		check := func(what string, l *Log) {
			t.Helper()
			aborted, err := l.Aborted(0, 1<<60)
			if err != nil {
				t.Fatal(err)
			}
			markers := map[offset]bool{}
			for _, b := range readAll(t, l, 0, 1<<20) {
				if b.IsControl() {
					markers[b.BaseOffset()] = true
				}
			}
			for _, a := range aborted {
				if !markers[a.Last] {
					t.Errorf("%s: %+v has lost its marker", what, a)
				}
			}
			if len(aborted) >= 5 {
				t.Errorf("%s: all of %v are there", what, aborted)
			}
		}
		check("running", l)
		for _, lost := range []bool{false, true} {
			again, _ := w.crashed(lost).open(rewriting).Log(l.id)
			check(fmt.Sprint("index lost ", lost), again)
		}
	})
}

func TestCrashDuringCompactionByKeyLosesNothing(t *testing.T) {
	testwait.Bubble(t, func(t *testing.T) {
		w := newWorld(t)
		rng := rand.New(rand.NewPCG(5, 6))
		e := w.open(rewriting)
		l, err := e.CreateLog(topic(1, 0), byKey)
		if err != nil {
			t.Fatal(err)
		}
		story(t, w, l, rng, 150)
		want, _, _ := lastValues(t, l)
		if err := e.sealActive(); err != nil {
			t.Fatal(err)
		}
		clones := cloned(w, func() { mustClean(t, e) })
		for i, c := range clones {
			if skipsCrashPoint(i) {
				continue
			}
			for _, lost := range []bool{false, true} {
				l, ok := w.on(c).crashed(lost).open(rewriting).Log(l.id)
				if !ok {
					t.Fatalf("place %d of %d, index lost %v: no log", i, len(clones), lost)
				}
				if got, _, _ := lastValues(t, l); !maps.Equal(got, want) {
					t.Fatalf("place %d of %d, index lost %v:\n%v, want\n%v", i, len(clones), lost, got, want)
				}
			}
		}
	})
}

// The power fails after the record that dead files will be unlinked, with some of them still there, and the index is lost. Records that
// compaction by key had removed are still in these files and must not come back.
func TestCompactedRecordsStayRemovedIfDeadFilesRemain(t *testing.T) {
	testwait.Bubble(t, func(t *testing.T) {
		w := newWorld(t)
		options := func(o *Options) { rewriting(o); o.SortedFileBytes = 1 } // a file for each run, those that are empty too
		e := w.open(options)
		l, err := e.CreateLog(topic(1, 0), byKey)
		if err != nil {
			t.Fatal(err)
		}
		for i := range 4 { // no record of the first two files survives, so their sorted files are empty
			write(t, l, w.clock.Now(), fmt.Sprint("key", i%2), fmt.Sprint(i))
			if err := e.sealActive(); err != nil {
				t.Fatal(err)
			}
			if i == 1 || i == 3 {
				if err := e.Clean(); err != nil {
					t.Fatal(err)
				}
			}
		}
		want := contents(t, e)
		if got := want[l.id]; len(got) != 2 {
			t.Fatalf("compacted to %v", got)
		}
		gone := e.seal.dead()
		if err := checkpointDead(e, gone); err != nil {
			t.Fatal(err)
		}
		for removed := range len(gone) + 1 {
			for _, lost := range []bool{false, true} {
				after := w.crashed(lost)
				for i, id := range gone {
					if i != removed { // files are unlinked in any order; only this one remains
						_ = after.mem.Remove(e.filePath(e.seal.catalog.Infos[id].Kind, id))
					}
				}
				mustEqual(t, fmt.Sprintf("of %v all but one at %d is gone, index lost: %v", gone, removed, lost), contents(t, after.open(options)), want)
			}
		}
		for _, lost := range []bool{false, true} {
			mustEqual(t, fmt.Sprintf("all are there, index lost: %v", lost), contents(t, w.crashed(lost).open(options)), want)
		}
	})
}

func TestMaxCompactionLagDoesNotDependOnSorting(t *testing.T) {
	t.Parallel()
	testwait.Bubble(t, func(t *testing.T) {
		for _, sorted := range []bool{false, true} {
			w := newWorld(t)
			e := w.open(manual)
			l := logWith(t, e, 1, LogConfig{Compact: true, MinDirtyRatio: 1, MaxCompactionLag: time.Minute, SegmentBytes: 1 << 30})
			busy := mustLog(t, e, topic(2, 0))
			for range 3 {
				write(t, l, w.clock.Now(), "key", "value")
				mustAppend(t, busy, spec{size: 4000})
				w.advance(25 * time.Second)
			}
			must(t, errors.Join(e.DeleteLogs(busy.id), e.sealActive()))
			if sorted {
				mustRewrite(t, e)
			}
			mustClean(t, e)
			wantRecords(t, 1)(fmt.Sprint("sorted: ", sorted), l)
		}
	})
}

func TestCompactionOfAHotKeyLeavesNoEmptyFiles(t *testing.T) {
	t.Parallel()
	testwait.Bubble(t, func(t *testing.T) {
		w := newWorld(t)
		e := w.open(manual)
		mustAppend(t, mustLog(t, e, topic(2, 0)), spec{size: 15_000}) // keeps the oldest file
		must(t, e.sealActive())
		l := logWith(t, e, 1, byKey)
		for i := range 30 {
			write(t, l, testTime, "key", fmt.Sprintf("%04000d", i))
		}
		must(t, e.sealActive())
		mustClean(t, e)
		if n := e.Stats().SortedFiles; n != 1 {
			t.Errorf("%d sorted files", n)
		}
		wantRecords(t, 1)("after the pass", l)
		rebuilt, _ := w.crashed(true).open(manual).Log(l.id)
		wantRecords(t, 1)("after a rebuild", rebuilt)
	})
}
