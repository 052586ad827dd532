package table

import (
	"cmp"
	"errors"
	"slices"
	"time"

	"github.com/streambus/streambus/iceberg/internal/spec"
	"github.com/streambus/streambus/objstore"
)

const (
	// quietPeriod is the time without appends after which a partition is merged into as few files as is worthwhile.
	quietPeriod = time.Hour
	// surveyInterval is how often the schedule is rebuilt from the manifests, and unreadable files are tried again.
	surveyInterval    = 6 * time.Hour
	outageSurveyDelay = 5 * time.Minute
	compactionBackoff = time.Minute
	// maxTrackedPartitions bounds the schedule's memory. A later survey finds the remaining partitions.
	maxTrackedPartitions = 4096
)

type partition struct {
	transform spec.Transform
	value     spec.PartitionValue
}

func partitionOf(f spec.DataFile) partition { return partition{f.Transform, f.Partition} }

type activity struct {
	newFiles   int // since the partition was last compacted
	lastAppend time.Time
}

func (a activity) quiet(now time.Time) bool { return now.Sub(a.lastAppend) >= quietPeriod }

// compactionSchedule decides without I/O when to compact, and which partitions.
type compactionSchedule struct {
	active     map[partition]activity
	appends    int             // commits with files since the last pass
	unreadable map[string]bool // data files and manifests to skip until the next survey
	failure    error           // of the last pass, or of the last one that found an unreadable file
	conflicts  conflictCount
	surveyed   bool
	surveyAt   time.Time
	retryAt    time.Time
}

// skip marks a file as unreadable. If the store has failed rather than the file, the next survey comes early.
func (c *compactionSchedule) skip(path string, cause error, now time.Time) {
	c.unreadable[path] = true
	_, fromStore := errors.AsType[*objstore.Error](cause)
	if early := now.Add(outageSurveyDelay); fromStore && !errors.Is(cause, objstore.ErrNotFound) && early.Before(c.surveyAt) {
		c.surveyAt = early
	}
}

func (c *compactionSchedule) noteAppend(dataFiles []spec.DataFile, now time.Time) {
	for _, f := range dataFiles {
		p := partitionOf(f)
		c.track(p, activity{newFiles: c.active[p].newFiles + 1, lastAppend: now})
	}
	if len(dataFiles) > 0 {
		c.appends++
	}
}

func (c *compactionSchedule) track(p partition, a activity) {
	if c.active == nil {
		c.active = map[partition]activity{}
	}
	if _, ok := c.active[p]; ok || len(c.active) < maxTrackedPartitions {
		c.active[p] = a
	}
}

// duePartitions returns the partitions for one pass, those with the most new files first.
func (c *compactionSchedule) duePartitions(now time.Time) []partition {
	var due []partition
	for p, a := range c.active {
		if a.newFiles >= minMergeInputs || a.quiet(now) {
			due = append(due, p)
		}
	}
	slices.SortFunc(due, func(a, b partition) int {
		return cmp.Or(cmp.Compare(c.active[b].newFiles, c.active[a].newFiles), cmp.Compare(a.value.Units, b.value.Units),
			cmp.Compare(a.value.Tuple, b.value.Tuple))
	})
	return due[:min(len(due), maxPassMerges)]
}
