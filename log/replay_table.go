package log

// How a rebuild replaces the lost table of a sorted file
//
// The trailer has a copy of the table. If that is corrupt too, or the file is from release 0.8.0 or earlier, the operator must accept the
// corruption. The intact frames then yield a table that states only what they prove:
//
//   - A run is a series of frames without an offset between them. So it claims no unused offsets. Those become holes, unless an older file
//     still has records there that were compacted or truncated, which then return.
//   - It is not compacted by key, so the log is compacted again.
//   - Its incarnation is the sequence of its frames, which is at least that of their log's creation, and below that of any later one.
//   - Its source WAL file only has to order it among the other records of its log (replay_sorted.go). The sequence places it between two of
//     the remaining WAL files. Within that range it follows every run that begins at or below its end, because the source WAL files of a
//     log never decrease with the offsets. If such a run overlaps it, the newer sorted file wins, as it always does for equal sources.

import (
	"errors"
	"math"

	"github.com/streambus/streambus/log/internal/datafile"
	"github.com/streambus/streambus/log/internal/diskio"
	"github.com/streambus/streambus/log/internal/format"
)

// derivedRun is a row of a derived table, whose source WAL file must stay below before.
type derivedRun struct {
	*datafile.SortedRun
	before uint32
}

// deriveTables sets replay.derived for those of the valid sorted files that have no table.
func (r *replay) deriveTables(valid, withoutTable []format.FileEnd) error {
	r.derived = map[uint32][]datafile.SortedRun{}
	byLog := map[tp][]derivedRun{}
	for _, f := range withoutTable {
		table, err := r.tableOfFrames(f)
		if err != nil {
			return err
		}
		r.derived[f.ID] = table
		for i := range table {
			run := derivedRun{SortedRun: &table[i]}
			run.SourceWAL, run.before = r.filesAround(run.Incarnation)
			byLog[run.Log] = append(byLog[run.Log], run)
		}
	}
	if len(byLog) == 0 {
		return nil
	}
	tables := prefetch(r.e, valid, r.readTable)
	defer tables.close()
	for range valid {
		for _, other := range tables.next() {
			for _, run := range byLog[other.Log] {
				if other.First <= run.Last && other.SourceWAL < run.before {
					run.SourceWAL = max(run.SourceWAL, other.SourceWAL)
				}
			}
		}
	}
	return nil
}

// tableOfFrames returns the runs of a file's intact frames, without their source WAL files.
func (r *replay) tableOfFrames(f format.FileEnd) (table []datafile.SortedRun, err error) {
	s, err := datafile.Open(r.e.openForRecovery, r.e.filePath(format.FileSorted, f.ID), r.e.opts.Directory.ID())
	if err != nil {
		return nil, diskio.IgnoreMissing(err)
	}
	defer s.Close()
	if err := s.RestoreTable(int64(f.End)); err != nil || s.Table != nil { // the first read has merely failed
		return nil, err
	}
	err = s.EachIntact(format.FileHeaderLen, int64(f.End), func(h *format.FrameHeader, _ []byte) error {
		if h.Kind != format.FrameData {
			return nil
		}
		n := len(table)
		if n == 0 || table[n-1].Log != h.Log || table[n-1].Last+1 != h.First {
			table = append(table, datafile.SortedRun{Log: h.Log, First: h.First, Incarnation: importedIncarnation})
			n++
		}
		table[n-1].Last = h.Last
		table[n-1].Incarnation = max(table[n-1].Incarnation, h.Sequence)
		return nil
	})
	return table, errors.Join(err, r.progress.interrupted())
}

// filesAround returns the last file of the chain that begins before the frame with a sequence number, or 0, and the file after that.
func (r *replay) filesAround(sequence uint64) (last, next uint32) {
	for _, s := range r.chain {
		if s.First == nil {
			continue
		}
		if s.First.Sequence+1 >= sequence { // the file's first frame has no records
			return last, s.ID
		}
		last = s.ID
	}
	return last, math.MaxUint32
}
