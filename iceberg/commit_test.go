package iceberg

import (
	"errors"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/streambus/streambus/controller"
	"github.com/streambus/streambus/iceberg/internal/spec"
	"github.com/streambus/streambus/iceberg/internal/table"
	"github.com/streambus/streambus/iceberg/internal/translate"
	"github.com/streambus/streambus/internal/config"
	"github.com/streambus/streambus/internal/system/env"
	"github.com/streambus/streambus/objstore"
)

const testWarehouseURL = "s3://bucket"

// commitTest has a round that has uploaded one row and one dead letter, and another writer of its table.
type commitTest struct {
	*testing.T
	clock *env.FakeClock
	store *objstore.Store
	round *round
	other *table.Table
}

func newCommitTest(t *testing.T) *commitTest {
	c := &commitTest{T: t, clock: env.NewFakeClock(time.Date(2026, 1, 1, 0, 0, 0, 0, time.UTC))}
	e := env.System()
	e.Clock = c.clock
	c.store = objstore.NewMem(c.clock).Store("", objstore.Options{Env: e, Attempts: 1})
	w, err := table.NewWarehouse(table.Options{Env: e, Store: c.store, URL: testWarehouseURL, DeleteDelay: time.Hour})
	c.check(err)
	id := table.Identity{Root: "cluster", Topic: "orders", ID: strings.Repeat("ab", 16)}
	c.other, err = w.Create(t.Context(), id, translate.BaseSchema(false), spec.Unpartitioned)
	c.check(err)
	upload := func(id table.Identity) []spec.DataFile {
		uri, err := w.PutData(t.Context(), id, strings.NewReader("x"))
		c.check(err)
		return []spec.DataFile{{Path: uri, Records: 1, Bytes: 1, Transform: spec.Unpartitioned}}
	}
	orders := &topic{Topic: &controller.Topic{Name: id.Topic}, config: config.TopicIceberg{Mode: config.IcebergKeyValue}, table: id}
	c.round = &round{
		committer: &committer{s: &Service{o: Options{Env: e, Warehouse: &Warehouse{tables: w}}, lineage: []string{id.Root}}}, topic: orders, began: c.clock.Now(),
		progress: progress{Version: progressVersion, Positions: []position{{Offset: 2}}}, files: upload(id), letters: upload(orders.deadLetterTable()),
	}
	c.check(c.round.rows.load(t.Context(), w, id))
	c.round.layout = translate.Layout{Transform: spec.Unpartitioned, Schema: c.round.rows.Schema()}
	return c
}

func (c *commitTest) check(err error) {
	c.Helper()
	if err != nil {
		c.Fatal(err)
	}
}

func (c *commitTest) otherCommits(change table.Change) { c.check(c.other.Commit(c.Context(), change)) }

func (c *commitTest) remove(f spec.DataFile) {
	c.check(c.store.Delete(c.Context(), strings.TrimPrefix(f.Path, testWarehouseURL+"/")))
}

func (c *commitTest) expectRows(want int64) {
	c.Helper()
	c.check(c.other.Reload(c.Context()))
	if got := c.other.Totals().Records; got != want {
		c.Fatalf("the table has %d rows, want %d", got, want)
	}
}

func TestCommitSucceedsAfterAnUnrelatedCommit(t *testing.T) {
	c := newCommitTest(t)
	c.otherCommits(table.Change{Properties: map[string]string{"comment": "kept"}})
	c.check(c.round.commit(t.Context()))
	c.expectRows(1)
	if got := c.other.Property("comment"); got != "kept" {
		t.Errorf("the other writer's property is %q", got)
	}
}

func TestObsoleteCommitIsNeverApplied(t *testing.T) {
	for name, invalidate := range map[string]func(*commitTest){
		"other offsets": func(c *commitTest) {
			c.otherCommits(table.Change{Properties: map[string]string{progressProperty: `{"version":1,"positions":[{"offset":1}]}`}})
		},
		"renamed column": func(c *commitTest) {
			schema := spec.Schema{Fields: slices.Clone(c.other.Schema().Fields)}
			schema.Fields[0].Name = "renamed"
			c.otherCommits(table.Change{Schema: &schema, LastColumnID: c.other.LastColumnID()})
		},
		"assigned field id": func(c *commitTest) {
			c.otherCommits(table.Change{Schema: new(c.other.Schema()), LastColumnID: c.other.LastColumnID() + 1})
		},
		"missing data file":        func(c *commitTest) { c.remove(c.round.files[0]) },
		"missing dead-letter file": func(c *commitTest) { c.remove(c.round.letters[0]) },
		"old files":                func(c *commitTest) { c.clock.Advance(maxPreparedAge) },
	} {
		t.Run(name, func(t *testing.T) {
			c := newCommitTest(t)
			c.otherCommits(table.Change{})
			invalidate(c)
			if err := c.round.commit(t.Context()); !errors.Is(err, table.ErrConflict) {
				t.Fatalf("got %v, want a conflict", err)
			}
			c.check(c.round.retryFailedCommit(t.Context()))
			c.expectRows(0)
			if c.round.failedCommit != nil || c.round.report.Committed {
				t.Errorf("after the empty commit: failed commit %v, report %+v", c.round.failedCommit, c.round.report)
			}
		})
	}
}

func TestFailedCommitIsAppliedAndCountedOnce(t *testing.T) {
	for _, responseLost := range []bool{false, true} {
		c := newCommitTest(t)
		change := table.Change{Files: c.round.files, Properties: map[string]string{progressProperty: `{"version":1,"positions":[{"offset":2}]}`}}
		c.round.failedCommit = &preparedCommit{base: c.round.base(), began: c.round.began, change: change, letters: c.round.letters}
		if responseLost {
			c.otherCommits(change)
		}
		c.check(c.round.retryFailedCommit(t.Context()))
		c.expectRows(1)
		if got := c.round.report; !got.Committed || got.Records != 1 || got.DeadLetters != 1 {
			t.Errorf("response lost: %t, report: %+v", responseLost, got)
		}
	}
}
