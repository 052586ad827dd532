package log

import (
	"errors"
	"fmt"

	"github.com/streambus/streambus/kafkaproto"
)

// maxSorted is the maximum size of a sorted file. Positions in it have 32 bits.
const maxSorted = 3 << 30

// job copies runs to sorted files. It belongs to one goroutine and lasts for one step or one round of cleaning.
type job struct {
	e          *Engine
	kind       jobKind
	background bool  // it is throttled
	backlog    int64 // bytes that waited to be copied when it began
	burst      burst
	window     readWindow
	loader     frameLoader
}

func newJob(e *Engine, kind jobKind, background bool) *job {
	j := &job{e: e, kind: kind, background: background}
	j.window.limit = e.opts.CopyBufferBytes
	j.loader.gapBudget = initialGapBudget
	if kind == jobClean {
		j.window.limit /= 4
	}
	j.beginBurst()
	return j
}

// floor returns the free space that the job must leave when it copies logs of a class.
func (j *job) floor(class retentionClass) int64 {
	disk := j.e.Disk()
	switch {
	case j.kind == jobSort || j.kind == jobMerge:
		return disk.Reserve
	case j.kind == jobClean && class != classInternal:
		return disk.floor(cleanerFloor)
	}
	return disk.floor(reclaimFloor)
}

// copy writes the runs to sorted files and installs these. Whenever it has written a full file's worth it installs that, so a pass over
// a large log frees its sources as it proceeds.
func (j *job) copy(moves []move) error {
	var files []*sortedFile
	written := int64(0)
	for len(moves) > 0 {
		n, bytes := nextFile(moves, j.e.opts.SortedFileBytes)
		if j.kind == jobClean && len(files) > 0 && written+bytes > j.e.opts.SortedFileBytes {
			err := j.install(files)
			if err == nil && j.background {
				err = j.e.unlink.runThrottled()
			}
			if err != nil {
				return err
			}
			files = nil
			written = 0
		}
		f, err := j.write(moves[:n], bytes)
		if err != nil {
			return errors.Join(err, j.install(files))
		}
		moves = moves[n:]
		if j.kind == jobClean && len(moves) > 0 {
			moves[0].claimRemoved(f)
			if moves[0].absorb(f) {
				j.e.compact.report("remove an empty sorted file", j.e.files.unlink(f.id))
				continue
			}
		}
		files = append(files, f)
		written += f.bytes()
	}
	return j.install(files)
}

// nextFile returns how many moves go into the next file, and their size.
func nextFile(moves []move, maxBytes int64) (n int, bytes int64) {
	for n < len(moves) && (n == 0 || moves[n].sameFile || moves[n].sharesFile(&moves[0]) && bytes+moves[n].bytes <= maxBytes) {
		bytes += moves[n].bytes
		n++
	}
	return n, bytes
}

// claimRemoved extends a run down over the offsets that cleaning has removed at the end of the previous file. That file's claim to them
// ends when it is reclaimed, and a rebuild of the index could then find the removed records in an old WAL file.
func (m *move) claimRemoved(previous *sortedFile) {
	m.skipBelow = max(m.skipBelow, m.first)
	for i := len(previous.table) - 1; i >= 0 && previous.table[i].log == m.log; i-- {
		if entries := previous.entries[i]; len(entries) > 0 {
			m.first = entries[len(entries)-1].last + 1
			return
		}
		m.first = previous.table[i].first
	}
}

// absorb takes over the sources of the previous file if cleaning has left nothing in it, and claimRemoved has claimed all its offsets.
// That file is then not installed: it would have to stay for as long as any older file (sealer.removable).
func (m *move) absorb(previous *sortedFile) bool {
	if previous.bytes() > 0 || previous.table[0].log != m.log {
		return false
	}
	var sources []*source
	for i := range previous.moves {
		sources = append(sources, previous.moves[i].sources...)
	}
	m.sources = append(sources, m.sources...)
	return true
}

// write writes one sorted file of about the given size.
func (j *job) write(moves []move, bytes int64) (*sortedFile, error) {
	floor := j.floor(moves[0].class)
	if err := j.e.disk.allocate(bytes, floor); err != nil {
		return nil, err
	}
	defer j.e.disk.release(bytes)
	table := make([]sortedRun, len(moves))
	for i := range moves {
		table[i] = moves[i].sortedRun
	}
	w, err := createSorted(j.e, table, floor)
	if w == nil {
		return nil, err
	}
	if err == nil {
		err = j.fill(w, moves)
	}
	var f *sortedFile
	if err == nil {
		f, err = w.finish()
	}
	if err != nil {
		return nil, errors.Join(err, w.remove())
	}
	f.moves = moves
	j.e.counts.compacted.Add(f.bytes())
	return f, nil
}

func (j *job) fill(w *sortedWriter, moves []move) error {
	err := j.read(moves, func(m *move, b kafkaproto.Batch, from *frameHeader) (err error) {
		for m != &moves[w.run] {
			if err := w.endRun(); err != nil {
				return err
			}
		}
		if m.filter != nil {
			if b, err = m.filter(b); err != nil || len(b) == 0 {
				return j.e.compact.faults.noteCorrupt(m.log, err)
			}
		}
		if w.size() > maxSorted {
			return fmt.Errorf("%s is too large", w.out.file.path)
		}
		m.kept += int64(len(b))
		return w.add(b, from)
	})
	if err != nil {
		return err
	}
	return w.endRun()
}

// install makes the files valid, or removes them if that fails. It begins a new WAL file before, for two reasons. All earlier changes
// of the logs are then in the index, where sealer.commit finds them. And the WAL file that names the sorted files has a higher number
// than they have. This keeps the file numbers in a log's memory index in order: if a truncation shortens an entry in a sorted file, the
// rest of the entry goes to memory with the sorted file's number, and newer entries follow it (memory_index.go).
func (j *job) install(files []*sortedFile) error {
	if len(files) == 0 {
		return nil
	}
	err := j.e.sealActive()
	valid := false
	if err == nil {
		err = j.e.seal.runJob(func() (err error) {
			valid, err = j.e.seal.install(files)
			return err
		})
	}
	if j.e.Failed() != nil || valid { // after a failure the sealer may still be writing valid
		return err
	}
	for _, f := range files {
		err = errors.Join(err, j.e.files.unlink(f.id))
	}
	return err
}
