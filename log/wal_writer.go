package log

// The write path
//
// All logs of a data directory share one write-ahead log (WAL). An append goes through these steps:
//
//  1. Log.Append checks the batches, assigns their offsets, stamps them in place and pushes them to the queue (wal_queue.go), all
//     under the log's lock. So the queue has the batches of a log in the order of their offsets.
//  2. One goroutine takes everything that is queued (queue.take, queue.tryTake). It owns the write side until it calls queue.written.
//     What it has taken is a round.
//  3. plan makes frames. Neighbours of one log share a frame, up to mergeBytes.
//  4. fit counts the frames that still fit into the active file, and begins the next file if none does. It reserves room on the disk
//     first, so a full disk shows before anything is half written.
//  5. writeFrames writes headers and batches straight from the appenders' buffers: with one vectored write to a buffered file, or
//     by copying them to the ring of a direct one (wal_io.go).
//  6. publish makes the frames readable, and tells the syncer which logs have changed. Then it calls Append.Done, which gives the
//     buffers back, and the logs' listeners.
//  7. afterRound requests a sync if a log of the round has FlushAlways, or if its frame has stayed in the ring (positions.go).
//  8. The syncer (wal_syncer.go) flushes the ring, syncs the files, moves the flushed ends of the logs, and calls the listeners again.
//
// Three kinds of goroutine do the steps 2 to 7:
//
//   - The appender, inline: with Append.Inline it calls Log.WriteInline once it has released its locks. It writes if nobody else does
//     and no more than MaxInline bytes are queued.
//   - The writer's goroutine (writer.run): it is woken by all other appends, and for what the others hand over: more than MaxInline
//     bytes, and what was queued while another goroutine was writing.
//   - The syncer: it writes what Log.LeaveForSync has left in the queue, right before its next sync, and the marker after a sync.
//
// Invariants:
//
//   - One goroutine writes at a time (queue.busy). Only it uses the fields of writer, except for the atomic ones.
//   - Writing never waits for a sync: the syncer writes too, and would wait for itself. It may wait for a flush of the ring.
//   - Append.Done and the listeners are called without locks of this package.
//   - writer.at moves after the syncer knows all changed logs, and before anyone hears of the write; see publish.
//   - An append may be left for the next sync only if nobody reads or acknowledges it before the flush. So not where followers fetch,
//     because they read up to the written end, and not with acks=0, which is answered at once.
//
// The obvious way is to have the writer's goroutine do every write at once. That was too slow in two cases:
//
//   - Where few requests come, each write costs two changes of goroutine. With 500 requests a second of 10 records each, writing inline
//     took 18.5 instead of 26 µs of CPU a record.
//   - Where many producers wait for syncs, small appends that come during a sync cost a write each, though none can be acknowledged
//     before the next sync. Leaving them for it brought 439,000 instead of 404,000 records a second, with 64 producers.

import (
	"encoding/binary"
	"hash/crc32"
	"sync/atomic"
	"time"

	"github.com/streambus/streambus/internal/env"
	"github.com/streambus/streambus/kafkaproto"
)

const (
	// maxWrite is about the size of the largest vectored write. Whatever is queued behind it has to wait for so long.
	maxWrite = 16 << 20
	// Room on the disk is reserved for the active file in steps from firstReserve to maxReserve, each for about reserveLasts of writing. All
	// appends wait for a step, and a file system that clears the room (tmpfs) takes as long for it as for writing so much.
	firstReserve = 1 << 20
	maxReserve   = 32 << 20
	reserveLasts = 250 * time.Millisecond
	// diskCheckBytes is how much is written between two checks of the disk's free room.
	diskCheckBytes = 16 << 20
	// writeBackBytes is how much is written without a sync until the syncer tells the kernel to begin writing it to the disk. Without
	// that, dirty pages pile up until the kernel makes the writer wait. A sync would do too, but also flushes the file system's journal
	// and the disk's cache: at full speed that took an eighth of the CPU of three brokers.
	writeBackBytes = 16 << 20
)

// writer is the write side of the WAL.
type writer struct {
	e       *Engine
	stopped chan struct{} // closed when the writer's goroutine has ended
	io      ioSelector

	// The active file.
	active   *file
	pos      int64       // end of its last frame
	reserved int64       // room is reserved on the disk up to here
	zeroed   int64       // zeros are written from pos up to here; none if it is below pos
	broken   bool        // a write failed because the disk was full: unknown bytes may follow pos, so the next frame goes to a new file
	first    []byte      // payload of its first frame; the memory is reused
	recycled atomic.Bool // it was a spare

	sequence  uint64        // of the last frame
	at        atomic.Uint64 // position of the end of what is published
	lastFile  atomic.Uint64 // highest file number ever used
	rotateNow atomic.Bool   // begin a new file with the next round, though the active one is not full

	lastStep   int64 // of reserving room
	lastStepAt time.Time

	sinceDiskCheck int64 // bytes written
	sinceSync      int64 // bytes written since the last sync or write-back was requested
	smallSyncs     bool  // the last round that needed a sync was small, as were recent syncs, and no data without FlushAlways came since

	// The round. The slices keep their memory for the next one.
	round       uint64
	publisher   Publisher // may be nil
	plans       []plan
	headers     []byte
	vectors     [][]byte
	pieces      [][]byte
	notify      []func()      // listeners to call
	wantSync    bool          // request a sync
	unsynced    int64         // bytes of logs with FlushAlways
	syncWithin  time.Duration // request a sync after this time at the latest; 0: none
	otherPolicy bool          // there is data of logs without FlushAlways
}

// plan is a frame that will be written: a header and a chain of items.
type plan struct {
	header     frameHeader
	log        *Log
	head, tail int32
	awaited    bool // somebody waits until the frame is flushed
}

const noItem = -1

func (w *writer) run() {
	for {
		items, ok := w.e.queue.take()
		if !ok {
			close(w.stopped)
			return
		}
		w.writeRound(items)
		w.e.queue.written(items)
	}
}

// MaxInline is how many bytes are written inline at most. A larger write takes longer than waking the writer's goroutine.
const MaxInline = 32 << 10

// Publisher is told by WriteInline that the data is written, and that callbacks and listeners are about to be called. WriteInline
// returns soon after them.
type Publisher interface{ Publishing() }

// WriteInline writes the queue, with the appends that were made with Append.Inline, on the caller's goroutine. If another goroutine
// is writing, or more than MaxInline bytes are queued, the queue is handed over to the writer's goroutine. WriteInline calls callbacks
// and listeners, so the caller must not hold a lock that they take.
func (l *Log) WriteInline(p Publisher) { l.e.write.writeQueued(MaxInline, p) }

// LeaveForSync is for a log whose records are neither served nor acknowledged before they are flushed. While the syncer is busy, the
// appends stay in the queue, and the syncer writes them, with all that have come until then, before its next sync: one write for many
// appends. Else it does what WriteInline does.
func (l *Log) LeaveForSync(p Publisher) {
	if !l.e.sync.acceptQueued() {
		l.WriteInline(p)
	}
}

// writeQueued writes the queue on the caller's goroutine. It leaves that to the writer's goroutine if more than maxBytes are queued, or
// if another goroutine is writing.
func (w *writer) writeQueued(maxBytes int, p Publisher) {
	if items := w.e.queue.tryTake(maxBytes); items != nil {
		w.publisher = p
		w.writeRound(items)
		w.publisher = nil
		w.e.queue.written(items)
	}
}

// writeRound does the steps 3 to 7 for what was taken from the queue.
func (w *writer) writeRound(items []item) {
	if err := w.e.Failed(); err != nil {
		w.refuse(nil, nil, items, err)
		return
	}
	for rest := items; len(rest) > 0; {
		// A checkpoint describes its log at its own place in the WAL. So it is built when all before it is published, and nothing may be
		// applied to the log until it is written.
		if build := rest[0].build; build != nil {
			rest[0].data = build()
		}
		n := 1
		for n < len(rest) && rest[n].build == nil {
			n++
		}
		if err := w.writeItems(rest[:n], rest[n:]); err != nil {
			break // earlier items are written, and may need a sync
		}
		rest = rest[n:]
	}
	w.afterRound()
}

// writeItems writes items. If that fails, it undoes them and the items behind them.
func (w *writer) writeItems(items, behind []item) error {
	w.plan(items)
	for plans := w.plans; len(plans) > 0; {
		n, err := w.fit(plans)
		if err == nil {
			err = w.writeFrames(items, plans[:n])
		}
		if err != nil {
			w.failed(items, plans, behind, err)
			return err
		}
		w.publish(items, plans[:n])
		plans = plans[n:]
	}
	return nil
}

// plan makes frames of items. Neighbours of one log go into one frame, up to mergeBytes, also if items of other logs lie between them.
// No data moves across a control record.
func (w *writer) plan(items []item) {
	w.plans = w.plans[:0]
	w.round++
	for i := range items {
		it := &items[i]
		it.next = noItem
		if p := w.mergeable(it); p != nil {
			items[p.tail].next = int32(i)
			p.tail = int32(i)
			p.header.add(it)
			p.awaited = p.awaited || !it.unawaited
			continue
		}
		p := plan{log: it.log, head: int32(i), tail: int32(i), awaited: !it.unawaited}
		p.header = frameHeader{kind: frameControl, epoch: -1, maxTime: -1}
		if it.log != nil {
			p.header = frameHeader{kind: frameData, log: it.log.id, first: it.first, maxTime: it.maxTime, gap: it.gap}
			it.log.planRound, it.log.planIndex = w.round, int32(len(w.plans))
		} else {
			w.round++ // later data must not be merged into earlier frames
		}
		p.header.add(it)
		w.plans = append(w.plans, p)
	}
}

// mergeable returns the frame that the item can be added to, or nil. An item behind an offset gap begins a frame, whose header claims the
// gap too: else an index that is rebuilt from the files has truncated records there again.
func (w *writer) mergeable(it *item) *plan {
	if it.log == nil {
		if n := len(w.plans); n > 0 && w.plans[n-1].log == nil && int(w.plans[n-1].header.length)+len(it.data) <= mergeBytes {
			return &w.plans[n-1]
		}
		return nil
	}
	if it.log.planRound != w.round || it.gap > 0 {
		return nil
	}
	p := &w.plans[it.log.planIndex]
	if int(p.header.length)+len(it.data) > mergeBytes {
		return nil
	}
	return p
}

// add adds an item to the frame.
func (h *frameHeader) add(it *item) {
	h.length += uint32(len(it.data))
	if h.kind == frameData {
		h.last, h.epoch = it.last, int32(it.epoch)
		h.maxTime = max(h.maxTime, it.maxTime)
		h.batches += it.batches
	}
}

// fit returns how many frames go into the active file with one write. If none fits, it begins the next file.
func (w *writer) fit(plans []plan) (int, error) {
	if w.broken {
		if err := w.rotate(endWrite); err != nil {
			return 0, err
		}
	}
	if w.rotateNow.Swap(false) || w.io.wantsSwitch() {
		if err := w.rotate(endFull); err != nil {
			return 0, err
		}
	}
	for fresh := w.pos <= w.freshBelow(); ; fresh = true {
		n, bytes := 0, int64(0)
		for n < len(plans) && bytes < maxWrite {
			span := plans[n].header.span()
			if w.pos+bytes+span > w.e.opts.FileBytes && (n > 0 || !fresh) {
				break
			}
			bytes += span
			n++
		}
		if n > 0 {
			return n, w.reserve(w.pos + bytes)
		}
		if err := w.rotate(endFull); err != nil {
			return 0, err
		}
	}
}

// freshBelow is the size up to which a file counts as fresh. A fresh file takes the next frame even if that exceeds FileBytes: a frame
// larger than a file has to go somewhere.
func (w *writer) freshBelow() int64 { return max(w.e.opts.FileBytes/4, fileHeaderLen+frameHeaderLen) }

// reserve reserves room on the disk ahead of the writes. So a full disk shows here, before anything is half written.
func (w *writer) reserve(upTo int64) error {
	if w.active.direct != nil {
		upTo += -upTo & (env.BlockSize - 1) // the padding, which takes space if the file system has smaller blocks
	}
	for w.reserved < upTo {
		left := max(w.e.opts.FileBytes, upTo) - w.reserved // the file would keep what lies beyond its end
		step, err := w.preallocate(w.active.handle, w.reserved, upTo-w.reserved, min(w.e.disk.limit(w.nextStep()), left))
		if err != nil {
			return err
		}
		w.reserved += step
	}
	return nil
}

// nextStep returns how much room to reserve now: what reserveLasts takes at the rate at which the last step was used, but at most twice that step.
func (w *writer) nextStep() int64 {
	now, step := w.e.env.Clock.Now(), 2*w.lastStep
	if lasted := now.Sub(w.lastStepAt); lasted > reserveLasts/2 {
		step = w.lastStep * int64(reserveLasts) / int64(lasted) / firstReserve * firstReserve
	}
	w.lastStep, w.lastStepAt = min(max(step, firstReserve), maxReserve), now
	return w.lastStep
}

// preallocate reserves step bytes, or as many as the disk has room for, but at least need. If there is no room for need, it removes the
// spare files and tries again.
func (w *writer) preallocate(f env.File, off, need, step int64) (int64, error) {
	for {
		n, err := preallocate(f, off, need, step)
		if !isNoSpace(err) {
			return n, err
		}
		if removed, _ := w.e.files.allowSpares(false); removed == 0 {
			return n, err
		}
	}
}

// preallocate reserves step bytes, or fewer if the disk has no room for that, but at least need. It returns how many. The rest of a nearly
// full disk is for control records, which are written even then.
func preallocate(f env.File, off, need, step int64) (int64, error) {
	for {
		err := f.Preallocate(off, step)
		if !isNoSpace(err) || step <= need {
			return step, err
		}
		step = max(step/2, need)
	}
}

// writeFrames encodes the frame headers, and appends the frames to the active file.
func (w *writer) writeFrames(items []item, plans []plan) error {
	need := len(plans) * (frameHeaderLen + frameAlign)
	if cap(w.headers) < need {
		w.headers = make([]byte, need+need/2)
	}
	w.vectors = w.vectors[:0]
	headers, pos, pad := w.headers[:0], w.pos, 0
	writeThrough := false
	synced := w.e.sync.position()
	for i := range plans {
		p := &plans[i]
		h := &p.header
		w.sequence++
		h.at, h.sequence, h.synced = at(w.active.id, pos), w.sequence, synced
		from := len(headers)
		headers = headers[:from+pad+frameHeaderLen]
		clear(headers[from : from+pad])
		raw := headers[from+pad:]
		h.encode(raw)
		h.crc = w.sum(items, p, raw)
		binary.BigEndian.PutUint32(raw[crcOffset:], h.crc)
		w.vectors = append(w.vectors, headers[from:])
		for j := p.head; j != noItem; j = items[j].next {
			writeThrough = writeThrough || items[j].writeThrough || p.log == nil && !items[j].lazy
			if len(items[j].data) > 0 {
				w.vectors = append(w.vectors, items[j].data)
			}
		}
		end := pos + frameHeaderLen + int64(h.length)
		pad = int(alignUp(end) - end)
		pos = end + int64(pad)
	}
	if pad > 0 {
		w.vectors = append(w.vectors, zeros[:pad])
	}
	zeroed := w.zeroTarget(pos)
	n, err := w.writeVectors(pos, zeroed, writeThrough)
	clear(w.vectors)
	w.e.counts.writes.Add(1)
	w.e.counts.writtenBytes.Add(n)
	if err != nil {
		w.sequence -= uint64(len(plans)) // none of the frames is valid
		return err
	}
	w.e.flow.addUnsealed(pos - w.pos)
	w.sinceDiskCheck += pos - w.pos
	w.sinceSync += pos - w.pos
	w.io.observe(pos - w.pos)
	w.pos, w.zeroed = pos, max(w.zeroed, zeroed)
	w.io.inRing = w.active.direct != nil && !writeThrough
	w.e.sync.publishing.Store(uint64(at(w.active.id, pos)))
	return nil
}

// writeVectors writes the frames up to end, followed by zeros up to zeroed, and returns the number of bytes. With writeThrough they
// survive kill -9 in a direct file too.
func (w *writer) writeVectors(end, zeroed int64, writeThrough bool) (int64, error) {
	direct := w.active.direct
	if direct == nil {
		for ; end < zeroed; end += int64(len(zeros)) {
			w.vectors = append(w.vectors, zeros[:min(zeroed-end, int64(len(zeros)))])
		}
		n, err := w.active.handle.WriteVAt(w.vectors, w.pos)
		return int64(n), err
	}
	if zeroed > end {
		direct.ZeroAhead(zeroed)
	}
	err := direct.Append(w.vectors)
	if err == nil && writeThrough {
		err = direct.Flush()
	}
	w.e.sync.writeBackSoon()
	return zeroed - w.pos, w.directError(err)
}

const (
	// zerosAhead is how many zeros are written ahead at once. Many small writes then need none.
	zerosAhead = 512 << 10
	// maxWriteWithZeros is the largest write that zeros are added to. The sync of a larger one takes its time for the bytes.
	maxWriteWithZeros = 256 << 10
	// maxSyncWithZeros is the mean size of syncs above which no zeros are written. Zeros double the bytes that reach the disk. Without
	// them each sync writes the inode or a journal commit instead, which takes one to three blocks, so they pay only for syncs of that size.
	maxSyncWithZeros = 8 << 10
)

// zeros are written ahead of the frames, and as padding between them.
var zeros [64 << 10]byte

// zeroTarget returns the position up to which zeros follow a write whose frames end at end. Recovery finds no frame in zeros.
//
// If producers wait for the sync of each small write, zeros allocate the blocks of the next writes. A sync that has to allocate blocks or
// extend the file also waits for the file system's journal: 0.5 instead of 0.23 ms for 78 KB on ext4. Large writes get no zeros, nor do
// small control frames between them. In a recycled file (recycle.go) the blocks exist, and zeros only fill the last one.
func (w *writer) zeroTarget(end int64) int64 {
	switch {
	case end <= w.zeroed:
		return end
	case end < w.active.stale:
		return end + w.active.toBlock(end)
	case !w.smallSyncs || end-w.pos > maxWriteWithZeros:
		return end
	}
	return max(min(end+zerosAhead, w.reserved, w.e.opts.FileBytes), end)
}

// sum is the frame's checksum. Of each batch it covers only the first PrefixLen bytes, because the batch's own checksum covers the rest.
func (w *writer) sum(items []item, p *plan, raw []byte) uint32 {
	sum := frameSum(w.active.salt, raw)
	for j := p.head; j != noItem; j = items[j].next {
		rest := items[j].data
		if p.header.kind == frameControl {
			sum = crc32.Update(sum, crcTable, rest)
			continue
		}
		for len(rest) > 0 {
			b, tail, err := kafkaproto.NextBatch(rest)
			if err != nil {
				break // can't be: Append has parsed the same bytes
			}
			sum = crc32.Update(sum, crcTable, b[:kafkaproto.PrefixLen])
			rest = tail
		}
	}
	return sum
}

// publish makes written frames readable and gives the buffers back.
func (w *writer) publish(items []item, plans []plan) {
	e := w.e
	if w.publisher != nil {
		w.publisher.Publishing()
		w.publisher = nil
	}
	e.counts.frames.Add(int64(len(plans)))
	for i := range plans {
		p := &plans[i]
		w.pieces = w.pieces[:0]
		for j := p.head; j != noItem; j = items[j].next {
			w.pieces = append(w.pieces, items[j].data)
			if p.log == nil && !items[j].lazy {
				w.wantSync = w.wantSync || e.opts.FlushPolicy == FlushAlways
			}
		}
		if p.log != nil {
			w.publishData(p)
		} else if err := e.applyControls(&p.header, w.pieces, nil); err != nil {
			e.fail(err)
		}
	}
	// A sync reads this position when it begins, and then flushes all logs that the syncer knows to be dirty. So it must be stored after
	// the calls of sync.dirty above: else the sync misses a log, whose appends are not acknowledged until somebody writes again. And it
	// must be stored before the callbacks below: whoever they tell of the write may wait for a sync up to writer.at.
	w.at.Store(uint64(at(w.active.id, w.pos)))
	released := int64(0)
	for i := range plans {
		for j := plans[i].head; j != noItem; j = items[j].next {
			if plans[i].log != nil {
				released += int64(len(items[j].data))
			}
			if done := items[j].done; done != nil {
				done(nil)
			}
		}
	}
	e.flow.written(released)
	clear(w.pieces)
	for i, f := range w.notify {
		f()
		w.notify[i] = nil
	}
	w.notify = w.notify[:0]
}

func (w *writer) publishData(p *plan) {
	l := p.log
	l.mu.Lock()
	ringStart := nothingInRing
	if w.io.inRing {
		ringStart = min(l.inFile(), p.header.first) // the frame may begin below an empty log's start; see rewindEmpty
	}
	err := l.publish(&p.header, w.pieces)
	l.ringStart = ringStart
	policy, end, gen := l.policy, l.written, l.truncations
	listener := l.listener
	interval := l.cfg.FlushInterval
	l.wakeDrained()
	l.mu.Unlock()
	if err != nil {
		w.e.fail(err)
		return
	}
	w.e.sync.dirty(l, end, gen)
	switch policy {
	case FlushAlways:
		if !p.awaited {
			w.wantWithin(unawaitedFlush)
			break
		}
		w.wantSync = true
		w.unsynced += int64(p.header.length)
	case FlushInterval:
		w.wantWithin(interval)
	}
	if policy != FlushAlways {
		w.otherPolicy = true
		w.wantSync = w.wantSync || w.io.inRing // it was appended under FlushAlways, and only a sync reports that it has left the ring
	}
	if listener != nil && l.notifyRound != w.round {
		l.notifyRound = w.round
		w.notify = append(w.notify, listener)
	}
}

// unawaitedFlush is how long data that nobody waits for may stay unflushed under FlushAlways. In that time a client that goes on at once has
// sent its next request, whose data needs a sync anyway.
const unawaitedFlush = 2 * time.Millisecond

// wantWithin requests a sync after d at the latest; 0 stands for the engine's interval.
func (w *writer) wantWithin(d time.Duration) {
	if d <= 0 {
		d = w.e.flushInterval()
	}
	if w.syncWithin == 0 || d < w.syncWithin {
		w.syncWithin = d
	}
}

// publishControl tells the syncer and the log's listener that a control record has changed the log.
func (w *writer) publishControl(l *Log) {
	l.mu.Lock()
	if !w.io.inRing {
		l.ringStart = nothingInRing // after a truncation, the pending sync no longer moves the log's positions
	}
	end, gen, dead := l.written, l.truncations, l.dead != nil
	w.wantSync = w.wantSync || l.policy == FlushAlways
	listener := l.listener
	l.mu.Unlock()
	if !dead {
		w.e.sync.dirty(l, end, gen)
	}
	if listener != nil {
		w.notify = append(w.notify, listener)
	}
}

// afterRound requests the sync that the round needs, and checks the disk's free room after every diskCheckBytes.
func (w *writer) afterRound() {
	if w.unsynced > 0 {
		w.smallSyncs = w.unsynced <= maxWriteWithZeros && w.e.sync.meanBytes.Load() <= maxSyncWithZeros
	} else if w.otherPolicy {
		w.smallSyncs = false
	}
	if w.otherPolicy {
		w.io.avoidDirect("a topic has another flush policy")
	}
	w.otherPolicy = false
	switch {
	case w.wantSync:
		w.wantSync, w.sinceSync = false, 0
		w.e.sync.request(position(w.at.Load()), w.unsynced)
		w.unsynced = 0
	case w.sinceSync >= writeBackBytes:
		w.sinceSync = 0
		w.e.sync.writeBack()
	}
	if w.syncWithin > 0 {
		w.e.sync.requestWithin(w.syncWithin)
		w.syncWithin = 0
	}
	if w.pos > w.e.opts.FileBytes && !w.broken && w.e.Failed() == nil {
		// The file has a frame larger than FileBytes. Appends may wait until it is sealed (flow), so none of them would begin the next file.
		if err := w.rotate(endFull); err != nil {
			w.e.reportRetriable("open the next file", err)
		}
	}
	if w.sinceDiskCheck >= w.e.disk.limit(diskCheckBytes) {
		w.sinceDiskCheck = 0
		w.e.disk.check()
	}
	w.plans, w.vectors, w.pieces, w.notify = trim(w.plans), trim(w.vectors), trim(w.pieces), trim(w.notify)
	if cap(w.headers) > keptItems*frameHeaderLen {
		w.headers = nil
	}
}

// keptItems is the largest slice that the writer keeps from one round to the next. A burst needs larger ones, for example when 100,000
// logs begin an epoch.
const keptItems = 4096

// trim empties a slice, and frees its memory if that is large.
func trim[T any](s []T) []T {
	if cap(s) > keptItems {
		return nil
	}
	return s[:0]
}
