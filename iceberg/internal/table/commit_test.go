package table

import (
	"net/http"
	"path"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/streambus/streambus/iceberg/internal/spec"
	"github.com/streambus/streambus/objstore"
)

func withEachCatalog(t *testing.T, test func(*fixture)) {
	t.Run("built-in", func(t *testing.T) { test(newFixture(t)) })
	t.Run("external", func(t *testing.T) {
		f := newFixture(t)
		f.useMockCatalog()
		test(f)
	})
}

func TestCommitChangesLayoutAndProperties(t *testing.T) {
	withEachCatalog(t, func(f *fixture) {
		f.ok(f.open())
		f.ok(f.table.Commit(f.ctx, Change{Properties: map[string]string{"a": "1", "b": "2"}}))
		f.equal("totals", f.table.Totals(), Totals{})
		c := must(f.upload(3))
		c.Files[0].Transform = spec.Month
		c.Schema = &spec.Schema{Fields: append(testSchema().Fields, spec.Field{ID: 2, Name: "value", Type: spec.Type{Kind: spec.Long}})}
		c.LastColumnID = 5
		c.Transform = spec.Hour
		c.Properties["a"] = ""
		f.ok(f.table.Commit(f.ctx, c))
		f.checkRows(3)
		f.equal("schema", f.table.Schema(), spec.Schema{ID: 1, Fields: c.Schema.Fields})
		f.equal("last column id", f.table.LastColumnID(), 5)
		f.equal("transform", f.table.Transform(), spec.Hour)
		f.equal("specs", f.table.state.metadata.Specs, "[{0 [{1 1000 timestamp_day day}]} {1 [{1 1001 timestamp_hour hour}]} {2 [{1 1002 timestamp_month month}]}]")
		f.equal("properties", f.table.Property("a")+f.table.Property("b"), "2")
		f.equal("last append", f.table.Totals().LastAppend.UTC(), f.clock.Now())

		f.ok(f.table.Commit(f.ctx, Change{Schema: new(testSchema()), Transform: spec.Day}))
		f.equal("reused schema", f.table.Schema().ID, 0)
		f.equal("reused spec", f.table.state.metadata.DefaultSpecID, 0)
	})
}

func TestStaleTableNeitherCommitsNorDeletes(t *testing.T) {
	withEachCatalog(t, func(f *fixture) {
		f.ok(f.append(1))
		f.ok(f.maintainAfter(0))
		stale := must(f.w.Load(f.ctx, f.id))
		f.ok(f.append(1))
		f.is(stale.Commit(f.ctx, Change{}), ErrConflict)
		for range 3 {
			f.clock.Advance(24 * time.Hour)
			f.is(stale.Maintain(f.ctx, f.maintenance), ErrConflict)
		}
		f.settle()
		f.is(stale.Commit(f.ctx, Change{}), ErrConflict) // now its manifest list is gone
		_, err := f.w.Create(f.ctx, f.id, testSchema(), spec.Day)
		f.is(err, ErrConflict)
		f.checkRows(2)
	})
}

func TestInvalidChangesAreRejected(t *testing.T) {
	f := newFixture(t)
	f.ok(f.open())
	large := testSchema()
	large.Fields[0].Doc = strings.Repeat("x", spec.MaxSchemaBytes)
	f.fails(f.table.Commit(f.ctx, Change{Schema: &large}), "schema exceeds")
	file := must(f.upload(1)).Files[0]
	f.ok(f.w.CheckData(f.ctx, f.id, file))
	f.fails(f.table.Commit(f.ctx, Change{Files: []spec.DataFile{file, file}}), "twice")
	file.Bytes++
	f.fails(f.w.CheckData(f.ctx, f.id, file), "expected 11")
	f.poke(file.Path, nil)
	f.is(f.w.CheckData(f.ctx, f.id, file), objstore.ErrNotFound)
	file.Path = f.w.Location(f.id) + "/data/../x.parquet"
	f.fails(f.w.CheckData(f.ctx, f.id, file), "outside")
	f.fails(f.table.Commit(f.ctx, Change{Files: []spec.DataFile{file}}), "outside")
}

func TestEveryStoreCallMayFail(t *testing.T) {
	for _, c := range []struct {
		name     string
		fault    objstore.Fault
		attempts int
	}{
		{"refused", objstore.Fault{Status: http.StatusForbidden}, 1},
		{"response lost", objstore.Fault{Lost: true}, 1},
		{"response lost and retried", objstore.Fault{Lost: true}, 2},
	} {
		t.Run(c.name, func(t *testing.T) {
			for failing := int64(1); ; failing++ {
				f := newFixture(t)
				f.options.Store = f.store(c.attempts)
				f.restart()
				var calls atomic.Int64
				f.mem.SetFaults(func(string, string) objstore.Fault {
					if calls.Add(1) == failing {
						return c.fault
					}
					return objstore.Fault{}
				})
				if errs := f.runLifecycle(); len(errs) > 2-c.attempts {
					t.Fatalf("a fault in call %d caused %v", failing, errs)
				}
				f.mem.SetFaults(func(string, string) objstore.Fault { return objstore.Fault{} })
				f.settle()
				f.checkRows(2)
				f.checkNoGarbage()
				f.equal("listed tables", len(must(f.w.List(f.ctx, f.id.Root, ""))), 1)
				if calls.Load() < failing {
					t.Logf("%d calls", calls.Load())
					return
				}
				if testing.Short() {
					failing += 2
				}
			}
		})
	}
}

// runLifecycle creates a table, commits two rows, merges them and deletes the inputs.
func (f *fixture) runLifecycle() (errs []error) {
	handle := func(err error) {
		if err != nil {
			errs = append(errs, err)
			if f.table != nil {
				f.ok(f.table.Reload(f.ctx))
			}
		}
	}
	for len(errs) < 2 && (f.table == nil || f.nextRow() < 2) {
		handle(f.append(1))
	}
	for range 4 {
		handle(f.maintainAfter(f.options.DeleteDelay))
	}
	return errs
}

func TestCommitThatIsAppliedLateKeepsItsFiles(t *testing.T) {
	f := newFixture(t)
	f.options.DeleteDelay = time.Second
	f.restart()
	f.ok(f.append(1))
	var hint string
	f.mem.SetFaults(func(call, name string) objstore.Fault {
		if call == "put" && metadataVersion(name) > 0 {
			hint = strings.TrimSuffix(path.Base(name), metadataSuffix)
		} else if call == "put" && path.Base(name) == hintFile {
			return objstore.Fault{Status: http.StatusGatewayTimeout}
		}
		return objstore.Fault{}
	})
	f.fails(f.append(1), "504")
	for range 3 {
		f.ok(f.maintainAfter(time.Minute))
	}
	f.mem.Poke(f.id.metadataObject(hintFile), []byte(hint))
	f.checkRows(2)
}
