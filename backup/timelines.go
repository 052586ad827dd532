package backup

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/streambus/streambus/backup/internal/gc"
	"github.com/streambus/streambus/objstore"
	"github.com/streambus/streambus/objstore/timeline"
)

// Selection says which backup in a store is meant.
type Selection struct {
	Cluster  string    // empty: the only one
	Timeline string    // empty: the one that has superseded all others
	At       time.Time // timelines that begin later are not considered; zero: any
}

// ErrAmbiguous reports that more than one timeline could be meant.
var ErrAmbiguous = errors.New("the backup has several timelines")

// Open lists the backup of one timeline.
func Open(ctx context.Context, s *objstore.Store, sel Selection, k *Key) (*Catalog, error) {
	cluster, err := selectCluster(ctx, s, sel.Cluster)
	if err != nil {
		return nil, err
	}
	if sel.Timeline != "" {
		return openRoot(ctx, s, timeline.Root(cluster, sel.Timeline), k)
	}
	all, err := listTimelines(ctx, s, cluster, k)
	if err != nil {
		return nil, err
	}
	if !slices.ContainsFunc(all, listed.restorable) {
		hint := "if the backup is new, " + fullCopyHint
		if i := slices.IndexFunc(all, func(t listed) bool { return t.catalog != nil }); i >= 0 {
			hint = retiredHint(all[i].ID)
		}
		return nil, fmt.Errorf("%w of cluster %s: %s; %s", ErrNoBackup, cluster, s, hint)
	}
	return chooseTimeline(ctx, all, sel.At)
}

func retiredHint(id string) string {
	return fmt.Sprintf("timeline %s is retired, but its backup has not been deleted; to keep it, run `streambus backup retire URL %[1]s --undo`", id)
}

// chooseTimeline returns the only timeline that can be meant at a time, which is zero for the newest restore point.
func chooseTimeline(ctx context.Context, all []listed, at time.Time) (*Catalog, error) {
	reached := func(t time.Time) bool { return !t.IsZero() && (at.IsZero() || !t.After(at)) }
	candidate := func(t listed) bool { return t.restorable() && reached(t.Oldest) }
	var chosen *Catalog
	var choices []string
	for _, t := range all {
		if candidate(t) && !slices.ContainsFunc(all, func(other listed) bool { return candidate(other) && other.supersedes(ctx, t) }) {
			chosen = t.catalog
			choices = append(choices, t.describe())
		}
	}
	if chosen == nil {
		return nil, fmt.Errorf("%w from before %s", ErrNoBackup, at.Format(time.RFC3339))
	}
	// A cluster whose backup has no round for that time may still have replaced the chosen one.
	for _, t := range all {
		if !candidate(t) && !t.Retired && reached(t.backupBegan) && t.Parent != "" && t.backupBegan.After(chosen.earliestTime()) && !t.forksAt(ctx, chosen, at) {
			choices = append(choices, t.describe())
		}
	}
	if len(choices) > 1 {
		return nil, fmt.Errorf("%w; choose one with --timeline: %s", ErrAmbiguous, strings.Join(choices, ", "))
	}
	return chosen, nil
}

func selectCluster(ctx context.Context, s *objstore.Store, cluster string) (string, error) {
	if cluster != "" {
		return cluster, nil
	}
	ids, err := Clusters(ctx, s)
	switch {
	case err != nil:
		return "", err
	case len(ids) == 0:
		return "", fmt.Errorf("%w: %s", ErrNoBackup, s)
	case len(ids) > 1:
		return "", fmt.Errorf("%s has backups of %d clusters (%v): name one with --cluster", s, len(ids), ids)
	}
	return ids[0], nil
}

// Timeline describes one history of a cluster.
type Timeline struct {
	ID        string    `json:"id"`
	Parent    string    `json:"parent,omitempty"`
	ForkedAt  time.Time `json:"forkedAt,omitzero"`
	Oldest    time.Time `json:"firstRound,omitzero"` // zero without a backup
	Newest    time.Time `json:"lastRound,omitzero"`
	Heartbeat time.Time `json:"heartbeat,omitzero"`
	Retired   bool      `json:"retired"`
}

// listed is a timeline with its backup, if it has one.
type listed struct {
	Timeline
	catalog     *Catalog
	backupBegan time.Time // zero without backup.enable, as in a drill
}

func (t listed) restorable() bool { return t.catalog != nil && !t.Retired }

func (t listed) describe() string {
	text := "no rounds yet"
	if t.catalog != nil {
		text = t.Oldest.Format(time.RFC3339) + " to " + t.Newest.Format(time.RFC3339)
	}
	if t.Parent != "" {
		text += fmt.Sprintf("; restored from %s at %s", t.Parent, t.ForkedAt.Local().Format(time.RFC3339))
	}
	return fmt.Sprintf("%s (%s)", t.ID, text)
}

// maxRoundGap is how long a running cluster may go without a round.
const maxRoundGap = 3 * time.Minute

// supersedes reports whether t has all of another timeline's history: it was restored from the last restore point of that one, which had
// stopped. If both have run side by side, only the operator knows which one was abandoned.
func (t listed) supersedes(ctx context.Context, other listed) bool {
	return other.Newest.Before(t.Oldest) && other.Heartbeat.Before(t.Oldest) && t.forksAt(ctx, other.catalog, time.Time{})
}

// forksAt reports whether t was restored from a backup's last restore point up to a time, which is zero for any.
func (t listed) forksAt(ctx context.Context, parent *Catalog, upTo time.Time) bool {
	if t.Parent != parent.Timeline {
		return false
	}
	last, err := parent.Point(ctx, upTo)
	return err == nil && !last.At.After(t.ForkedAt)
}

// backupBegan returns when a timeline's backup marker was written to this store, or zero.
func backupBegan(ctx context.Context, s *objstore.Store, root string) (time.Time, error) {
	for marker, err := range s.List(ctx, clustersFolder+root) {
		if err != nil || marker.Name == clustersFolder+root {
			return marker.Modified, err
		}
	}
	return time.Time{}, nil
}

// Timelines lists the timelines of a cluster. An empty cluster stands for the only one with a backup in the store.
func Timelines(ctx context.Context, s *objstore.Store, cluster string) ([]Timeline, error) {
	cluster, err := selectCluster(ctx, s, cluster)
	if err != nil {
		return nil, err
	}
	all, err := listTimelines(ctx, s, cluster, nil)
	out := make([]Timeline, len(all))
	for i := range all {
		out[i] = all[i].Timeline
	}
	return out, err
}

// knownRoots returns the roots that have a backup marker or a descriptor, so that losing one of the two hides no timeline.
func knownRoots(ctx context.Context, s *objstore.Store, cluster string) ([]string, error) {
	marked, err := timeline.Roots(ctx, s, clustersFolder, cluster)
	if err != nil {
		return nil, err
	}
	described, err := timeline.Roots(ctx, s, timeline.Folder, cluster)
	roots := append(marked, described...)
	slices.Sort(roots)
	return slices.Compact(roots), err
}

func listTimelines(ctx context.Context, s *objstore.Store, cluster string, k *Key) (all []listed, err error) {
	roots, err := knownRoots(ctx, s, cluster)
	if err != nil {
		return nil, err
	}
	if len(roots) == 0 {
		roots = []string{cluster}
	}
	for _, root := range roots {
		d, err := timeline.Read(ctx, s, root)
		if err != nil && !errors.Is(err, timeline.ErrDescriptor) {
			return nil, err
		}
		t := listed{Timeline: Timeline{ID: d.ID, ForkedAt: d.ForkedAt, Heartbeat: d.Heartbeat, Retired: d.Retired}}
		if len(d.Ancestors) > 0 {
			t.Parent = d.Ancestors[0]
		}
		if t.backupBegan, err = backupBegan(ctx, s, root); err != nil {
			return nil, err
		}
		if d.TakingOver && t.backupBegan.IsZero() {
			t.backupBegan = d.Heartbeat // its rounds only await the restart
		}
		if t.catalog, err = openRoot(ctx, s, root, k); err == nil {
			t.Oldest = t.catalog.earliestTime()
			t.Newest = t.catalog.steps.time(t.catalog.newestRound())
		} else if !errors.Is(err, ErrNoBackup) {
			return nil, err
		}
		all = append(all, t)
	}
	return all, nil
}

// RetireOptions name a timeline to retire.
type RetireOptions struct {
	Cluster  string // empty: any
	Timeline string
	// SilentSince rejects a timeline that has written to the store after this time, as its cluster may be running.
	SilentSince time.Time
	Progress    func(bytes int64)
}

// Retire deletes a timeline's backup and tiered objects, except the objects that restored clusters still reference. Those clusters delete them
// when they no longer do. It returns how many objects it has deleted and kept.
func Retire(ctx context.Context, s *objstore.Store, o RetireOptions) (deleted, kept int, err error) {
	d, err := o.find(ctx, s)
	if err != nil && !errors.Is(err, timeline.ErrDescriptor) {
		return 0, 0, err
	}
	last, err := gc.LastActive(ctx, s, d)
	if err != nil {
		return 0, 0, err
	}
	if last.After(o.SilentSince) {
		return 0, 0, fmt.Errorf("timeline %s wrote to the store at %s and may be in use: stop its cluster, and retry in %s",
			d.ID, last.Format(time.RFC3339), last.Sub(o.SilentSince).Round(time.Second))
	}
	d.Retired = true
	if err := timeline.Write(ctx, s, d); err != nil {
		return 0, 0, err
	}
	if o.Progress == nil {
		o.Progress = func(int64) {}
	}
	c, err := gc.Collect(ctx, s, d, o.Progress)
	return c.Deleted, c.Kept, err
}

func (o RetireOptions) find(ctx context.Context, s *objstore.Store) (d timeline.Descriptor, err error) {
	roots, err := knownRoots(ctx, s, o.Cluster)
	if err != nil {
		return d, err
	}
	roots = slices.DeleteFunc(roots, func(root string) bool {
		_, id := timeline.ParseRoot(root)
		return id != o.Timeline
	})
	if len(roots) == 0 {
		return d, fmt.Errorf("%s has no timeline %q: see streambus backup list", s, o.Timeline)
	} else if len(roots) > 1 {
		return d, fmt.Errorf("%d clusters in %s have timeline %q (%v): name one with --cluster", len(roots), s, o.Timeline, roots)
	}
	return timeline.Read(ctx, s, roots[0])
}

// Unretire revokes the retirement of a timeline whose backup is still in the store, as in a copy that release 0.3.0 has made.
func Unretire(ctx context.Context, s *objstore.Store, o RetireOptions) error {
	d, err := o.find(ctx, s)
	if err != nil || !d.Retired {
		return err
	}
	if _, err := openRoot(ctx, s, d.Root(), nil); errors.Is(err, ErrNoBackup) {
		return fmt.Errorf("the backup of timeline %s has been deleted from %s; a second copy may still have it", d.ID, s)
	} else if err != nil {
		return err
	}
	d.Retired = false
	return timeline.Write(ctx, s, d)
}

// CollectAncestors deletes the unreferenced objects of a timeline's retired ancestors. With retire, it first retires the ancestors that have
// been silent for the backup retention, and returns their ids. The active controller calls it daily.
func CollectAncestors(ctx context.Context, s *objstore.Store, own timeline.Descriptor, retire bool) (retired []string, err error) {
	if retire && len(own.Ancestors) > 0 {
		own.Heartbeat, err = withoutJumps(ctx, s, own)
	}
	if err != nil {
		return nil, err
	}
	return gc.CollectAncestors(ctx, s, own, retire)
}

// withoutJumps returns a timeline's heartbeat, less the time that a jump of the clock may have added: the gaps between its rounds, and
// whatever the store's clock does not confirm.
func withoutJumps(ctx context.Context, s *objstore.Store, own timeline.Descriptor) (time.Time, error) {
	now := own.Heartbeat
	earlier := func(t time.Time) {
		if t.Before(now) {
			now = t
		}
	}
	for o, err := range s.List(ctx, timeline.Folder+own.Root()) {
		if err != nil {
			return now, err
		}
		earlier(o.Modified)
		break
	}
	steps, _, err := readSteps(ctx, s, own.Root())
	if err != nil {
		return now, err
	}
	record, _, err := readSweepRecord(ctx, s, own.Root())
	if record.Surveyed != 0 {
		covered := steps.label(record.Surveyed)
		for _, gap := range record.Gaps {
			covered -= steps.between(gap.After, gap.Before)
		}
		earlier(timeOf(covered))
	}
	return now, err
}
