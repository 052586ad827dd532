package log

import (
	"errors"
	"fmt"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"github.com/streambus/streambus/kafkaproto"
)

// Compaction copies records to sorted files, for two reasons:
//
//   - A WAL file has records of many logs in the order in which they came. A sorted file has the records of each log together, so that
//     a reader needs fewer reads.
//   - A file in which most bytes are dead can be unlinked once the rest was copied.
//
// The steps of a round: choose the files, find the runs to copy (moves), write the sorted files (write), install them (install;
// sorted_commit.go). Compaction never changes a file. Maintenance unlinks the old ones when nothing in them is live.
//
// Compaction by key (clean.go) copies in the same way, with a filter that removes records.

const (
	// mostFragmented is the largest number of WAL files with short runs that one round copies from.
	mostFragmented = 32
	// maxSorted is the largest size of a sorted file. Positions in it have 32 bits.
	maxSorted = 3 << 30
)

// compactor is the goroutine that compacts, at a limited rate.
type compactor struct {
	e    *Engine
	stop chan struct{}
	done chan struct{}

	mu      sync.Mutex  // one round at a time
	damaged map[tp]bool // logs with damaged records, which are not compacted any more
	cleaned time.Time   // when the last compaction by key began
	paced   bool        // the round keeps to the rate
	byKey   bool        // the round compacts by key
	unpaced stretch
	backlog atomic.Int64
}

func (c *compactor) init() {
	c.stop, c.done = make(chan struct{}), make(chan struct{})
	c.damaged = map[tp]bool{}
}

func (c *compactor) close() {
	close(c.stop)
	<-c.done
}

func (c *compactor) run() {
	defer close(c.done)
	timer := c.e.env.Clock.NewTimer(c.e.opts.MaintenanceInterval)
	defer timer.Stop()
	for {
		select {
		case <-c.stop:
			return
		case <-timer.C():
		}
		if c.e.Failed() == nil && !c.e.full.Load() {
			c.report("compact", c.rounds(c.round))
			if now := c.e.env.Clock.Now(); now.Sub(c.cleaned) >= c.e.cleanInterval() {
				c.cleaned = now
				c.report("compact by key", c.rounds(c.cleanRound))
			}
		}
		timer.Reset(c.e.opts.MaintenanceInterval)
	}
}

// rounds runs rounds until there is nothing to do or something fails.
func (c *compactor) rounds(round func(paced bool) (bool, error)) error {
	for {
		more, err := round(true)
		if err != nil || !more || c.e.full.Load() {
			return err
		}
	}
}

func (c *compactor) report(what string, err error) {
	if err != nil && !errors.Is(err, errStop) && c.e.usable() == nil {
		c.e.trouble(what, err)
	}
}

// Compact runs all compaction that is due, now and without a limit of its rate. The engine compacts by itself, too, in the background.
func (e *Engine) Compact() error {
	for {
		more, err := e.compact.round(false)
		if err != nil || !more {
			return err
		}
	}
}

// round chooses files and copies records from them. more is false if there was nothing to do.
func (c *compactor) round(paced bool) (more bool, err error) {
	c.mu.Lock()
	defer c.mu.Unlock()
	from := c.choose()
	if len(from.moved) == 0 && len(from.scattered) == 0 {
		return false, nil
	}
	c.begin(paced, false)
	moves, err := c.moves(&from)
	if err != nil || len(moves) == 0 {
		return false, err
	}
	return true, c.copy(moves)
}

// chosen is the set of files to copy from: all runs of those in moved, and only the short runs of those in scattered.
type chosen struct{ moved, scattered map[uint32]bool }

// choose finds the files that are worth the work: files with more dead than live bytes, and WAL files with short runs, as many as are
// needed to give each log a run of CompactRunBytes. Linked files stay until all of them is dead, as in Kafka.
func (c *compactor) choose() (out chosen) {
	out.moved, out.scattered = map[uint32]bool{}, map[uint32]bool{}
	want := c.e.opts.CompactRunBytes
	var scattered []fileInfo
	backlog := int64(0)
	defer func() { c.backlog.Store(backlog) }()
	for _, f := range c.e.seal.sealedFiles(false) {
		total := f.end
		if f.kind == fileSorted {
			total = f.total
		}
		dead := total - f.live
		switch {
		case f.live == 0:
		case dead > f.live && dead >= c.e.opts.CompactDeadBytes:
			out.moved[f.id] = true
			backlog += f.live
		case f.kind == fileWAL && f.runs > 1 && f.live/int64(f.runs) < want:
			scattered = append(scattered, f)
			backlog += f.live
		}
	}
	live, runs := int64(0), 0
	for i, f := range scattered {
		live, runs = live+f.live, max(runs, f.runs)
		if i > 0 && live/int64(runs) >= want || i+1 == mostFragmented {
			for _, f := range scattered[:i+1] {
				out.scattered[f.id] = true
			}
			break
		}
	}
	return out
}

// move is a run to write to a sorted file, and the files that it is copied from.
type move struct {
	sortedRun
	from     map[uint32]bool
	bytes    int64
	internal bool
	// filter returns what is copied of a batch. If filter is nil, all batches are copied.
	filter   func(kafkaproto.Batch) (kafkaproto.Batch, error)
	sameFile bool // it has to be in the same file as the one before
}

// moves finds the runs to copy, those of internal topics first. It joins neighbouring runs of a log.
func (c *compactor) moves(from *chosen) ([]move, error) {
	var moves []move
	var log struct {
		id                       tp
		known, movable, internal bool
		incarnation              uint64
		next                     offset // end of the previous run
	}
	adjacent := false // the previous run is of the same log, and is in the last element of moves
	err := c.e.index.allRuns(func(id tp, r *run) (bool, error) {
		if !log.known || id != log.id {
			log.id, log.known, log.next, adjacent = id, true, 0, false
			log.incarnation, log.internal, log.movable = c.movable(id)
		}
		first := log.next
		log.next = r.last + 1
		if !log.movable || !from.moved[r.file] && (!from.scattered[r.file] || r.bytes >= c.e.opts.CompactRunBytes) {
			adjacent = false
			return true, nil
		}
		if n := len(moves); adjacent && moves[n-1].cleaned == r.cleaned {
			moves[n-1].extend(r)
			return true, nil
		}
		adjacent = true
		m := move{
			sortedRun: sortedRun{log: id, incarnation: log.incarnation, first: first}, from: map[uint32]bool{}, internal: log.internal,
		}
		m.extend(r)
		moves = append(moves, m)
		return true, nil
	})
	sortInternalFirst(moves)
	return moves, c.e.indexDamage(err)
}

func sortInternalFirst(moves []move) {
	slices.SortStableFunc(moves, func(a, b move) int {
		switch {
		case a.internal == b.internal:
			return 0
		case a.internal:
			return -1
		}
		return 1
	})
}

func (m *move) extend(r *run) {
	m.last, m.runOrigin = r.last, r.runOrigin
	m.from[r.file] = true
	m.bytes += r.bytes
}

// movable tells whether a log's records may be copied: the log exists and has no known damage.
func (c *compactor) movable(id tp) (incarnation uint64, internal, ok bool) {
	l := c.e.lookup(id)
	if l == nil || c.damaged[id] {
		return 0, false, false
	}
	l.mu.Lock()
	defer l.mu.Unlock()
	return l.incarnation, l.cfg.Internal, l.dead == nil && l.created && len(l.rare().holes) == 0
}

// copy writes the runs to sorted files and installs these.
func (c *compactor) copy(moves []move) (err error) {
	var files []*sortedFile
	for len(moves) > 0 {
		n, bytes := 1, moves[0].bytes
		for n < len(moves) && (moves[n].sameFile ||
			moves[n].internal == moves[0].internal && bytes+moves[n].bytes <= c.e.opts.SortedFileBytes) {
			bytes += moves[n].bytes
			n++
		}
		f, writeErr := c.write(moves[:n])
		if writeErr != nil {
			err = writeErr
			break
		}
		files = append(files, f)
		moves = moves[n:]
	}
	if len(files) == 0 {
		return err
	}
	return errors.Join(err, c.install(files))
}

func (c *compactor) write(moves []move) (*sortedFile, error) {
	table := make([]sortedRun, len(moves))
	for i := range moves {
		table[i] = moves[i].sortedRun
	}
	w, err := createSorted(c.e, table)
	if w == nil {
		return nil, err
	}
	for i := range moves {
		if err == nil {
			err = moves[i].records(c, w)
		}
		if err == nil {
			err = w.endRun()
		}
		if err == nil && w.size() > maxSorted {
			err = fmt.Errorf("%s is too large", w.out.file.path)
		}
	}
	var f *sortedFile
	if err == nil {
		f, err = w.finish()
	}
	if err != nil {
		return nil, errors.Join(err, w.remove())
	}
	c.e.counts.compacted.Add(f.bytes())
	return f, nil
}

// install makes the files valid, or removes them if that fails. It begins a new WAL file before, for two reasons. All earlier changes
// of the logs are then in the index, where sealer.commit finds them. And the WAL file that names the sorted files has a higher number
// than they have. This keeps the file numbers in a log's memory index in order: if a truncation shortens an entry in a sorted file, the
// rest of the entry goes to memory with the sorted file's number, and newer entries follow it (memory_index.go).
func (c *compactor) install(files []*sortedFile) error {
	err := c.e.sealActive()
	valid := false
	if err == nil {
		err = c.e.seal.runJob(func() (err error) {
			valid, err = c.e.seal.install(files)
			return err
		})
	}
	if valid || c.e.Failed() != nil {
		return err
	}
	for _, f := range files {
		err = errors.Join(err, ignoreMissing(c.e.files.unlink(f.id)))
	}
	return err
}

// records copies the records of the run.
func (m *move) records(c *compactor, w *sortedWriter) error {
	return c.batches(m, func(b kafkaproto.Batch, from *frameHeader) (err error) {
		if m.filter != nil {
			if b, err = m.filter(b); err != nil {
				return c.noteDamage(m.log, err)
			}
		}
		if len(b) == 0 {
			return nil
		}
		return w.add(b, from)
	})
}

// batches calls each with the batches of a run and the header of the frame that the batch is in. Both are valid during the call.
func (c *compactor) batches(m *move, each func(b kafkaproto.Batch, from *frameHeader) error) error {
	var entries []entry
	err := c.e.index.entries(m.log, m.first, m.last+1, func(e *entry) (bool, error) {
		if m.from[e.file] {
			entries = append(entries, *e)
		}
		return true, nil
	})
	if err != nil {
		return c.e.indexDamage(err)
	}
	for i := range entries {
		if err := c.entry(m, &entries[i], each); err != nil {
			return err
		}
	}
	return nil
}

// entry calls each with the batches of an entry. It checks the whole frame first. Otherwise damaged bytes would get a new, correct
// checksum in the sorted file, and nobody could detect the damage any more.
func (c *compactor) entry(m *move, of *entry, each func(kafkaproto.Batch, *frameHeader) error) error {
	if c.e.linked.has(of.file) {
		return c.linkedEntry(m, of, each)
	}
	f, err := c.e.files.acquire(of.file)
	if errors.Is(err, errUnlinked) {
		return nil // the file was unlinked since the lookup: its records are dead
	}
	if err != nil {
		return storage(err)
	}
	defer c.e.files.release(f)
	h, payload, err := f.frame(of)
	if err != nil {
		return c.noteDamage(m.log, err)
	}
	if h.maxTime, err = c.e.files.timeIn(of.file, h.maxTime); err != nil {
		h.maxTime = writtenAt(c.e.env.Clock.Now().UnixMilli()) // later than it was, so nothing goes too early
	}
	return c.eachBatch(m, of, payload, &h, each)
}

// eachBatch calls each with those batches of a checked payload that belong to the entry and to the run.
func (c *compactor) eachBatch(m *move, of *entry, payload []byte, h *frameHeader, each func(kafkaproto.Batch, *frameHeader) error) error {
	for rest := payload; len(rest) > 0; {
		b, tail, err := kafkaproto.NextBatch(rest)
		if err != nil {
			return err
		}
		rest = tail
		if b.BaseOffset() < max(of.base, m.first) || b.LastOffset() > of.last || b.BaseOffset() > m.last {
			continue // truncated, or part of another run
		}
		if err := each(b, h); err != nil {
			return err
		}
	}
	return c.pace(int64(len(payload)))
}

// frame reads the whole frame that an entry points into. A truncated entry is shorter than its frame.
func (f *file) frame(of *entry) (h frameHeader, payload []byte, err error) {
	pos := int64(of.pos) - frameHeaderLen
	raw := make([]byte, frameHeaderLen+int(of.length))
	if err := readFull(f.handle, raw, pos); err != nil {
		return h, nil, damaged(f, of, pos, err)
	}
	if err := h.decode(raw); err != nil {
		return h, nil, damaged(f, of, pos, err)
	}
	if h.at != at(f.id, pos) || h.length < of.length {
		return h, nil, damaged(f, of, pos, errFramePlace)
	}
	if h.length > of.length {
		raw = append(raw, make([]byte, h.length-of.length)...)
		if err := readFull(f.handle, raw[frameHeaderLen+of.length:], int64(of.pos)+int64(of.length)); err != nil {
			return h, nil, damaged(f, of, pos, err)
		}
	}
	payload = raw[frameHeaderLen:]
	if err := checkFrame(&h, raw[:frameHeaderLen], payload, saltOf(f.table.directory, f.id)); err != nil {
		return h, nil, damaged(f, of, pos, err)
	}
	return h, payload, nil
}

// noteDamage handles an error in reading records. If they are damaged, it reports that and excludes the log from compaction.
func (c *compactor) noteDamage(id tp, err error) error {
	if !errors.Is(err, ErrCorrupt) {
		return err
	}
	c.damaged[id] = true
	var damage *CorruptionError
	if !errors.As(err, &damage) {
		return fmt.Errorf("log %s is not compacted any more: %w", id, err)
	}
	damage.Known, damage.Log = true, id
	if report := c.e.opts.Events.Corruption; report != nil {
		report(damage)
	}
	return fmt.Errorf("compaction leaves log %s where it is: %w", id, damage)
}

// referenced returns those files that entries in memory point into. A truncation that shortens an entry of an old file keeps the rest
// in memory until the WAL file with the truncation is sealed. So the old file must not be unlinked before, though the index may say
// that it is dead.
func (e *Engine) referenced(files []uint32) map[uint32]bool {
	out := map[uint32]bool{}
	if len(files) == 0 {
		return out
	}
	asked, newest := setOf(files), slices.Max(files)
	for _, l := range e.all() {
		l.mu.Lock()
		for _, x := range l.unsealed.upTo(newest) {
			if asked[x.file] {
				out[x.file] = true
			}
		}
		l.mu.Unlock()
	}
	return out
}
