package table

import (
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"strconv"

	"github.com/streambus/streambus/iceberg/internal/spec"
	"github.com/streambus/streambus/objstore"
)

// Change is the content of a commit.
type Change struct {
	Files        []spec.DataFile   // may have any transforms
	Properties   map[string]string // "" removes a property
	Schema       *spec.Schema      // nil: unchanged. The table assigns its ID
	LastColumnID int               // with Schema
	Transform    spec.Transform    // the new default; "": unchanged
}

// Commit atomically applies a change and adds a snapshot. It never rebases: it returns ErrConflict if the table has changed since
// this Table last saw it. After any other error the commit may have been applied.
func (t *Table) Commit(ctx context.Context, c Change) error {
	if err := t.checkFiles(c.Files); err != nil {
		return err
	}
	s, err := t.beginSnapshot(ctx)
	if err != nil {
		return err
	}
	if c.Schema != nil {
		s.next.SetSchema(*c.Schema, c.LastColumnID)
		if encoded, err := json.Marshal(s.next.Schema()); err != nil || len(encoded) > spec.MaxSchemaBytes {
			return cmp.Or(err, fmt.Errorf("the schema exceeds the limit of %d bytes", spec.MaxSchemaBytes))
		}
	}
	if c.Transform != "" && c.Transform != t.Transform() {
		partitioning, err := s.next.EnsureSpec(c.Transform)
		if err != nil {
			return err
		}
		s.next.DefaultSpecID = partitioning.ID
	}
	for name, value := range c.Properties {
		if value == "" {
			delete(s.next.Properties, name)
		} else {
			s.next.Properties[name] = value
		}
	}
	if len(c.Files) > 0 {
		s.next.Properties[lastAppendProperty] = strconv.FormatInt(t.now().UnixMilli(), 10)
	}
	if err := s.add(ctx, c.Files); err != nil {
		return err
	}
	t.compaction.noteAppend(c.Files, t.now()) // before the commit, which may be applied despite an error
	return s.commit(ctx, "append")
}

func (t *Table) checkFiles(dataFiles []spec.DataFile) error {
	seen := map[string]bool{}
	for _, f := range dataFiles {
		if _, err := t.w.dataObject(t.id, f.Path); err != nil {
			return err
		}
		if seen[f.Path] || f.Records <= 0 || f.Bytes <= 0 {
			return fmt.Errorf("data file %s is empty, or occurs twice in the commit", f.Path)
		}
		seen[f.Path] = true
	}
	return nil
}

// publish commits an updated clone of the metadata. Every commit also expires snapshots.
func (t *Table) publish(ctx context.Context, next *spec.Metadata) error {
	next.LastUpdatedMs = max(next.LastUpdatedMs, t.now().UnixMilli())
	expired, thinned := t.obsolete(next)
	next.RemoveSnapshots(expired)
	next.ThinSnapshots(thinned)
	s, err := t.w.catalog.commit(ctx, t.id, t.state, next)
	if err == nil {
		t.state = s
	}
	return err
}

// explainMissing turns the error for a missing file into ErrConflict if the Table is stale, since a later writer may have deleted the file.
func (t *Table) explainMissing(ctx context.Context, err error) error {
	if errors.Is(err, objstore.ErrNotFound) {
		return cmp.Or(t.w.catalog.verify(ctx, t.id, t.state), err)
	}
	return err
}
