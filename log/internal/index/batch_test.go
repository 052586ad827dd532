package index

import (
	"bytes"
	"runtime"
	"testing"

	"github.com/streambus/streambus/internal/disk/pebbledb"
	"github.com/streambus/streambus/internal/system/env"
	"github.com/streambus/streambus/internal/testing/invariants"
	"github.com/streambus/streambus/internal/testing/testwait"
	"github.com/streambus/streambus/log/internal/catalog"
	"github.com/streambus/streambus/log/internal/indexkey"
	"github.com/streambus/streambus/log/internal/stored"
)

func must(t *testing.T, err error) {
	t.Helper()
	if err != nil {
		t.Fatal(err)
	}
}

// emptyIndex opens an index in memory.
func emptyIndex(t *testing.T) *Index {
	t.Helper()
	x, err := openPebble("/", pebbleOptions(env.NewMem(), false), pebbledb.Owner{})
	must(t, err)
	t.Cleanup(func() { must(t, x.Close()) })
	return x
}

func TestBatchYieldsEntriesInOrderAndTakesNoMemoryForThem(t *testing.T) {
	const frames = 100_000
	var entries []stored.Entry
	for o := range offset(frames) {
		entries = append(entries, stored.Entry{Base: o + 1, Last: o + 1, File: 7, Length: 100})
	}
	b := emptyIndex(t).NewBatch(nil, func(uint32) *catalog.File { return nil })
	b.SetEntry(tp{}, &stored.Entry{File: 6})
	b.SetEntry(tp{}, &stored.Entry{Last: 5, File: 6}) // the later one wins
	var before, after runtime.MemStats
	runtime.ReadMemStats(&before)
	b.SetMeta(tp{}, []byte{1})
	b.AddEntries(tp{}, entries)
	b.AddRun(tp{}, &stored.Run{Base: 1, Last: frames, File: 7, Bytes: 100 * frames})
	var last []byte
	keys := 0
	for key := range b.write().keys() {
		if bytes.Compare(key, last) <= 0 {
			t.Fatalf("%x follows %x", key, last)
		}
		last = append(last[:0], key...)
		keys++
	}
	runtime.ReadMemStats(&after)
	each := (after.TotalAlloc - before.TotalAlloc) / frames
	if each > 10 || keys != frames+3 { // with the older entry, the meta and the run
		t.Errorf("%d keys, and %d bytes for each", keys, each)
	}
}

func TestChangeWithManyRangeDeletionsIsAppliedWhole(t *testing.T) {
	if invariants.Instrumented {
		t.Skip("too slow under the race detector")
	}
	t.Parallel()
	testwait.Bubble(t, func(t *testing.T) {
		x := emptyIndex(t)
		key := func(n int) []byte { return indexkey.OfOffset(nil, indexkey.Hole, tp{}, offset(n)) }
		const ranges = 3*maxTableDeletions + 1
		var old, change write
		for i := range ranges {
			for n := 3 * i; n < 3*i+3; n++ {
				old.sets = append(old.sets, keyValue{key(n), []byte("old")})
			}
			change.dels = append(change.dels, keyRange{key(3 * i), key(3*i + 2)})
			if i <= maxTableDeletions { // the last two tables have only deletions
				change.sets = append(change.sets, keyValue{key(3 * i), []byte("new")})
			}
		}
		must(t, x.ingest(&old))
		must(t, x.ingest(&change))
		for n := range 3 * ranges {
			want := [...]string{"new", "", "old"}[n%3]
			if n%3 == 0 && n/3 > maxTableDeletions {
				want = ""
			}
			if got, err := x.get(key(n)); err != nil || string(got) != want {
				t.Fatalf("key %d: %q, %v; want %q", n, got, err, want)
			}
		}
	})
}
