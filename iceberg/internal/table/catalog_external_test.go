package table

import (
	"encoding/json"
	"net/http"
	"testing"

	"github.com/streambus/streambus/iceberg/internal/spec"
)

func TestExternalNamesAvoidOtherTables(t *testing.T) {
	f := newFixture(t)
	c := f.useMockCatalog()
	c.edit(func(*spec.Metadata) { c.tables["orders"] = &spec.Metadata{FormatVersion: 1} })
	f.ok(f.append(1))
	c.edit(func(*spec.Metadata) { delete(c.tables, "orders") })
	f.checkRows(1)
	f.equal("name", f.table.Name(), "lake.raw.orders_abababab")
	f.id.DeadLetters = true
	f.restart()
	f.ok(f.open())
	f.equal("name", f.table.Name(), "lake.raw.orders_dlq")
}

func TestRequirementsDetectConcurrentCommits(t *testing.T) {
	for _, concurrent := range []func(*spec.Metadata){
		func(m *spec.Metadata) { m.UUID = "other" },
		func(m *spec.Metadata) { m.AddSnapshot(spec.Snapshot{ID: 2}) },
		func(m *spec.Metadata) { m.CurrentSchemaID++ },
		func(m *spec.Metadata) { m.LastColumnID++ },
		func(m *spec.Metadata) { m.DefaultSpecID++ },
		func(m *spec.Metadata) { m.LastPartitionID++ },
	} {
		for commits := range 2 {
			f := newFixture(t)
			c := f.useMockCatalog()
			for range commits {
				f.ok(f.append(1))
			}
			c.edit(func(*spec.Metadata) { c.beforeCommit = concurrent })
			f.restart()
			f.is(f.append(1), ErrConflict)
		}
	}
}

func TestExternalCommitWithUnknownOutcome(t *testing.T) {
	f := newFixture(t)
	c := f.useMockCatalog()
	c.edit(func(*spec.Metadata) { c.commitStatus = http.StatusGatewayTimeout })
	f.fails(f.append(1), "504")
	f.checkRows(1)
}

func TestChangeOfCatalogIsRefused(t *testing.T) {
	for want, change := range map[string]func(*fixture, *mockCatalog){
		"missing from the built-in catalog": func(f *fixture, _ *mockCatalog) { f.options.External = nil },
		`namespace "other"`:                 func(f *fixture, _ *mockCatalog) { f.options.External.Namespace = "other" },
		"remove the directory":              func(_ *fixture, c *mockCatalog) { c.edit(func(*spec.Metadata) { clear(c.tables) }) },
		"not to table other":                func(_ *fixture, c *mockCatalog) { c.edit(func(m *spec.Metadata) { m.UUID = "other" }) },
		ownerFile:                           func(f *fixture, _ *mockCatalog) { f.options.External.Warehouse = "copy" },
	} {
		f := newFixture(t)
		c := f.useMockCatalog()
		f.ok(f.append(1))
		change(f, c)
		f.restart()
		f.fails(f.open(), want)
	}
}

func TestTagsAndBranchesKeepTheirSnapshots(t *testing.T) {
	f := newFixture(t)
	c := f.useMockCatalog()
	var ids []int64
	for range 5 {
		f.ok(f.append(3))
		ids = append(ids, f.current().ID)
	}
	c.edit(func(m *spec.Metadata) {
		m.Refs["audit"] = spec.Ref{Type: "branch", SnapshotID: ids[1]}
		m.Refs["v1"] = spec.Ref{Type: "tag", SnapshotID: ids[3]}
		m.Refs[spec.MainBranch] = spec.Ref{Type: "branch", SnapshotID: ids[4], MinSnapshots: 2}
	})
	f.is(f.append(1), ErrConflict)
	f.restart()
	f.settle()
	m := f.table.state.metadata
	f.equal("unreferenced snapshot", m.Snapshot(ids[2]), nil)
	for _, i := range []int{0, 1, 3, 4} {
		f.checkSnapshot(m.Snapshot(ids[i]), 3*(i+1))
	}
	c.edit(func(m *spec.Metadata) {
		m.Refs = map[string]spec.Ref{spec.MainBranch: {Type: "branch", SnapshotID: m.Current().ID}}
	})
	f.restart()
	f.settle()
	f.equal("data objects", len(f.mem.Names(f.id.dataObject(""))), 1)
}

func TestFilesUnderDeleteFilesAreNotMerged(t *testing.T) {
	f := newFixture(t)
	c := f.useMockCatalog()
	f.ok(f.append(12))
	covered := f.dataFiles(f.current())
	s := spec.Snapshot{ID: 2, ParentID: &f.current().ID, Sequence: 2, ManifestList: f.w.Location(f.id) + "/metadata/snap-2.avro", Summary: f.current().Summary}
	entries := []spec.ManifestEntry{{Status: spec.Added, File: spec.DataFile{Path: "deletes.parquet", Records: 1}}}
	data, deletes, err := spec.EncodeManifest(s, testSchema(), spec.PartitionSpec{}, entries, [16]byte{1})
	f.ok(err)
	deletes.Content = 1
	deletes.Path = "s3a://bucket/" + f.id.metadataObject("deletes-m0.avro")
	f.poke(deletes.Path, data)
	f.poke(s.ManifestList, must(spec.EncodeManifestList(s, append(f.manifests(), deletes), [16]byte{1})))
	c.edit(func(m *spec.Metadata) { m.AddSnapshot(s) })
	f.restart()
	f.maintenance.MaxFileBytes = 10 // at first, only manifests are merged
	for range 15 {
		f.ok(f.append(1))
	}
	f.ok(f.maintainAfter(0))
	f.equal("manifests", len(f.manifests()), 2)
	f.maintenance.MaxFileBytes = 1 << 20
	f.settle()
	f.checkRows(27)
	f.equal("files besides the merged one", f.dataFiles(f.current())[1:], covered)
	manifests := f.manifests()
	f.equal("sequence number of the covered files", manifests[1].MinSequence, 1)
	f.equal("delete manifest", must(json.Marshal(manifests[len(manifests)-1])), must(json.Marshal(deletes)))
}

func TestRepeatedMergeConflictsAreAProblem(t *testing.T) {
	f := newFixture(t)
	c := f.useMockCatalog()
	f.ok(f.append(1))
	f.ok(f.maintainAfter(0))
	for conflicts := 1; conflicts <= maxQuietConflicts+1; conflicts++ {
		f.ok(f.append(12))
		c.edit(func(*spec.Metadata) {})
		f.is(f.maintainAfter(compactionBackoff), ErrConflict)
		f.equal("has a problem", f.table.Problem() != nil, conflicts > maxQuietConflicts)
		f.ok(f.table.Reload(f.ctx))
	}
	f.ok(f.maintainAfter(compactionBackoff))
	f.ok(f.table.Problem())
}
