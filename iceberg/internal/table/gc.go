package table

import (
	"cmp"
	"context"
	"fmt"
	"maps"
	"path"
	"slices"
	"strings"
	"sync"
	"time"

	"github.com/streambus/streambus/internal/system/monotime"
	"github.com/streambus/streambus/objstore"
)

// Garbage collection must wait for the delete delay after a file became unreferenced, which the file's age does not tell. Each sweep
// therefore stores a checkpoint with the files that the table references. The next sweep, at least one delay later and possibly on another
// broker, deletes a file if:
//
//  1. neither the checkpoint nor the table references it, and
//  2. it was settled at the checkpoint: no later commit could add it. Otherwise it may have been added and removed in between.
//
// A sweep verifies that its Table is current after it has listed the directory. Its result then stays true, so the deletions may be spread
// over later calls, and remain safe if the committer is paused or replaced.

const (
	// orphanAge exceeds the longest time from a file's upload to its commit.
	orphanAge       = time.Hour
	gcBackoff       = 10 * time.Minute
	maxGarbage      = 50_000 // names in memory
	maxDeletes      = 2000   // per call
	parallelDeletes = 8
)

type gcSchedule struct {
	sweepAt      time.Time
	checkpointAt monotime.Anchor // of checkpoint.Time
	failure      error           // of the last sweep or its deletions
	conflicts    conflictCount
	// A table that two sweeps found unchanged can only gain orphans, so it is not swept before idleUntil while it stays at sweptLocation.
	sweptLocation string
	idleUntil     time.Time
	garbage       []string           // relative to the table's directory
	replaced      map[fileHash]int64 // the sequence numbers of merged data files
}

// noteReplaced remembers that files were committed, so that a short delete delay need not wait for orphanAge.
func (t *Table) noteReplaced(inputs []candidate) {
	if t.w.deleteDelay >= orphanAge {
		return
	}
	if t.gc.replaced == nil || len(t.gc.replaced) > maxGarbage {
		t.gc.replaced = map[fileHash]int64{}
	}
	for _, input := range inputs {
		t.gc.replaced[hashFile(input.file.Path)] = input.sequence
	}
}

func (t *Table) collectGarbage(ctx context.Context) error {
	if !gcEnabled(t.state.metadata) {
		t.gc = gcSchedule{}
		return nil
	}
	now := t.now()
	idle := t.state.location == t.gc.sweptLocation && now.Before(t.gc.idleUntil)
	if len(t.gc.garbage) == 0 && !now.Before(t.gc.sweepAt) && !idle {
		err := t.explainMissing(ctx, t.sweep(ctx, now))
		problem := t.gc.conflicts.problem(err)
		// A sweep delays commits and grows with the table, so sweeps get at most a tenth of the time.
		pause := max(t.gc.sweepAt.Sub(now), 10*t.now().Sub(now))
		t.gc.sweepAt = now.Add(pause)
		if err != nil {
			t.gc.sweepAt = t.gc.sweepAt.Add(min(t.w.deleteDelay, gcBackoff))
			t.gc.failure = problem
			return err
		}
	}
	err := t.deleteGarbage(ctx)
	t.gc.failure = cmp.Or(err, t.gc.failure)
	return err
}

func (t *Table) sweep(ctx context.Context, now time.Time) error {
	previous, version, err := t.readCheckpoint(ctx)
	if err != nil {
		return err
	}
	due := t.gc.checkpointAt.Resolve(now, previous.Time, 0).Add(t.w.deleteDelay)
	if now.Before(due) {
		t.gc.sweepAt = due
		t.gc.failure = nil
		return nil
	}
	current, err := t.newCheckpoint(ctx, now)
	if err != nil {
		return err
	}
	garbage, err := t.listGarbage(ctx, previous, current)
	if err != nil {
		return err
	}
	if err := t.w.catalog.verify(ctx, t.id, t.state); err != nil {
		return err
	}
	if err := t.w.claim(ctx, t.id, t.state); err != nil {
		return err
	}
	t.gc.failure = nil
	if missing := len(current.unlisted); missing > 0 {
		// Manifests have no checksums. A corrupt path makes its file look unreferenced.
		garbage = slices.DeleteFunc(garbage, func(name string) bool { return path.Dir(name) == "data" })
		t.gc.failure = fmt.Errorf("%d data files that the manifests name are missing from %s, such as %s; no data file is deleted until they are restored",
			missing, t.w.Location(t.id), slices.Min(slices.Collect(maps.Values(current.unlisted))))
	}
	t.gc.garbage = garbage
	if len(garbage) == maxGarbage {
		return nil // the next sweep continues with the same checkpoint
	}
	if err := t.writeCheckpoint(ctx, current, version); err != nil {
		return err
	}
	t.gc.sweepAt = t.gc.checkpointAt.Resolve(now, current.Time, 0).Add(t.w.deleteDelay)
	t.gc.idleUntil = now
	if t.gc.sweptLocation == t.state.location {
		t.gc.idleUntil = now.Add(orphanAge)
	}
	t.gc.sweptLocation = t.state.location
	return nil
}

func (t *Table) listGarbage(ctx context.Context, previous, current checkpoint) ([]string, error) {
	var candidates []objstore.Object
	var stored time.Time // of the previous checkpoint
	dir := t.id.dir() + "/"
	for object, err := range t.w.files.store.List(ctx, dir) {
		if err != nil {
			return nil, err
		}
		name := strings.TrimPrefix(object.Name, dir)
		if parent := path.Dir(name); parent != "data" && parent != "metadata" {
			continue
		}
		if path.Base(name) == checkpointFile {
			stored = object.Modified
		}
		delete(current.unlisted, hashFile(name))
		if previous.Time.IsZero() || len(candidates) == maxGarbage {
			continue
		}
		if !current.references(name) && !previous.references(name) && t.settled(object, previous) {
			candidates = append(candidates, objstore.Object{Name: strings.Clone(name), Modified: object.Modified})
		}
	}
	// The store's clock dates the files. A checkpoint from a clock that was ahead would make files look old that still await their commit.
	if !stored.IsZero() && stored.Before(previous.Time) {
		previous.Time = stored
	}
	var garbage []string
	for _, object := range candidates {
		if t.settled(object, previous) {
			garbage = append(garbage, object.Name)
		}
	}
	return garbage, nil
}

// settled reports whether no commit after the checkpoint could add the file. That is never known for the files of other engines.
func (t *Table) settled(object objstore.Object, c checkpoint) bool {
	old := !object.Modified.IsZero() && c.Time.Sub(object.Modified) >= orphanAge
	if version := metadataVersion(object.Name); version >= 0 {
		return version < c.MetadataVersion || old
	}
	name := parseFileName(object.Name)
	if sequence := cmp.Or(name.sequence, t.gc.replaced[hashFile(object.Name)]); sequence > 0 {
		return name.own && (sequence <= c.Sequence || old)
	}
	return name.own && old
}

// deleteGarbage deletes one batch. A later sweep finds the files again that a failure leaves.
func (t *Table) deleteGarbage(ctx context.Context) error {
	batch := t.gc.garbage[:min(len(t.gc.garbage), maxDeletes)]
	t.gc.garbage = append([]string(nil), t.gc.garbage[len(batch):]...)
	queue := make(chan string, len(batch))
	for _, name := range batch {
		delete(t.gc.replaced, hashFile(name))
		queue <- t.id.dir() + "/" + name
	}
	close(queue)
	var workers sync.WaitGroup
	failures := make([]error, min(len(batch), parallelDeletes))
	for i := range failures {
		workers.Go(func() {
			for name := range queue {
				if failures[i] = t.w.files.store.Delete(ctx, name); failures[i] != nil {
					return
				}
			}
		})
	}
	workers.Wait()
	return cmp.Or(failures...)
}
