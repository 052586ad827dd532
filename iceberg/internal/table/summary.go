package table

import (
	"encoding/json"
	"strconv"

	"github.com/streambus/streambus/iceberg/internal/spec"
)

// Keys of snapshot summaries.
const (
	totalRecords = "total-records"
	totalFiles   = "total-data-files"
	totalBytes   = "total-files-size"
)

func (t *Totals) count(f spec.DataFile) {
	t.Files++
	t.Records += f.Records
	t.Bytes += f.Bytes
}

// countLive counts data files and records. Manifest lists do not have the files' sizes.
func countLive(manifests []spec.ManifestFile) (live Totals) {
	for _, f := range manifests {
		if !f.HasDeletes() {
			live.Files += int64(f.LiveFiles())
			live.Records += f.AddedRows + f.ExistingRows
		}
	}
	return live
}

// counters returns the numbers in the summary of a snapshot, which may be nil. The specification makes all of them optional.
func counters(s *spec.Snapshot) map[string]int64 {
	var summary map[string]string
	if s == nil || json.Unmarshal(s.Summary, &summary) != nil {
		return nil
	}
	numbers := map[string]int64{}
	for key, text := range summary {
		if n, err := strconv.ParseInt(text, 10, 64); err == nil {
			numbers[key] = n
		}
	}
	return numbers
}

// nextCounters returns the numbers for a new snapshot's summary. A running total that the parent lacks stays unknown.
func nextCounters(parent *spec.Snapshot, live, added, deleted Totals) map[string]int64 {
	next := map[string]int64{
		totalFiles: live.Files, totalRecords: live.Records,
		"added-data-files": added.Files, "added-records": added.Records, "added-files-size": added.Bytes,
	}
	if deleted.Files > 0 {
		next["deleted-data-files"] = deleted.Files
		next["deleted-records"] = deleted.Records
		next["removed-files-size"] = deleted.Bytes
	}
	previous := counters(parent)
	changes := map[string]int64{totalBytes: added.Bytes - deleted.Bytes, "total-delete-files": 0, "total-position-deletes": 0, "total-equality-deletes": 0}
	for key, change := range changes {
		if total, ok := previous[key]; ok || parent == nil {
			next[key] = total + change
		}
	}
	return next
}
