package table

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"strconv"
	"time"

	"github.com/streambus/streambus/iceberg/internal/spec"
	"github.com/streambus/streambus/internal/system/monotime"
)

// The table properties that this package sets.
const (
	idProperty         = "streambus.table-id"
	topicProperty      = "streambus.topic"
	createdProperty    = "streambus.created-ms"
	lastAppendProperty = "streambus.last-append-ms"
)

// Table is a table that is open for writing by one goroutine. After any error of Commit or Maintain, call Reload first.
// It holds the table metadata, but no manifests.
type Table struct {
	w               *Warehouse
	id              Identity
	state           state
	history         historyPolicy       // from the last Maintain
	futureSnapshots map[int64]time.Time // see obsolete
	updatedAt       monotime.Anchor     // of the metadata's LastUpdatedMs
	renaming        renameSchedule
	partitionBy     string // from the last ResolveTransform
	compaction      compactionSchedule
	gc              gcSchedule
	expiryFailure   error
	expiryConflicts conflictCount
}

func newTable(w *Warehouse, id Identity) *Table {
	return &Table{w: w, id: id}
}

// Reload reads the current version of the table, and keeps the maintenance schedule. It returns ErrNotFound as Load does.
func (t *Table) Reload(ctx context.Context) error {
	s, err := t.w.catalog.load(ctx, t.id)
	if errors.Is(err, ErrNotFound) {
		if occupied := t.w.checkVacant(ctx, t.id); occupied != nil {
			return fmt.Errorf("%v; %w", err, occupied)
		}
		return err
	} else if err != nil {
		return err
	}
	if err := t.w.claim(ctx, t.id, s); err != nil {
		return err
	}
	t.renaming.done = t.renaming.done && s.name == t.state.name // an earlier committer may have renamed it back
	t.state = s
	return nil
}

// Name returns namespace.name.
func (t *Table) Name() string { return t.state.name.String() }

// Schema returns the current schema, which the caller must not modify.
func (t *Table) Schema() spec.Schema { return t.state.metadata.Schema() }

// LastColumnID returns the highest field id that the table has ever assigned.
func (t *Table) LastColumnID() int { return t.state.metadata.LastColumnID }

// Transform returns the default partitioning, or Unpartitioned if another engine has set an unsupported one.
func (t *Table) Transform() spec.Transform {
	return cmp.Or(t.state.metadata.Transform(t.state.metadata.DefaultSpecID), spec.Unpartitioned)
}

// ResolveTransform returns the partitioning that a value of iceberg.partition.by means for the current schema. Problem reports the terms
// that have no effect, once the table has rows.
func (t *Table) ResolveTransform(partitionBy string) spec.Transform {
	t.partitionBy = partitionBy
	transform, _ := t.resolveTransform()
	return transform
}

// ResolveTransformFor is the last ResolveTransform for a schema that has not been committed yet.
func (t *Table) ResolveTransformFor(schema spec.Schema) spec.Transform {
	current, _ := t.state.metadata.Spec(t.state.metadata.DefaultSpecID)
	transform, _ := spec.ResolveTransform(t.partitionBy, schema, current)
	return transform
}

func (t *Table) resolveTransform() (spec.Transform, error) {
	current, _ := t.state.metadata.Spec(t.state.metadata.DefaultSpecID)
	return spec.ResolveTransform(t.partitionBy, t.Schema(), current)
}

func (t *Table) partitioningProblem() error {
	if t.partitionBy == "" || t.Totals().Records == 0 { // the first record may bring the column
		return nil
	}
	if _, err := t.resolveTransform(); err != nil {
		return fmt.Errorf("iceberg.partition.by: %w", err)
	}
	return nil
}

// Property returns a table property, or "".
func (t *Table) Property(name string) string { return t.state.metadata.Properties[name] }

// Totals describe the current snapshot. Records includes rows that the delete files of other engines hide.
type Totals struct {
	Records, Files, Bytes int64
	LastAppend            time.Time // of the last Commit with files; zero if there was none
}

// Totals does no I/O.
func (t *Table) Totals() Totals {
	c := counters(t.state.metadata.Current())
	totals := Totals{Records: c[totalRecords], Files: c[totalFiles], Bytes: c[totalBytes]}
	if millis := t.state.millis(lastAppendProperty); millis != 0 {
		totals.LastAppend = time.UnixMilli(millis)
	}
	return totals
}

// millis returns an informational timestamp property, or 0.
func (s state) millis(property string) int64 {
	millis, _ := strconv.ParseInt(s.metadata.Properties[property], 10, 64)
	return millis
}

func (t *Table) now() time.Time { return t.w.env.Clock.Now() }
