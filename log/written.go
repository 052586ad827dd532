package log

import (
	"sync/atomic"

	"github.com/streambus/streambus/log/internal/catalog"
)

// writeCause is the reason for a write to a file of the directory.
type writeCause uint8

const (
	causeWAL   writeCause = iota // frames
	causeSync                    // the partial block that the next sync writes again
	causeZeros                   // zeroed spares
	causeSort                    // copies, by job
	causeMerge
	causeReclaim
	causePurge
	causeClean
	causeErase // erasure lists and cleared remnants
	causeIndex // Pebble's tables
	numCauses
)

var causeNames = [numCauses]string{"wal", "sync", "zeros", "sort", "merge", "reclaim", "purge", "compaction", "erasure", "index"}

var jobCauses = [...]writeCause{
	catalog.JobReclaim: causeReclaim, catalog.JobPurge: causePurge, catalog.JobSort: causeSort, catalog.JobMerge: causeMerge, catalog.JobCombine: causeMerge, catalog.JobClean: causeClean,
	catalog.JobErase: causeErase,
}

// writtenBytes counts the bytes of each cause.
type writtenBytes [numCauses]atomic.Int64

func (w *writtenBytes) byName() map[string]int64 {
	counts := make(map[string]int64, numCauses)
	for cause, name := range causeNames {
		counts[name] = w[cause].Load()
	}
	return counts
}
