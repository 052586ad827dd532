package table

import (
	"bytes"
	"context"
	"encoding/json"
	"errors"
	"hash/fnv"
	"path"
	"slices"
	"strings"
	"time"

	"github.com/streambus/streambus/objstore"
)

const checkpointVersion = 1

// fileHash identifies a file by its base name, since engines spell URIs differently. A collision retains an unreferenced file.
type fileHash uint64

func hashFile(uri string) fileHash {
	h := fnv.New64a()
	h.Write([]byte(path.Base(uri)))
	return fileHash(h.Sum64())
}

// checkpoint records which files a table referenced at one time.
type checkpoint struct {
	Version         int        `json:"version"`
	TableUUID       string     `json:"table-uuid"`
	Time            time.Time  `json:"time"`
	Sequence        int64      `json:"sequence-number"`
	MetadataVersion int64      `json:"metadata-version"`
	Files           []fileHash `json:"files"` // sorted

	unlisted map[fileHash]string // the base names of the data files of own manifests that the sweep has not found yet
}

func (c checkpoint) references(name string) bool {
	_, found := slices.BinarySearch(c.Files, hashFile(name))
	return found
}

// newCheckpoint reads every manifest of every snapshot, and fails if one is unreadable.
func (t *Table) newCheckpoint(ctx context.Context, now time.Time) (checkpoint, error) {
	m := t.state.metadata
	hashes := []fileHash{hashFile(t.state.location)}
	for _, entry := range m.MetadataLog {
		hashes = append(hashes, hashFile(entry.File))
	}
	unlisted := map[fileHash]string{}
	visited := map[string]bool{}
	for _, s := range m.Snapshots {
		hashes = append(hashes, hashFile(s.ManifestList))
		manifests, err := t.w.files.manifests(ctx, &s)
		if err != nil {
			return checkpoint{}, err
		}
		for _, manifest := range manifests {
			if visited[manifest.Path] {
				continue
			}
			visited[manifest.Path] = true
			paths, err := readAvro(ctx, t.w.files, manifest.Path, manifest.LivePaths)
			if err != nil {
				return checkpoint{}, err
			}
			hashes = append(hashes, hashFile(manifest.Path))
			own := parseFileName(manifest.Path).own
			for _, uri := range paths {
				hashes = append(hashes, hashFile(uri))
				if own {
					unlisted[hashFile(uri)] = strings.Clone(path.Base(uri))
				}
			}
		}
	}
	slices.Sort(hashes)
	return checkpoint{
		Version:         checkpointVersion,
		TableUUID:       m.UUID,
		Time:            now,
		Sequence:        m.LastSequence,
		MetadataVersion: metadataVersion(t.state.location),
		Files:           slices.Compact(hashes),
		unlisted:        unlisted,
	}, nil
}

// readCheckpoint returns the zero checkpoint if there is no usable one. The sweep then deletes nothing, and starts the delay again.
func (t *Table) readCheckpoint(ctx context.Context) (checkpoint, objstore.Version, error) {
	data, version, err := t.w.files.read(ctx, t.id.metadataObject(checkpointFile))
	if errors.Is(err, objstore.ErrNotFound) {
		return checkpoint{}, objstore.Absent, nil
	} else if err != nil {
		return checkpoint{}, objstore.Absent, err
	}
	var c checkpoint
	m := t.state.metadata
	if json.Unmarshal(data, &c) != nil || c.Version != checkpointVersion || c.TableUUID != m.UUID || c.Sequence > m.LastSequence ||
		c.Time.After(t.now().Add(orphanAge)) {
		return checkpoint{}, version, nil
	}
	return c, version, nil
}

func (t *Table) writeCheckpoint(ctx context.Context, c checkpoint, replaces objstore.Version) error {
	data, err := json.Marshal(c)
	if err != nil {
		return err
	}
	_, err = t.w.files.store.Put(ctx, t.id.metadataObject(checkpointFile), bytes.NewReader(data), replaces)
	if errors.Is(err, objstore.ErrConflict) {
		return nil // the checkpoint of an earlier attempt or another committer is as good
	}
	return err
}
