package log

import (
	"errors"
	"fmt"
	"time"

	"github.com/streambus/streambus/internal/concurrency/ratelimit"
	"github.com/streambus/streambus/internal/disk/diskspace"
	"github.com/streambus/streambus/kafkaproto"
	"github.com/streambus/streambus/log/internal/catalog"
	"github.com/streambus/streambus/log/internal/datafile"
	"github.com/streambus/streambus/log/internal/format"
	"github.com/streambus/streambus/log/internal/iosched"
)

const (
	// recentWindowBytes is the window for sources that are in memory. It fits into the processor's cache.
	recentWindowBytes = 1 << 20
	// A job with a rate limit pauses once it has processed burstBytes, and they are worth minPause.
	burstBytes = 256 << 10
	minPause   = 2 * time.Millisecond
)

// job copies runs to sorted files. It belongs to one goroutine, and lasts for one step of the rewriter or one
// iteration of a cleaner.
type job struct {
	e          *Engine
	kind       catalog.JobKind
	background bool // configured rate limits apply
	worker     *iosched.Worker
	sorting    *sortPace // nil for other jobs
	unpaced    int64     // bytes since the last pause for a rate limit
	window     readWindow
	loader     frameLoader
	output     outputBuffers
}

func newJob(e *Engine, kind catalog.JobKind, background bool) *job {
	j := &job{e: e, kind: kind, background: background}
	j.window.limit = e.opts.CopyBufferBytes
	j.loader = frameLoader{gapBudget: initialGapBudget, prefetched: map[position]bool{}}
	task := e.background.copying
	switch {
	case kind == catalog.JobClean:
		j.window.limit /= 4
		task = e.background.cleaning
	case kind.Sorts():
		j.window.limit /= 4
		j.sorting, task = newSortPace(e, kind)
	}
	if kind == catalog.JobSort {
		j.window.limit = min(j.window.limit, recentWindowBytes)
	}
	j.worker = task.NewWorker()
	return j
}

// pace yields to the scheduler, and keeps a configured rate limit. It fails if the engine is closed or has failed.
func (j *job) pace(bytes int64) error {
	if err := j.e.usable(); err != nil {
		return err
	}
	if j.sorting != nil {
		j.sorting.advance(bytes, j.worker)
	} else {
		j.worker.Yield()
	}
	if j.unpaced += bytes; j.unpaced < burstBytes {
		return nil
	}
	meter := j.e.meters.of(j.kind)
	meter.Advance()
	rate := j.rateLimit()
	if rate > 0 && ratelimit.Cost(j.unpaced, rate) < minPause {
		return nil
	}
	// A pause lasts a second at most, so that a full disk or a new limit takes effect soon.
	for ; rate > 0 && j.unpaced > 0; rate = j.rateLimit() {
		part := min(j.unpaced, rate)
		j.unpaced -= part
		timer := j.e.env.Clock.NewTimer(ratelimit.Cost(part, rate))
		select {
		case <-timer.C():
			j.worker.Resume()
			meter.Advance()
		case <-j.e.rewrite.stop:
			timer.Stop()
			return errStop
		}
	}
	j.unpaced = 0
	return nil
}

// rateLimit returns the bytes per second that the configuration allows the job, or 0. By default there is no limit.
func (j *job) rateLimit() int64 {
	e := j.e
	switch {
	case !j.background:
		return 0
	case j.kind != catalog.JobClean && e.background.copying.Pressure() < 1:
		return e.opts.CompactBytesPerSecond
	case j.kind == catalog.JobClean && e.tuned.cleanRate.Load() > 0 && !e.Full(): // reclamation may be waiting for the claimed runs
		return max(e.tuned.cleanRate.Load()/max(e.rewrite.cleaner.running.Load(), 1), 1)
	}
	return 0
}

// floor returns the free space that the job must leave when it copies logs of a class.
func (j *job) floor(class catalog.RetentionClass) int64 {
	disk := j.e.Disk()
	if j.kind == catalog.JobClean && j.e.disk.outOfSpace() {
		return disk.Total
	}
	return disk.floor(j.spaceClass(class))
}

func (j *job) spaceClass(class catalog.RetentionClass) diskspace.Class {
	switch {
	case j.kind.Sorts() || j.kind == catalog.JobCombine:
		return diskspace.Background
	case j.kind == catalog.JobClean && class != catalog.ClassInternal:
		return diskspace.Cleaner
	}
	return diskspace.Reclaim
}

// copy writes the tasks to sorted files and installs them. A cleaner job installs its output whenever it has written a
// full file's worth, so that a pass over a large log frees its sources as it proceeds.
func (j *job) copy(tasks []copyTask) error {
	var files []*sortedFile
	written := int64(0)
	j.loader.begin(tasks)
	for len(tasks) > 0 {
		n, bytes := nextFile(tasks, j.e.opts.SortedFileBytes)
		if j.kind == catalog.JobClean && len(files) > 0 && written+bytes > j.e.opts.SortedFileBytes {
			err := j.install(files)
			if err == nil && j.background {
				err = j.e.rewrite.awaitUnlinker()
			}
			if err != nil {
				return err
			}
			files = nil
			written = 0
		}
		f, err := j.write(tasks[:n], bytes)
		if err != nil {
			return errors.Join(err, j.install(files))
		}
		tasks = tasks[n:]
		if j.kind == catalog.JobClean && len(tasks) > 0 {
			tasks[0].claimRemoved(f)
			if tasks[0].absorb(f) {
				j.e.rewrite.report("remove an empty sorted file", j.e.files.unlink(f.id))
				continue
			}
		}
		files = append(files, f)
		written += f.bytes()
	}
	return j.install(files)
}

// nextFile returns how many tasks go into the next file, and their size.
func nextFile(tasks []copyTask, maxBytes int64) (n int, bytes int64) {
	for n < len(tasks) && (n == 0 || tasks[n].sameFile || tasks[n].sharesFile(&tasks[0]) && bytes+tasks[n].bytes <= maxBytes) {
		bytes += tasks[n].bytes
		n++
	}
	return n, bytes
}

// claimRemoved extends a run downwards over the offsets that cleaning has removed at the end of the previous file. That
// file's claim to them ends when it is reclaimed, and an index rebuild could then restore the removed records from an
// old WAL file.
func (m *copyTask) claimRemoved(previous *sortedFile) {
	m.skipBelow = max(m.skipBelow, m.First)
	for i := len(previous.table) - 1; i >= 0 && previous.table[i].Log == m.Log; i-- {
		if entries := previous.entries[i]; len(entries) > 0 {
			m.First = entries[len(entries)-1].Last + 1
			return
		}
		m.First = previous.table[i].First
	}
}

// absorb takes over the sources of the previous file if cleaning has left it empty, after claimRemoved has claimed all
// its offsets. That file is then not installed, because it would have to be kept for as long as any older file
// (sealer.removable).
func (m *copyTask) absorb(previous *sortedFile) bool {
	if previous.bytes() > 0 || previous.table[0].Log != m.Log {
		return false
	}
	var sources []*source
	for i := range previous.tasks {
		sources = append(sources, previous.tasks[i].sources...)
	}
	m.sources = append(sources, m.sources...)
	return true
}

// write writes one sorted file of about the given size.
func (j *job) write(tasks []copyTask, bytes int64) (*sortedFile, error) {
	if err := j.e.disk.allocate(bytes, j.floor(tasks[0].class)); err != nil {
		return nil, err
	}
	defer j.e.disk.release(bytes)
	table := make([]datafile.SortedRun, len(tasks))
	for i := range tasks {
		table[i] = tasks[i].SortedRun
	}
	w, err := createSorted(j, table, j.spaceClass(tasks[0].class), !j.e.rewrite.cache.keeps(j.kind, tasks, bytes))
	if w == nil {
		return nil, err
	}
	if err == nil {
		err = j.fill(w, tasks)
	}
	var f *sortedFile
	if err == nil {
		f, err = w.finish()
	}
	if err != nil {
		return nil, errors.Join(err, w.remove())
	}
	f.tasks = tasks
	f.sort = tasks[0].sortState()
	return f, nil
}

func (j *job) fill(w *sortedWriter, tasks []copyTask) error {
	err := j.read(tasks, func(m *copyTask, b kafkaproto.Batch, from *format.FrameHeader) (err error) {
		for m != &tasks[w.run] {
			if err := w.endRun(); err != nil {
				return err
			}
		}
		if m.filter != nil {
			if b, err = m.filter(b); err != nil || len(b) == 0 {
				return j.e.rewrite.faults.noteCorrupt(m.Log, err)
			}
		}
		if w.size() > datafile.MaxSortedBytes {
			return fmt.Errorf("%s is too large", w.out.file.path)
		}
		m.kept += int64(len(b))
		j.e.counts.rewritten.Add(int64(len(b)))
		return w.add(b, from)
	})
	if err != nil {
		return err
	}
	return w.endRun()
}

// install makes the files valid, or removes them if that fails. It first seals the active WAL file, for two reasons:
//
//   - All earlier changes of the logs are then in the index, where sealer.commit finds them.
//   - The WAL file that names the sorted files gets a higher number than they have, which keeps the file numbers in a
//     log's memory index in order. If a truncation shortens an entry in a sorted file, the remainder is kept in memory
//     with the sorted file's number, and newer entries follow it (memory_index.go).
func (j *job) install(files []*sortedFile) error {
	if len(files) == 0 {
		return nil
	}
	defer j.worker.Resume()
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
