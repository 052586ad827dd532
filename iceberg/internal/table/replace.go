package table

import (
	"bytes"
	"cmp"
	"context"
	"fmt"
	"maps"
	"slices"

	"github.com/streambus/streambus/iceberg/internal/spec"
)

// FileKey orders a table's data files by the commit that added them.
type FileKey struct {
	Sequence int64  `json:"sequence"`
	Path     string `json:"path"`
}

// Compare returns -1, 0 or 1, like cmp.Compare.
func (k FileKey) Compare(other FileKey) int {
	return cmp.Or(cmp.Compare(k.Sequence, other.Sequence), cmp.Compare(k.Path, other.Path))
}

// StoredFile is a data file of the current snapshot.
type StoredFile struct {
	FileKey
	Records, Bytes int64
	manifest       string
}

// ReplaceableFiles returns the sorted data files that Replace can remove. It omits those in the manifests of other engines, and those to which
// a delete file may apply.
func (t *Table) ReplaceableFiles(ctx context.Context) ([]StoredFile, error) {
	manifests, err := t.w.files.manifests(ctx, t.state.metadata.Current())
	if err != nil {
		return nil, t.explainMissing(ctx, err)
	}
	var lastDelete int64
	for _, manifest := range manifests {
		if manifest.HasDeletes() && manifest.LiveFiles() > 0 {
			lastDelete = max(lastDelete, manifest.Sequence)
		}
	}
	var found []StoredFile
	for _, manifest := range manifests {
		if !parseFileName(manifest.Path).own || manifest.LiveFiles() == 0 {
			continue
		}
		entries, err := t.readEntries(ctx, manifest)
		if err != nil {
			return nil, t.explainMissing(ctx, err)
		}
		for _, e := range entries {
			if e.Sequence > lastDelete {
				found = append(found, StoredFile{FileKey{e.Sequence, e.File.Path}, e.File.Records, e.File.Bytes, manifest.Path})
			}
		}
	}
	slices.SortFunc(found, func(a, b StoredFile) int { return a.Compare(b.FileKey) })
	return found, nil
}

// Download returns the content of a data file, which it does not validate.
func (t *Table) Download(ctx context.Context, f StoredFile) (*bytes.Reader, error) {
	name, err := t.w.files.object(f.Path)
	if err != nil {
		return nil, err
	}
	data := bytes.NewBuffer(make([]byte, 0, max(0, f.Bytes)+bytes.MinRead))
	_, err = t.w.files.store.Get(ctx, name, 0, f.Bytes, data)
	return bytes.NewReader(data.Bytes()), err
}

// Replace atomically removes files that ReplaceableFiles has returned for this version of the table, adds others, and sets properties.
// Its errors are those of Commit.
func (t *Table) Replace(ctx context.Context, remove []StoredFile, add []spec.DataFile, properties map[string]string) error {
	if len(remove) == 0 {
		return t.Commit(ctx, Change{Files: add, Properties: properties})
	}
	if err := t.checkFiles(add); err != nil {
		return err
	}
	s, err := t.beginSnapshot(ctx)
	if err != nil {
		return err
	}
	paths := map[string]bool{}
	affected := map[string]bool{}
	for _, f := range remove {
		paths[f.Path] = true
		affected[f.manifest] = true
	}
	if err := s.add(ctx, add); err != nil {
		return err
	}
	if err := s.rewrite(ctx, slices.DeleteFunc(slices.Clone(s.inherited), func(f spec.ManifestFile) bool { return !affected[f.Path] }), paths); err != nil {
		return err
	}
	if s.deleted.Files != int64(len(remove)) {
		return fmt.Errorf("the commit would remove %d files instead of %d", s.deleted.Files, len(remove))
	}
	maps.Copy(s.next.Properties, properties)
	t.compaction.noteAppend(add, t.now())
	return s.commit(ctx, "overwrite")
}
