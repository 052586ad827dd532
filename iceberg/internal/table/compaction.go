package table

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"
	"time"

	"github.com/streambus/streambus/iceberg/internal/spec"
)

// The limits of one pass, which delays the table's next commit.
const (
	maxPassMerges    = 64
	maxPassTime      = 30 * time.Second // after which no further merge starts
	maxScanBytes     = 16 * maxManifestBytes
	maxScanManifests = 512
)

// candidate is a small data file, without its column statistics.
type candidate struct {
	file     spec.DataFile
	sequence int64
	manifest string
}

func (c candidate) size() int64 { return c.file.Bytes }

// compaction is one pass, which merges data files and manifests in a single replace snapshot. It never touches the manifests of other engines.
type compaction struct {
	t        *Table
	options  Maintenance
	started  time.Time
	snapshot *snapshotWriter
	inputs   []candidate
	outputs  []spec.DataFile
}

func (t *Table) compact(ctx context.Context, m Maintenance) error {
	now := t.now()
	schedule := &t.compaction
	if !now.Before(schedule.surveyAt) {
		schedule.surveyAt = now.Add(surveyInterval)
		schedule.surveyed = false
		schedule.unreadable = map[string]bool{}
	}
	retry := schedule.failure != nil && len(schedule.unreadable) == 0
	due := retry || schedule.appends >= minMergeInputs || !schedule.surveyed || len(schedule.duePartitions(now)) > 0
	if !due || now.Before(schedule.retryAt) {
		return nil
	}
	c := compaction{t: t, options: m, started: now}
	err := c.run(ctx)
	if failure := schedule.conflicts.problem(err); failure != nil || len(schedule.unreadable) == 0 {
		schedule.failure = failure
	}
	if err != nil {
		schedule.retryAt = t.now().Add(compactionBackoff)
	}
	return err
}

func (c *compaction) run(ctx context.Context) (err error) {
	if c.snapshot, err = c.t.beginSnapshot(ctx); err != nil {
		return err
	}
	if !c.t.compaction.surveyed {
		if err := c.survey(ctx); err != nil {
			return err
		}
	}
	mergeErr := c.mergeData(ctx) // the merges before a failure are still committed
	return errors.Join(mergeErr, c.commit(ctx))
}

// survey schedules the partitions that earlier committers have left unmerged.
func (c *compaction) survey(ctx context.Context) error {
	schedule := &c.t.compaction
	found, err := c.scan(ctx, func(spec.ManifestFile) bool { return true })
	if err != nil {
		return err
	}
	for p, candidates := range found {
		if len(pickMerges(candidates, candidate.size, c.options.MaxFileBytes, true)) > 0 {
			schedule.track(p, activity{newFiles: len(candidates), lastAppend: cmp.Or(schedule.active[p].lastAppend, c.started)})
		}
	}
	schedule.surveyed = true
	return nil
}

// scan returns the files that may be merged from the newest of the wanted manifests.
func (c *compaction) scan(ctx context.Context, wanted func(spec.ManifestFile) bool) (map[partition][]candidate, error) {
	// Delete files apply to data files up to their own sequence number. Merging such a file would resurrect its deleted rows.
	var lastDelete int64
	for _, manifest := range c.snapshot.inherited {
		if manifest.HasDeletes() && manifest.LiveFiles() > 0 {
			lastDelete = max(lastDelete, manifest.Sequence)
		}
	}
	manifests := slices.DeleteFunc(c.ownManifests(), func(f spec.ManifestFile) bool {
		return f.Sequence <= lastDelete || isFinal(parseFileName(f.Path).minFileBytes, c.options.MaxFileBytes) || !wanted(f)
	})
	found := map[partition][]candidate{}
	var scanned int64
	for i, manifest := range manifests {
		if i == maxScanManifests || scanned >= maxScanBytes {
			break
		}
		scanned += manifest.Length
		entries, err := c.t.readEntries(ctx, manifest)
		if err != nil {
			return nil, err
		}
		for _, e := range entries {
			if e.Sequence > lastDelete && !isFinal(e.File.Bytes, c.options.MaxFileBytes) && !c.t.compaction.unreadable[e.File.Path] {
				e.File.Columns = nil
				p := partitionOf(e.File)
				found[p] = append(found[p], candidate{file: e.File, sequence: e.Sequence, manifest: manifest.Path})
			}
		}
	}
	return found, nil
}

// ownManifests returns the manifests that the pass may still rewrite.
func (c *compaction) ownManifests() []spec.ManifestFile {
	return slices.DeleteFunc(slices.Clone(c.snapshot.inherited), func(f spec.ManifestFile) bool {
		return !parseFileName(f.Path).own || c.snapshot.next.Transform(f.SpecID) == "" || c.t.compaction.unreadable[f.Path]
	})
}

// readEntries reads a manifest for compaction, which skips it after a failure.
func (t *Table) readEntries(ctx context.Context, manifest spec.ManifestFile) ([]spec.ManifestEntry, error) {
	partitioning, ok := t.state.metadata.Spec(manifest.SpecID)
	if !ok {
		return nil, fmt.Errorf("manifest %s has the unknown partition spec %d", manifest.Path, manifest.SpecID)
	}
	entries, err := readAvro(ctx, t.w.files, manifest.Path, func(data []byte) ([]spec.ManifestEntry, error) {
		return manifest.LiveEntries(data, t.Schema(), partitioning)
	})
	if err != nil && ctx.Err() == nil {
		t.compaction.skip(manifest.Path, err, t.now())
	}
	return entries, err
}

func (c *compaction) mergeData(ctx context.Context) error {
	schedule := &c.t.compaction
	due := schedule.duePartitions(c.started)
	found, err := c.scan(ctx, func(f spec.ManifestFile) bool {
		transform := c.snapshot.next.Transform(f.SpecID)
		return slices.ContainsFunc(due, func(p partition) bool { return p.transform == transform && f.MayContain(p.value) })
	})
	if err != nil {
		return err
	}
	deadline := c.t.now().Add(maxPassTime)
	for _, p := range due {
		a := schedule.active[p]
		groups := pickMerges(found[p], candidate.size, c.options.MaxFileBytes, a.quiet(c.started))
		for _, group := range groups {
			if len(c.outputs) == maxPassMerges || c.t.now().After(deadline) {
				return nil
			}
			if err := c.merge(ctx, group); err != nil {
				return err
			}
		}
		if len(groups) == 0 && a.quiet(c.started) {
			delete(schedule.active, p)
		} else {
			schedule.active[p] = activity{lastAppend: a.lastAppend}
		}
	}
	return nil
}

func (c *compaction) commit(ctx context.Context) error {
	s := c.snapshot
	remove := map[string]bool{}
	affected := map[string]bool{}
	for _, input := range c.inputs {
		remove[input.file.Path] = true
		affected[input.manifest] = true
	}
	// The outputs get their own manifest. Most are merged again soon, which then does not rewrite the entries of older files.
	if err := s.add(ctx, c.outputs); err != nil {
		return err
	}
	if err := s.rewrite(ctx, slices.DeleteFunc(c.ownManifests(), func(f spec.ManifestFile) bool { return !affected[f.Path] }), remove); err != nil {
		return err
	}
	if s.added.Records != s.deleted.Records {
		return fmt.Errorf("the commit would replace %d records with %d", s.deleted.Records, s.added.Records)
	}
	if err := c.mergeManifests(ctx); err != nil {
		return err
	}
	c.t.compaction.appends = 0
	if len(s.written) == 0 {
		return nil
	}
	c.t.noteReplaced(c.inputs)
	return s.commit(ctx, "replace")
}

// mergeManifests merges at most one group for each partition spec.
func (c *compaction) mergeManifests(ctx context.Context) error {
	for _, partitioning := range c.snapshot.next.Specs {
		manifests := slices.DeleteFunc(c.ownManifests(), func(f spec.ManifestFile) bool { return f.SpecID != partitioning.ID })
		groups := pickMerges(manifests, func(f spec.ManifestFile) int64 { return f.Length }, maxManifestBytes, false)
		if len(groups) > 0 {
			if err := c.snapshot.rewrite(ctx, groups[0], nil); err != nil {
				return err
			}
		}
	}
	return nil
}
