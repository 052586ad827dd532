package table

import (
	"bytes"
	"cmp"
	"fmt"
	"path"
	"testing"
	"time"

	"github.com/streambus/streambus/iceberg/internal/spec"
	"github.com/streambus/streambus/objstore"
)

func TestQueryCanReadForTheDeleteDelay(t *testing.T) {
	for _, delay := range []time.Duration{4 * time.Second, 6 * time.Hour} {
		f := newFixture(t)
		f.options.DeleteDelay = delay
		f.maintenance.SnapshotRetention = 0
		f.restart()
		var history []*spec.Snapshot
		var firstFile string
		for round := range 30 {
			f.ok(f.append(4))
			history = append(history, f.current())
			firstFile = cmp.Or(firstFile, f.dataFiles(f.current())[0])
			f.ok(f.maintainAfter(delay / 4))
			if old := round - 3; old >= 0 {
				f.checkSnapshot(history[old], 4*(old+1))
			}
		}
		if f.peek(firstFile) != nil || f.peek(history[18].ManifestList) != nil {
			t.Errorf("delay %v: unreferenced files remain", delay)
		}
	}
}

func TestOrphansStayForAnHourAndUnknownFilesForever(t *testing.T) {
	f := newFixture(t)
	f.options.DeleteDelay = time.Second
	f.restart()
	f.ok(f.open())
	orphan := must(f.upload(1)).Files[0].Path
	f.mem.Poke(f.id.dataObject("spark.parquet"), []byte("x"))
	for range 5 {
		f.ok(f.append(1))
		f.ok(f.maintainAfter(11 * time.Minute))
	}
	f.equal("young orphan exists", f.peek(orphan) != nil, true)
	f.settle()
	f.equal("old orphan exists", f.peek(orphan) != nil, false)
	f.equal("unknown file", string(f.mem.Peek(f.id.dataObject("spark.parquet"))), "x")
}

func TestDeletionSurvivesRestartsWithinTheDelay(t *testing.T) {
	f := newFixture(t)
	f.options.DeleteDelay = 48 * time.Hour
	f.ok(f.append(12))
	f.mem.Poke(f.id.metadataObject(checkpointFile), []byte("corrupt"))
	for range 6 {
		f.restart()
		f.ok(f.maintainAfter(24 * time.Hour))
	}
	f.checkRows(12)
	f.equal("files", f.table.Totals().Files, 1)
	f.checkNoGarbage()
}

func TestUnreadableManifestStopsOnlyDeletion(t *testing.T) {
	f := newFixture(t)
	f.ok(f.maintainAfter(0))
	f.ok(f.append(10))
	f.ok(f.append(1))
	manifest := f.manifests()[0].Path
	data := f.peek(manifest)
	f.poke(manifest, data[:len(data)-20])
	f.restart()
	for range 4 {
		f.fails(f.maintainAfter(f.options.DeleteDelay), manifest)
	}
	f.equal("live files", f.table.Totals().Files, 2)
	f.equal("data objects", len(f.mem.Names(f.id.dataObject(""))), 12)
	f.poke(manifest, data)
	f.settle()
	f.checkRows(11)
	f.checkNoGarbage()
}

func TestCorruptPathInAManifestDoesNotDeleteItsFile(t *testing.T) {
	f := newFixture(t)
	f.ok(f.append(1))
	manifest := f.manifests()[0].Path
	data := f.peek(manifest)
	f.poke(manifest, bytes.Replace(data, []byte("/data/sb-"), []byte("/data/sc-"), 1))
	f.settle()
	f.fails(f.table.Problem(), "are missing")
	f.poke(manifest, data)
	f.settle()
	f.ok(f.table.Problem())
	f.checkRows(1)
}

func TestSchemasExpireWithTheirSnapshots(t *testing.T) {
	f := newFixture(t)
	f.ok(f.open())
	schema := testSchema()
	for id := 100; id < 105; id++ {
		schema.Fields = append(schema.Fields, spec.Field{ID: id, Name: fmt.Sprint("c", id), Type: spec.Type{Kind: spec.Int}})
		f.ok(f.table.Commit(f.ctx, Change{Schema: &schema}))
	}
	f.equal("schemas", len(f.table.state.metadata.Schemas), 5)
	f.settle()
	f.equal("schemas after the expiry", len(f.table.state.metadata.Schemas), 1)
}

func TestTruncatedManifestListIsNotTakenForEmpty(t *testing.T) {
	f := newFixture(t)
	f.ok(f.append(1))
	f.poke(f.current().ManifestList, must(spec.EncodeManifestList(*f.current(), nil, [16]byte{1})))
	f.fails(f.append(1), "has 0 data files")
	f.fails(f.maintainAfter(0), "has 0 data files")
}

func TestUnreadableDataFileIsSkipped(t *testing.T) {
	for _, damaged := range [][]byte{nil, []byte("short"), []byte("no newline")} {
		f := newFixture(t)
		f.ok(f.append(12))
		uri := f.dataFiles(f.current())[5]
		data := f.peek(uri)
		f.poke(uri, damaged)
		f.fails(f.maintainAfter(0), path.Base(uri))
		f.ok(f.maintainAfter(compactionBackoff))
		f.equal("files", f.table.Totals().Files, 2)
		f.fails(f.table.Problem(), path.Base(uri))
		f.poke(uri, data)
		f.settle()
		f.ok(f.table.Problem())
		f.equal("files after the repair", f.table.Totals().Files, 1)
		f.checkRows(12)
	}
}

func TestHistoryIsBoundedAndIdleTableDoesNoIO(t *testing.T) {
	f := newFixture(t)
	f.ok(f.append(1))
	for range minSnapshotLimit + 5 {
		f.ok(f.table.Commit(f.ctx, Change{}))
		f.ok(f.maintainAfter(100 * time.Millisecond))
	}
	m := f.table.state.metadata
	if len(m.Snapshots) > minSnapshotLimit {
		t.Errorf("%d snapshots", len(m.Snapshots))
	}
	f.equal("logs", []int{len(m.SnapshotLog), len(m.MetadataLog)}, []int{len(m.Snapshots), maxMetadataLog})
	f.checkSnapshot(m.Snapshot(m.SnapshotLog[0].SnapshotID), 1)
	f.ok(f.maintainAfter(f.maintenance.SnapshotRetention))
	f.equal("snapshots", len(f.table.state.metadata.Snapshots), 1)
	f.settle()
	f.checkNoGarbage()
	f.mem.SetFaults(func(call, name string) objstore.Fault {
		t.Errorf("unexpected %s of %s", call, name)
		return objstore.Fault{}
	})
	f.ok(f.maintainAfter(time.Hour))
}

func TestDisabledGarbageCollectionKeepsEverything(t *testing.T) {
	f := newFixture(t)
	f.ok(f.append(10))
	orphan := must(f.upload(1)).Files[0].Path
	f.ok(f.table.Commit(f.ctx, Change{Properties: map[string]string{"gc.enabled": "false"}}))
	f.settle()
	f.equal("snapshots", len(f.table.state.metadata.Snapshots), 3)
	f.equal("orphan exists", f.peek(orphan) != nil, true)
}

func TestCompactionKeepsUpWithFiftyBrokers(t *testing.T) {
	for _, c := range []struct{ maxFileBytes, partitions, maxFiles int64 }{{1 << 20, 1, 20}, {1 << 20, 50, 500}, {25, 1, 750 + minMergeInputs}} {
		f := newFixture(t)
		f.maintenance.MaxFileBytes = c.maxFileBytes
		f.ok(f.open())
		for range 30 {
			change := must(f.upload(50))
			for i := range change.Files {
				change.Files[i].Partition.Units = int32(int64(i) % c.partitions)
			}
			f.ok(f.table.Commit(f.ctx, change))
			f.ok(f.maintainAfter(time.Minute))
		}
		f.checkRows(1500)
		if totals := f.table.Totals(); totals.Files > c.maxFiles || len(f.manifests()) > 20 || f.mergedBytes > 3*totals.Bytes {
			t.Errorf("%+v: %+v, %d manifests, %d bytes merged", c, totals, len(f.manifests()), f.mergedBytes)
		}
	}
}

func TestPickMerges(t *testing.T) {
	for _, c := range []struct {
		sizes []int64
		quiet bool
		want  string
	}{
		{[]int64{1, 1, 1}, false, "[]"},
		{[]int64{1, 1, 1, 1, 1, 10, 1, 1, 1, 1, 1}, false, "[[1 1 1 1 1 1 1 1 1 1]]"},
		{[]int64{400, 500, 400, 400}, false, "[[400 400]]"},
		{[]int64{1, 400}, true, "[]"},
		{[]int64{1, 10}, true, "[[1 10]]"},
		{[]int64{1, 100, 400, 500}, true, "[[1 100 400]]"},
	} {
		if got := fmt.Sprint(pickMerges(c.sizes, func(size int64) int64 { return size }, 1000, c.quiet)); got != c.want {
			t.Errorf("%+v: got %s", c, got)
		}
	}
}
