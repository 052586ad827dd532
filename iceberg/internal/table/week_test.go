package table

import (
	"sync/atomic"
	"testing"
	"time"

	"github.com/streambus/streambus/objstore"
)

type usage struct{ objects, metadataBytes, currentMetadataBytes, calls int }

// TestWeekOfCommitsLevelsOff commits every minute with the default settings, and restarts daily. With -short, it commits every 10 minutes.
func TestWeekOfCommitsLevelsOff(t *testing.T) {
	roundsPerDay := 1440
	if testing.Short() {
		roundsPerDay = 144
	}
	f := newFixture(t)
	f.options.DeleteDelay = time.Hour
	f.maintenance.SnapshotRetention = time.Hour
	var calls atomic.Int64
	f.mem.SetFaults(func(string, string) objstore.Fault {
		calls.Add(1)
		return objstore.Fault{}
	})
	var steady usage
	for day := 1; day <= 7; day++ {
		f.restart()
		for range roundsPerDay {
			f.ok(f.append(3))
			f.ok(f.maintainAfter(24 * time.Hour / time.Duration(roundsPerDay)))
		}
		u := usage{objects: len(f.mem.Names("")), currentMetadataBytes: len(f.peek(f.table.state.location)), calls: int(calls.Swap(0))}
		for _, name := range f.mem.Names(f.id.metadataObject("")) {
			u.metadataBytes += len(f.mem.Peek(name))
		}
		totals := f.table.Totals()
		rewrites := float64(f.mergedBytes) / float64(totals.Bytes)
		t.Logf("day %d: %d rows, %d live files, %d manifests, %.1f rewrites per byte, %+v", day, totals.Records, totals.Files, len(f.manifests()), rewrites, u)
		f.checkRows(3 * day * roundsPerDay)
		if totals.Files > int64(30+2*day) || len(f.manifests()) > 25 || rewrites > 6 {
			t.Error("compaction falls behind, or rewrites too much")
		}
		if day <= 2 {
			steady = u
		}
		grew := func(now, before int) bool { return now > before+before/5 }
		if grew(u.objects, steady.objects) || grew(u.metadataBytes, steady.metadataBytes) || grew(u.calls, steady.calls) {
			t.Errorf("usage has grown from %+v", steady)
		}
	}
	f.settle()
	f.checkNoGarbage()
	t.Logf("idle: %d live files, %d objects", f.table.Totals().Files, len(f.mem.Names("")))
	if f.table.Totals().Files > 2*7 {
		t.Error("closed partitions have too many files")
	}
}
