package table

import (
	"bytes"
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"hash/fnv"
	"maps"
	"path"
	"slices"
	"strings"
	"sync"
	"time"

	"github.com/streambus/streambus/iceberg/internal/spec"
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
	hashes := map[fileHash]bool{hashFile(t.state.location): true}
	for _, entry := range m.MetadataLog {
		hashes[hashFile(entry.File)] = true
	}
	var manifests []spec.ManifestFile
	visited := map[string]bool{}
	readList := func(s spec.Snapshot) ([]spec.ManifestFile, error) { return t.w.files.manifests(ctx, &s) }
	err := readAll(m.Snapshots, readList, func(s spec.Snapshot, listed []spec.ManifestFile) {
		hashes[hashFile(s.ManifestList)] = true
		for _, manifest := range listed {
			if !visited[manifest.Path] {
				visited[manifest.Path] = true
				manifests = append(manifests, manifest)
			}
		}
	})
	if err != nil {
		return checkpoint{}, err
	}
	unlisted := map[fileHash]string{}
	readPaths := func(f spec.ManifestFile) ([]string, error) { return readAvro(ctx, t.w.files, f.Path, f.LivePaths) }
	err = readAll(manifests, readPaths, func(manifest spec.ManifestFile, paths []string) {
		hashes[hashFile(manifest.Path)] = true
		own := parseFileName(manifest.Path).own
		for _, uri := range paths {
			hash := hashFile(uri)
			hashes[hash] = true
			if own && unlisted[hash] == "" {
				unlisted[hash] = strings.Clone(path.Base(uri))
			}
		}
	})
	if err != nil {
		return checkpoint{}, err
	}
	return checkpoint{
		Version:         checkpointVersion,
		TableUUID:       m.UUID,
		Time:            now,
		Sequence:        m.LastSequence,
		MetadataVersion: metadataVersion(t.state.location),
		Files:           slices.Sorted(maps.Keys(hashes)),
		unlisted:        unlisted,
	}, nil
}

// parallelReads keeps the sweep of a long history well within a round's timeout.
const parallelReads = 8

// readAll reads the items concurrently, and visits the results in order on the caller's goroutine.
func readAll[Item, Result any](items []Item, read func(Item) (Result, error), visit func(Item, Result)) error {
	for batch := range slices.Chunk(items, parallelReads) {
		results := make([]Result, len(batch))
		failures := make([]error, len(batch))
		var readers sync.WaitGroup
		for i, item := range batch {
			readers.Go(func() { results[i], failures[i] = read(item) })
		}
		readers.Wait()
		if err := cmp.Or(failures...); err != nil {
			return err
		}
		for i, item := range batch {
			visit(item, results[i])
		}
	}
	return nil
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
