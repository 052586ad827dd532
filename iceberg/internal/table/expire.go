package table

import (
	"cmp"
	"context"
	"math/bits"
	"slices"
	"time"

	"github.com/streambus/streambus/iceberg/internal/spec"
)

// Every commit rewrites the list of all snapshots, so its length is limited in proportion to the commit interval. That bounds the metadata
// that a table writes per second. The upper limit holds a week of commits and merges at the default interval.
const (
	snapshotsPerIntervalSecond = 200
	minSnapshotLimit           = 500
	maxSnapshotLimit           = 12_000
)

// historyPolicy decides which snapshots a table keeps. The zero value keeps all.
type historyPolicy struct {
	retention time.Duration
	limit     int
	noticed   map[int64]time.Time // see Table.obsolete
}

func newHistoryPolicy(m Maintenance) historyPolicy {
	limit := int(m.CommitInterval.Seconds() * snapshotsPerIntervalSecond)
	return historyPolicy{retention: m.SnapshotRetention, limit: min(max(limit, minSnapshotLimit), maxSnapshotLimit)}
}

// obsolete returns the snapshots that are older than the retention, and those that are thinned out because too many are younger. It spares
// tags, other branches with their history, and snapshots that other engines have staged. Retention settings on the main branch itself can
// only extend the history.
func (p historyPolicy) obsolete(m *spec.Metadata, now time.Time) (expired, thinned []int64) {
	main, ok := m.Refs[spec.MainBranch]
	if !ok || !gcEnabled(m) || p.limit == 0 {
		return nil, nil
	}
	age := func(s *spec.Snapshot) int64 {
		return max(now.Sub(cmp.Or(p.noticed[s.ID], now)).Milliseconds(), now.UnixMilli()-s.TimestampMs)
	}
	pinned := pinnedSnapshots(m)
	history := mainHistory(m)
	inHistory := make(map[int64]bool, len(history))
	retained := 0
	for i, s := range history {
		inHistory[s.ID] = true
		pinned[s.ID] = pinned[s.ID] || i < main.MinSnapshots || age(s) < main.MaxSnapshotAgeMs
		// The age of the successor counts, so that time travel reaches every moment within the retention.
		if i == 0 || i == retained && age(history[i-1]) < p.retention.Milliseconds() {
			retained++
		} else if !pinned[s.ID] {
			expired = append(expired, s.ID)
		}
	}
	for _, s := range m.Snapshots {
		if !inHistory[s.ID] && !pinned[s.ID] && parseFileName(s.ManifestList).own && age(&s) >= p.retention.Milliseconds() {
			expired = append(expired, s.ID)
		}
	}
	return expired, slices.DeleteFunc(p.thin(history[:retained]), func(id int64) bool { return pinned[id] })
}

// obsolete applies the history policy. Timestamps never decrease, so after one commit from a clock that was ahead, all later snapshots are
// dated in the future too. Such a snapshot ages from the moment that this committer has noticed it.
func (t *Table) obsolete(m *spec.Metadata) (expired, thinned []int64) {
	now := t.now()
	policy := t.history
	policy.noticed = map[int64]time.Time{}
	for _, s := range m.Snapshots {
		if at, ok := t.futureSnapshots[s.ID]; ok || s.TimestampMs > now.Add(time.Second).UnixMilli() {
			policy.noticed[s.ID] = cmp.Or(at, now)
		}
	}
	t.futureSnapshots = policy.noticed
	return policy.obsolete(m, now)
}

// pinnedSnapshots returns the snapshots of all references, and the history of branches other than the main one.
func pinnedSnapshots(m *spec.Metadata) map[int64]bool {
	pinned := map[int64]bool{}
	for name, ref := range m.Refs {
		pinned[ref.SnapshotID] = true
		if name != spec.MainBranch && ref.Type == "branch" {
			for _, s := range m.Ancestry(ref.SnapshotID) {
				pinned[s.ID] = true
			}
		}
	}
	return pinned
}

// mainHistory returns the ancestry of the current snapshot, followed by the brokers' older snapshots that thinning has cut off from it.
func mainHistory(m *spec.Metadata) []*spec.Snapshot {
	ancestry := m.Ancestry(m.Refs[spec.MainBranch].SnapshotID)
	var older []*spec.Snapshot
	for i, s := range m.Snapshots {
		if s.Sequence < ancestry[len(ancestry)-1].Sequence && parseFileName(s.ManifestList).own {
			older = append(older, &m.Snapshots[i])
		}
	}
	slices.SortFunc(older, func(a, b *spec.Snapshot) int { return cmp.Compare(b.Sequence, a.Sequence) })
	return append(ancestry, older...)
}

// thin returns the snapshots to remove from a history, newest first, that exceeds the limit. The newest half of the limit stays complete,
// for incremental reads. Of the rest, the oldest snapshot stays, and the last one of each period. Periods are powers of two, so that the
// survivors of short periods also serve the longer ones of an older table. Snapshots of other engines do not stay: once cut off, they
// would look staged, and never expire.
func (p historyPolicy) thin(history []*spec.Snapshot) (thinned []int64) {
	if len(history) <= p.limit {
		return nil
	}
	complete := p.limit / 2
	rest := history[complete:]
	// The oldest snapshot may be far older than the retention, and must not stretch the periods.
	span := max(rest[0].TimestampMs-rest[len(rest)-2].TimestampMs, 0)
	periodBits := bits.Len64(uint64(span / int64(complete-3)))
	last := int64(-1)
	for i, s := range rest {
		period := s.TimestampMs >> periodBits
		if !parseFileName(s.ManifestList).own || period == last && i < len(rest)-1 {
			thinned = append(thinned, s.ID)
		} else {
			last = period
		}
	}
	return thinned
}

// expireIdle expires the snapshots of a table without commits. It waits until one commit can remove all of them.
func (t *Table) expireIdle(ctx context.Context) error {
	t.expiryFailure = nil
	m := t.state.metadata
	now := t.now()
	if now.Sub(t.updatedAt.Resolve(now, time.UnixMilli(m.LastUpdatedMs), 0)) < t.history.retention {
		return nil
	}
	if expired, _ := t.obsolete(m); len(expired) == 0 {
		return nil
	}
	err := t.publish(ctx, m.Clone())
	t.expiryFailure = t.expiryConflicts.problem(err)
	return err
}
