package table

import (
	"bytes"
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"slices"
	"strconv"
	"strings"
	"testing"
	"time"

	"github.com/streambus/streambus/iceberg/internal/spec"
	"github.com/streambus/streambus/internal/system/env"
	"github.com/streambus/streambus/objstore"
)

// fixture is a table in memory. Its data files are text with one row number per line, and a merge concatenates them.
type fixture struct {
	*testing.T
	ctx         context.Context
	clock       *env.FakeClock
	mem         *objstore.Mem
	options     Options
	maintenance Maintenance
	id          Identity
	w           *Warehouse
	table       *Table
	mergedBytes int64
}

const nextRowProperty = "next-row"

// noBackoff lets the object store retry at once.
type noBackoff struct{ env.Clock }

func (c noBackoff) NewTimer(d time.Duration) env.Timer {
	if d < time.Minute {
		d = 0
	}
	return c.Clock.NewTimer(d)
}

func newFixture(t *testing.T) *fixture {
	f := &fixture{T: t, ctx: t.Context(), clock: env.NewFakeClock(time.Date(2026, 1, 1, 0, 0, 0, 0, time.UTC))}
	f.mem = objstore.NewMem(f.clock)
	f.id = Identity{Root: "cluster", Topic: "orders", ID: strings.Repeat("ab", 16)}
	f.options = Options{Env: env.System(), Store: f.store(2), URL: "s3://bucket", DeleteDelay: 2 * time.Hour}
	f.options.Env.Clock = f.clock
	f.maintenance = Maintenance{SnapshotRetention: 10 * time.Minute, MaxFileBytes: 1 << 20, Merge: f.concatenate}
	f.restart()
	return f
}

func (f *fixture) store(attempts int) *objstore.Store {
	e := env.System()
	e.Clock = noBackoff{e.Clock}
	return f.mem.Store("", objstore.Options{Env: e, Attempts: attempts, Patience: time.Hour})
}

func must[T any](value T, err error) T {
	if err != nil {
		panic(err)
	}
	return value
}

func (f *fixture) ok(err error) {
	f.Helper()
	if err != nil {
		f.Fatal(err)
	}
}

func (f *fixture) fails(err error, text string) {
	f.Helper()
	if err == nil || !strings.Contains(err.Error(), text) || errors.Is(err, ErrNotFound) {
		f.Fatalf("got error %v, want %q", err, text)
	}
}

func (f *fixture) is(err, want error) {
	f.Helper()
	if !errors.Is(err, want) {
		f.Fatalf("got error %v, want %v", err, want)
	}
}

func (f *fixture) equal(what string, got, want any) {
	f.Helper()
	if fmt.Sprint(got) != fmt.Sprint(want) {
		f.Fatalf("%s: got %v, want %v", what, got, want)
	}
}

func testSchema() spec.Schema {
	return spec.Schema{Fields: []spec.Field{{ID: 1, Name: spec.TimestampColumn, Type: spec.Type{Kind: spec.TimestampTZ}}}}
}

func (f *fixture) restart() {
	f.w = must(NewWarehouse(f.options))
	f.table = nil
}

func (f *fixture) open() (err error) {
	if f.table == nil {
		if f.table, err = f.w.Load(f.ctx, f.id); errors.Is(err, ErrNotFound) {
			f.table, err = f.w.Create(f.ctx, f.id, testSchema(), spec.Day)
		}
	}
	return err
}

func (f *fixture) concatenate(_ context.Context, _ spec.Schema, inputs []objstore.Content, put func(objstore.Content) error) (spec.DataFile, error) {
	joined := objstore.Join(inputs...)
	data, err := io.ReadAll(io.NewSectionReader(joined, 0, joined.Size()))
	if err != nil {
		return spec.DataFile{}, err
	}
	f.mergedBytes += joined.Size()
	return spec.DataFile{Records: int64(bytes.Count(data, []byte("\n"))), Bytes: joined.Size()}, put(bytes.NewReader(data))
}

func (f *fixture) nextRow() int {
	return must(strconv.Atoi(cmp.Or(f.table.Property(nextRowProperty), "0")))
}

// upload writes files with one new row each.
func (f *fixture) upload(count int) (Change, error) {
	c := Change{Properties: map[string]string{nextRowProperty: strconv.Itoa(f.nextRow() + count)}}
	transform := f.table.Transform()
	for i := range count {
		uri, err := f.w.PutData(f.ctx, f.id, strings.NewReader(fmt.Sprintf("%9d\n", f.nextRow()+i)))
		if err != nil {
			return c, err
		}
		c.Files = append(c.Files, spec.DataFile{Path: uri, Transform: transform, Partition: transform.Apply(f.clock.Now().UnixMicro()), Records: 1, Bytes: 10})
	}
	return c, nil
}

func (f *fixture) append(count int) error {
	if err := f.open(); err != nil {
		return err
	}
	c, err := f.upload(count)
	if err != nil {
		return err
	}
	return f.table.Commit(f.ctx, c)
}

func (f *fixture) maintainAfter(d time.Duration) error {
	f.clock.Advance(d)
	if err := f.open(); err != nil {
		return err
	}
	return f.table.Maintain(f.ctx, f.maintenance)
}

// settle lets all maintenance finish.
func (f *fixture) settle() {
	f.Helper()
	for range 6 {
		f.ok(f.maintainAfter(surveyInterval))
	}
}

func (f *fixture) peek(uri string) []byte { return f.mem.Peek(must(f.w.files.object(uri))) }

func (f *fixture) poke(uri string, data []byte) { f.mem.Poke(must(f.w.files.object(uri)), data) }

func (f *fixture) current() *spec.Snapshot { return f.table.state.metadata.Current() }

func (f *fixture) manifests() []spec.ManifestFile {
	return must(f.w.files.manifests(f.ctx, f.current()))
}

func (f *fixture) dataFiles(s *spec.Snapshot) (uris []string) {
	for _, manifest := range must(f.w.files.manifests(f.ctx, s)) {
		if !manifest.HasDeletes() {
			uris = append(uris, must(manifest.LivePaths(f.peek(manifest.Path)))...)
		}
	}
	return uris
}

// checkSnapshot checks that a snapshot has each of the first rows exactly once.
func (f *fixture) checkSnapshot(s *spec.Snapshot, want int) {
	f.Helper()
	var rows []int
	for _, uri := range f.dataFiles(s) {
		for row := range strings.FieldsSeq(string(f.peek(uri))) {
			rows = append(rows, must(strconv.Atoi(row)))
		}
	}
	slices.Sort(rows)
	f.equal("rows", len(rows), want)
	for i, row := range rows {
		if row != i {
			f.Fatalf("row %d is in position %d", row, i)
		}
	}
}

func (f *fixture) checkRows(want int) {
	f.Helper()
	f.ok(f.table.Reload(f.ctx))
	f.checkSnapshot(f.current(), want)
	f.equal("total records", f.table.Totals().Records, want)
	f.equal("total bytes", f.table.Totals().Bytes, 10*want)
}

func (f *fixture) checkNoGarbage() {
	f.Helper()
	f.equal("data objects", len(f.mem.Names(f.id.dataObject(""))), f.table.Totals().Files)
	f.equal("Avro objects", len(f.mem.Names(f.id.metadataObject("sb-"))), len(f.manifests())+1)
	versions := slices.DeleteFunc(f.mem.Names(f.id.dir()), func(name string) bool { return !strings.HasSuffix(name, metadataSuffix) })
	f.equal("metadata files", len(versions), len(f.table.state.metadata.MetadataLog)+1)
}
