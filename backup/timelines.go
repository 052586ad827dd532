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
	"github.com/streambus/streambus/tier/timeline"
)

// Selection says which backup in a store is meant.
type Selection struct {
	Cluster  string    // empty: the only one
	Timeline string    // empty: the one that has superseded all others
	At       time.Time // timelines that begin later are not considered; zero: any
}

// ErrAmbiguous reports that more than one timeline could be meant.
var ErrAmbiguous = errors.New("the backup has several timelines")

// OpenTimeline lists the backup of one timeline.
func OpenTimeline(ctx context.Context, s *objstore.Store, sel Selection, k *Key) (*Catalog, error) {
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
	all = slices.DeleteFunc(all, func(t listed) bool { return t.catalog == nil || t.Retired })
	if len(all) == 0 {
		return nil, fmt.Errorf("%w of cluster %s: %s; if the backup is new, %s", ErrNoBackup, cluster, s, fullCopyHint)
	}
	all = slices.DeleteFunc(all, func(t listed) bool { return !sel.At.IsZero() && t.Oldest.After(sel.At) })
	if len(all) == 0 {
		return nil, fmt.Errorf("%w from before %s", ErrNoBackup, sel.At.Format(time.RFC3339))
	}
	var chosen *Catalog
	var choices []string
	for _, t := range all {
		if !slices.ContainsFunc(all, func(other listed) bool { return other.supersedes(ctx, t) }) {
			chosen = t.catalog
			choices = append(choices, fmt.Sprintf("%s (%s to %s)", t.ID, t.Oldest.Format(time.RFC3339), t.Newest.Format(time.RFC3339)))
		}
	}
	if len(choices) != 1 {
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
	catalog *Catalog
}

// maxRoundGap is how long a running cluster may go without a round.
const maxRoundGap = 3 * time.Minute

// supersedes reports whether an operator who names no timeline cannot mean other. That is clear in two cases: other was a drill, which t ran
// beside and outlived; or t was restored from other's last restore point, and so has all of its history.
func (t listed) supersedes(ctx context.Context, other listed) bool {
	switch {
	case other.Parent == t.ID && t.Newest.After(other.Newest):
		i, _ := slices.BinarySearch(t.catalog.times, other.catalog.times[0])
		return timeOf(t.catalog.times[i]).Sub(other.Oldest) <= maxRoundGap
	case t.Parent == other.ID && other.Newest.Before(t.Oldest):
		last, err := other.catalog.Point(ctx, time.Time{})
		return err == nil && !last.At.After(t.ForkedAt)
	}
	return false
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
		if t.catalog, err = openRoot(ctx, s, root, k); err == nil {
			t.Oldest = timeOf(t.catalog.times[0])
			t.Newest = timeOf(t.catalog.times[len(t.catalog.times)-1])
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
	roots, err := knownRoots(ctx, s, o.Cluster)
	if err != nil {
		return 0, 0, err
	}
	roots = slices.DeleteFunc(roots, func(root string) bool {
		_, id := timeline.ParseRoot(root)
		return id != o.Timeline
	})
	if len(roots) == 0 {
		return 0, 0, fmt.Errorf("%s has no timeline %q: see streambus backup list", s, o.Timeline)
	} else if len(roots) > 1 {
		return 0, 0, fmt.Errorf("%d clusters in %s have timeline %q (%v): name one with --cluster", len(roots), s, o.Timeline, roots)
	}
	d, err := timeline.Read(ctx, s, roots[0])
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

// CollectAncestors deletes the unreferenced objects of a timeline's retired ancestors. With retire, it first retires the ancestors that have
// been silent for the backup retention, and returns their ids. The active controller calls it daily.
func CollectAncestors(ctx context.Context, s *objstore.Store, own timeline.Descriptor, retire bool) (retired []string, err error) {
	return gc.CollectAncestors(ctx, s, own, retire)
}
