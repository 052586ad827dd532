package log

import (
	"errors"
	"fmt"
	"slices"
	"syscall"
	"testing"
	"time"

	"github.com/cockroachdb/pebble/v2"

	"github.com/streambus/streambus/internal/disk/pebbledb"
	"github.com/streambus/streambus/log/internal/indexkey"
)

// sealedLogs creates the partitions of a topic, each with one sealed batch.
func sealedLogs(t testing.TB, e *Engine, partitions int) (ids []tp) {
	for p := range partitions {
		ids = append(ids, topic(1, int32(p)))
	}
	logs, err := e.CreateLogs(ids, LogConfig{})
	must(t, err)
	for _, l := range logs {
		_, err := l.Append(Append{Data: spec{n: 1, size: 10}.batch(t), Epoch: 1, Origin: OriginCoordinator, Done: func(error) {}})
		must(t, err)
	}
	flush(t, e)
	must(t, e.sealActive())
	return ids
}

func manualWithLargeFiles(o *Options) {
	manual(o)
	o.FileBytes = 128 << 20
}

func TestSealOfManyDeletionsReadsAndWritesLittle(t *testing.T) {
	t.Parallel()
	const logs = 4000
	w := newWorld(t)
	e := w.open(manualWithLargeFiles)
	ids, db := sealedLogs(t, e, logs), pebbledb.DB(rawIndex(e.index))
	recreated := ids[7]
	must(t, e.DeleteLogs(slices.Delete(ids, logs/2, logs/2+1)...))
	mustAppend(t, mustLog(t, e, recreated), spec{n: 2, size: 10})
	flush(t, e)
	want := contents(t, e)
	snapshot := db.NewSnapshot() // keeps compactions from dropping the range deletions
	before := db.Metrics().BlockCache
	must(t, e.sealActive())
	after := db.Metrics().BlockCache
	levels, err := db.SSTables(pebble.WithProperties())
	must(t, errors.Join(err, snapshot.Close()))

	deletions := 0
	for _, table := range slices.Concat(levels...) {
		deletions += int(table.Properties.NumRangeDeletions)
	}
	blocks := after.Hits + after.Misses - before.Hits - before.Misses
	t.Logf("%d blocks read, %d range deletions", blocks, deletions)
	if blocks > 10*logs || deletions > 2*len(indexkey.LogKinds) {
		t.Error("the seal handles each range separately")
	}
	closeEngine(t, e)
	inOrder(t, "after the deletion", w)
	mustEqual(t, "reopened", contents(t, w.open(manual)), want)
}

func processCPU(t testing.TB) time.Duration {
	var u syscall.Rusage
	must(t, syscall.Getrusage(syscall.RUSAGE_SELF, &u))
	return time.Duration(u.Utime.Nano() + u.Stime.Nano())
}

// BenchmarkSealDeletions deletes 100,000 logs in several seals. Each seal takes adjacent logs, or every nth.
func BenchmarkSealDeletions(b *testing.B) {
	const logs = 100_000
	for _, c := range []struct{ seals, stride int32 }{{1, 1}, {4, 1}, {4, 4}} {
		b.Run(fmt.Sprintf("seals=%d/stride=%d", c.seals, c.stride), func(b *testing.B) {
			var cpu time.Duration
			for range b.N {
				e := newWorld(b).open(manualWithLargeFiles)
				ids := sealedLogs(b, e, logs)
				slices.SortStableFunc(ids, func(x, y tp) int { return int(int32(x.Partition)%c.stride - int32(y.Partition)%c.stride) })
				for part := range slices.Chunk(ids, logs/int(c.seals)) {
					must(b, e.DeleteLogs(part...))
					before := processCPU(b)
					must(b, e.sealActive())
					cpu += processCPU(b) - before
				}
				closeEngine(b, e)
			}
			b.ReportMetric(cpu.Seconds()/float64(b.N), "seal-cpu-s/op")
		})
	}
}
