package table

import (
	"testing"
	"time"

	"github.com/streambus/streambus/iceberg/internal/spec"
)

// history is the metadata of a table that commits and expires without I/O.
type history struct {
	*spec.Metadata
	policy historyPolicy
	now    time.Time
}

func newHistory(retention, interval time.Duration) *history {
	m := must(spec.NewMetadata("uuid", "s3://b/t", testSchema(), spec.Day))
	return &history{m, newHistoryPolicy(Maintenance{SnapshotRetention: retention, CommitInterval: interval}), time.Unix(1e9, 0)}
}

func (h *history) commitAfter(d time.Duration) {
	h.now = h.now.Add(d)
	n := h.LastSequence + 1
	h.AddSnapshot(spec.Snapshot{ID: n, ParentID: new(n - 1), Sequence: n, TimestampMs: h.now.UnixMilli(), ManifestList: manifestListName([16]byte{}, n)})
}

func (h *history) expire() {
	expired, thinned := h.policy.obsolete(h.Metadata, h.now)
	h.RemoveSnapshots(expired)
	h.ThinSnapshots(thinned)
}

const week = 7 * 24 * time.Hour

func TestWeekAtTheDefaultIntervalIsComplete(t *testing.T) {
	h := newHistory(week, time.Minute)
	for i := range 8 * 1440 {
		h.commitAfter(time.Minute)
		if i%10 == 0 {
			h.commitAfter(0) // a merge
		}
	}
	h.expire()
	line := h.Ancestry(h.LastSequence)
	if reach := h.now.Sub(time.UnixMilli(line[len(line)-1].TimestampMs)); reach != week || len(line) != len(h.Snapshots) || len(line) != len(h.SnapshotLog) {
		t.Errorf("%d of %d snapshots reach back %v", len(line), len(h.Snapshots), reach)
	}
}

func TestThinnedHistoryCoversTheRetention(t *testing.T) {
	const step = 5 * time.Minute
	h := newHistory(week, time.Second)
	const tagged = 7
	for i := range int(2 * week / step) {
		h.commitAfter(step)
		if h.LastSequence == tagged {
			h.Refs["tag"] = spec.Ref{SnapshotID: tagged, Type: "tag"}
		}
		h.expire()
		if len(h.Snapshots) > minSnapshotLimit+1 || len(h.Ancestry(h.LastSequence)) < min(i+1, minSnapshotLimit/2) {
			t.Fatalf("commit %d: %d snapshots, %d of them consecutive", i, len(h.Snapshots), len(h.Ancestry(h.LastSequence)))
		}
		if reach := h.now.Sub(time.UnixMilli(h.SnapshotLog[0].TimestampMs)); reach < min(time.Duration(i)*step, week) || reach > week+week/50 {
			t.Fatalf("commit %d: time travel reaches back %v", i, reach)
		}
	}
	for i, entry := range h.SnapshotLog[1:] {
		if gap := time.Duration(entry.TimestampMs-h.SnapshotLog[i].TimestampMs) * time.Millisecond; gap > week/100 || h.Snapshot(entry.SnapshotID) == nil {
			t.Fatalf("snapshot %d is missing, or follows a gap of %v", entry.SnapshotID, gap)
		}
	}
	h.now = h.now.Add(week)
	h.expire()
	if len(h.Snapshots) != 2 || h.Snapshot(tagged) == nil {
		t.Errorf("%d snapshots remain in an idle table with a tag", len(h.Snapshots))
	}
}
