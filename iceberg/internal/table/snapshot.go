package table

import (
	"bytes"
	"cmp"
	"context"
	"encoding/json"
	"fmt"
	"maps"
	"slices"
	"strconv"

	"github.com/streambus/streambus/iceberg/internal/spec"
)

// maxManifestBytes is the size up to which manifests are merged: about 5,000 files of a narrow table.
const maxManifestBytes = 2 << 20

// snapshotWriter writes the manifests of a new snapshot, and commits it.
type snapshotWriter struct {
	t              *Table
	next           *spec.Metadata
	snapshot       spec.Snapshot
	inherited      []spec.ManifestFile // from the parent, newest first
	written        []spec.ManifestFile
	added, deleted Totals
}

func (t *Table) beginSnapshot(ctx context.Context) (*snapshotWriter, error) {
	m := t.state.metadata
	manifests, err := t.w.files.manifests(ctx, m.Current())
	if err != nil {
		return nil, t.explainMissing(ctx, err)
	}
	s := &snapshotWriter{t: t, next: m.Clone()}
	s.inherited = slices.DeleteFunc(manifests, func(f spec.ManifestFile) bool { return f.LiveFiles() == 0 && parseFileName(f.Path).own })
	s.snapshot = spec.Snapshot{ID: int64(t.w.env.Rand.Uint64()>>1) | 1, Sequence: m.LastSequence + 1}
	if parent := m.Current(); parent != nil {
		s.snapshot.ParentID = new(parent.ID)
	}
	return s, nil
}

func (s *snapshotWriter) add(ctx context.Context, dataFiles []spec.DataFile) error {
	var entries []spec.ManifestEntry
	for _, f := range dataFiles {
		if f.Transform.ReadsColumns() && f.Partition.Tuple == "" { // a broker of 0.4.0 repeats a transform that it cannot apply
			f.Transform = spec.Unpartitioned
		}
		entries = append(entries, spec.ManifestEntry{Status: spec.Added, SnapshotID: s.snapshot.ID, Sequence: s.snapshot.Sequence, File: f})
		s.added.count(f)
	}
	return s.write(ctx, entries)
}

// rewrite replaces inherited manifests with as few as possible, without the data files in remove. The deleted entries get their own
// manifest, which the next snapshot drops.
func (s *snapshotWriter) rewrite(ctx context.Context, manifests []spec.ManifestFile, remove map[string]bool) error {
	var existing, deleted []spec.ManifestEntry
	var buffered int64
	for i, manifest := range manifests {
		entries, err := s.t.readEntries(ctx, manifest)
		if err != nil {
			return err
		}
		for _, e := range entries {
			if remove[e.File.Path] {
				e.Status = spec.Deleted
				e.SnapshotID = s.snapshot.ID
				e.File.Columns = nil
				deleted = append(deleted, e)
				s.deleted.count(e.File)
			} else {
				e.Status = spec.Existing
				existing = append(existing, e)
			}
		}
		s.inherited = slices.DeleteFunc(s.inherited, func(f spec.ManifestFile) bool { return f.Path == manifest.Path })
		buffered += manifest.Length
		if i == len(manifests)-1 || buffered+manifests[i+1].Length > maxManifestBytes {
			if err := s.write(ctx, existing); err != nil {
				return err
			}
			existing = nil
			buffered = 0
		}
	}
	return s.write(ctx, deleted)
}

// write writes one manifest for each transform among the entries.
func (s *snapshotWriter) write(ctx context.Context, entries []spec.ManifestEntry) error {
	groups := map[spec.Transform][]spec.ManifestEntry{}
	for _, e := range entries {
		groups[e.File.Transform] = append(groups[e.File.Transform], e)
	}
	f := s.t.w.files
	for _, transform := range slices.Sorted(maps.Keys(groups)) {
		partitioning, err := s.next.EnsureSpec(transform)
		if err != nil {
			return err
		}
		data, manifest, err := spec.EncodeManifest(s.snapshot, s.next.Schema(), partitioning, groups[transform], f.random())
		if err != nil {
			return err
		}
		if len(data) > maxMetadataBytes {
			return fmt.Errorf("a manifest of %d files would exceed the limit of %d bytes", len(groups[transform]), maxMetadataBytes)
		}
		smallest := slices.MinFunc(groups[transform], func(a, b spec.ManifestEntry) int { return cmp.Compare(a.File.Bytes, b.File.Bytes) })
		name := manifestName(f.random(), s.snapshot.Sequence, smallest.File.Bytes)
		if manifest.Path, err = f.create(ctx, s.t.id.metadataObject(name), bytes.NewReader(data)); err != nil {
			return err
		}
		s.written = append(s.written, manifest)
	}
	return nil
}

func (s *snapshotWriter) commit(ctx context.Context, operation string) error {
	f := s.t.w.files
	manifests := slices.Concat(s.written, s.inherited)
	data, err := spec.EncodeManifestList(s.snapshot, manifests, f.random())
	if err != nil {
		return err
	}
	name := manifestListName(f.random(), s.snapshot.Sequence)
	if s.snapshot.ManifestList, err = f.create(ctx, s.t.id.metadataObject(name), bytes.NewReader(data)); err != nil {
		return err
	}
	summary := map[string]string{"operation": operation}
	for key, value := range nextCounters(s.next.Current(), countLive(manifests), s.added, s.deleted) {
		summary[key] = strconv.FormatInt(value, 10)
	}
	if s.snapshot.Summary, err = json.Marshal(summary); err != nil {
		return err
	}
	// Readers reject a history that runs backwards, and the previous committer's clock may have been ahead.
	s.next.LastUpdatedMs = max(s.next.LastUpdatedMs+1, s.t.now().UnixMilli())
	s.snapshot.TimestampMs = s.next.LastUpdatedMs
	s.snapshot.SchemaID = s.next.CurrentSchemaID
	s.next.AddSnapshot(s.snapshot)
	return s.t.publish(ctx, s.next)
}
