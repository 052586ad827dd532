package table

import (
	"context"
	"time"

	"github.com/streambus/streambus/iceberg/internal/spec"
)

// maxSnapshots limits the history of the main branch regardless of the retention, because every commit rewrites all of it.
const maxSnapshots = 200

// expiredSnapshots returns the snapshots to remove. It spares tags, other branches with their history, and snapshots that other engines
// have staged. Retention settings on the main branch itself can only extend the history.
func expiredSnapshots(m *spec.Metadata, now time.Time, retention time.Duration) []int64 {
	main, ok := m.Refs[spec.MainBranch]
	if !ok || !gcEnabled(m) {
		return nil
	}
	age := func(s *spec.Snapshot) int64 { return max(0, now.UnixMilli()-s.TimestampMs) }
	keep := map[int64]bool{}
	history := m.Ancestry(main.SnapshotID)
	for i, s := range history {
		// The age of the successor counts, so that time travel reaches every moment within the retention.
		recent := i == 0 || i < maxSnapshots && age(history[i-1]) < retention.Milliseconds()
		keep[s.ID] = recent || i < main.MinSnapshots || age(s) < main.MaxSnapshotAgeMs
	}
	for name, ref := range m.Refs {
		keep[ref.SnapshotID] = true
		if name != spec.MainBranch && ref.Type == "branch" {
			for _, s := range m.Ancestry(ref.SnapshotID) {
				keep[s.ID] = true
			}
		}
	}
	var expired []int64
	for _, s := range m.Snapshots {
		kept, reachable := keep[s.ID]
		if !kept && (reachable || parseFileName(s.ManifestList).own && age(&s) >= retention.Milliseconds()) {
			expired = append(expired, s.ID)
		}
	}
	return expired
}

// expireIdle expires the snapshots of a table without commits. It waits until one commit can remove all of them.
func (t *Table) expireIdle(ctx context.Context) error {
	t.expiryFailure = nil
	m := t.state.metadata
	if t.now().Sub(time.UnixMilli(m.LastUpdatedMs)) < t.retention || len(expiredSnapshots(m, t.now(), t.retention)) == 0 {
		return nil
	}
	err := t.publish(ctx, m.Clone())
	t.expiryFailure = t.expiryConflicts.problem(err)
	return err
}
