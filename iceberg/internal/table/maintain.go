package table

import (
	"context"
	"errors"
	"fmt"
	"strings"
	"time"

	"github.com/streambus/streambus/iceberg/internal/spec"
	"github.com/streambus/streambus/objstore"
)

// Maintenance configures Maintain.
type Maintenance struct {
	SnapshotRetention time.Duration
	CommitInterval    time.Duration // limits the number of snapshots
	MaxFileBytes      int64         // the most input bytes of one merge; files of half that size are final
	// Merge rewrites files of one partition in the given schema, and uploads the result with put. The result lacks Path, Transform and
	// Partition. An input is downloaded when it is first read.
	Merge func(ctx context.Context, schema spec.Schema, inputs []objstore.Content, put func(objstore.Content) error) (spec.DataFile, error)
}

// Maintain renames the table, deletes unreferenced files, merges small data files and manifests, and expires snapshots. Call it after
// every round, also idle ones. It does no I/O if nothing is due.
func (t *Table) Maintain(ctx context.Context, m Maintenance) error {
	if m.SnapshotRetention < 0 || m.MaxFileBytes <= 0 || m.Merge == nil {
		return errors.New("table maintenance requires a snapshot retention, a file size and a merge function")
	}
	t.history = newHistoryPolicy(m)
	steps := []struct {
		name string
		run  func(context.Context) error
	}{
		{"renaming the table", t.rename},
		{"deleting unreferenced files", t.collectGarbage},
		{"merging files", func(ctx context.Context) error { return t.compact(ctx, m) }},
		{"expiring snapshots", t.expireIdle},
	}
	// A step that keeps failing must not starve the others. Each is safe on a stale Table.
	var failures error
	for _, step := range steps {
		if err := step.run(ctx); err != nil {
			failures = errors.Join(failures, fmt.Errorf("%s: %w", step.name, err))
			if errors.Is(err, ErrConflict) || ctx.Err() != nil {
				break
			}
		}
	}
	return failures
}

// Problem returns the maintenance failures that still apply. Maintain reports each only when it retries.
func (t *Table) Problem() error {
	return errors.Join(t.gc.failure, t.compaction.failure, t.expiryFailure, t.renaming.failure, t.partitioningProblem())
}

// maxQuietConflicts is how many consecutive conflicts of a maintenance step are not a problem, because a reload usually resolves them.
const maxQuietConflicts = 2

// conflictCount counts the consecutive conflicts of a maintenance step.
type conflictCount int

// problem records the result of an attempt, and returns it unless it is one of the first conflicts.
func (c *conflictCount) problem(err error) error {
	if !errors.Is(err, ErrConflict) {
		*c = 0
		return err
	}
	*c++
	if *c <= maxQuietConflicts {
		return nil
	}
	return fmt.Errorf("%d consecutive conflicts: %w", *c, err)
}

// gcEnabled reports whether snapshots may expire and files may be deleted.
func gcEnabled(m *spec.Metadata) bool {
	value, set := m.Properties["gc.enabled"]
	return !set || strings.EqualFold(value, "true")
}
