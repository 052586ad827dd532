package log

// The write path
//
// All logs of a data directory share one write-ahead log (WAL), which uses group commit: concurrent appends share a
// write, and concurrent writes share a sync. An append goes through these steps:
//
//  1. Log.Append validates the batches against the producer state, assigns their offsets, stamps them in place and
//     pushes them to the queue (wal_queue.go), all under the log's lock. The queue therefore holds the batches of each
//     log in offset order.
//  2. One goroutine takes everything that is queued (queue.take, queue.tryTake). These items are a write group. The
//     goroutine owns the write side of the WAL until it calls queue.release.
//  3. planFrames arranges the items into frames. Consecutive appends to one log share a frame, up to mergeBytes.
//  4. fit counts the frames that fit into the active file, and rotates to a new file if none does. It preallocates disk
//     space first, so a full disk is detected before a frame is partly written.
//  5. writeFrames writes headers and batches straight from the appenders' buffers: with one vectored write to a
//     buffered file, or by copying them to the ring of a direct file (wal_io.go).
//  6. publish makes the frames readable, and reports the changed logs to the syncer. Then it calls Append.Done, which
//     releases the buffers, and the logs' listeners.
//  7. afterGroup requests a sync if a log of the group has FlushAlways, or if its frame is only in the ring
//     (positions.go).
//  8. The syncer (wal_syncer.go) flushes the ring, syncs the files, advances the logs' flushed offsets, and calls the
//     listeners again.
//
// Example: two logs use FlushAlways. While a write is in progress, offsets 10-14 of log A, 7-9 of log B and 15-19 of
// log A are queued. The next write group turns them into two frames, A 10-19 and B 7-9, and writes both at once.
// Ends.Written is now 20 for A and 10 for B. One sync then advances Ends.Flushed of both logs to the same offsets. An
// append that is published during that sync waits for the next one.
//
// Three kinds of goroutine perform steps 2 to 7:
//
//   - The appender, inline. With Append.Inline it calls Log.WriteInline once it has released its locks. It writes if no
//     other goroutine is writing and at most MaxInline bytes are queued.
//   - The writer's goroutine (writer.run). All other appends wake it. It also takes over when more than MaxInline bytes
//     are queued, and when items were queued while another goroutine was writing.
//   - The syncer. It writes the items that Log.LeaveForSync has left in the queue, right before its next sync, and the
//     sync mark after a sync.
//
// Invariants:
//
//   - One goroutine writes at a time (queue.busy). Only that goroutine uses the non-atomic fields of writer.
//   - Writing never waits for a sync, because the syncer writes too and would wait for itself. Writing may wait for a
//     flush of the ring.
//   - Append.Done and the listeners are called without any lock of this package.
//   - writer.publishedEnd advances after the syncer knows all changed logs, and before any callback reports the write;
//     see publish.
//   - An append may be left for the next sync only if it is neither read nor acknowledged before that sync. This
//     excludes logs with followers, which fetch up to Ends.Written, and acks=0, which completes at once.
//
// The obvious design has the writer's goroutine perform every write immediately. That is too slow in two cases:
//
//   - At low request rates, each write costs two goroutine switches. With 500 requests per second of 10 records each,
//     writing inline took 18.5 instead of 26 µs of CPU per record.
//   - When many producers wait for syncs, each small append that arrives during a sync costs a write, although none can
//     be acknowledged before the next sync. Leaving them for that sync gave 439,000 instead of 404,000 records per
//     second with 64 producers.

import (
	"encoding/binary"
	"hash/crc32"
	"sync/atomic"
	"time"

	"github.com/streambus/streambus/internal/system/env"
	"github.com/streambus/streambus/kafkaproto"
	"github.com/streambus/streambus/log/internal/format"
)

const (
	// maxWrite is the approximate size of the largest vectored write. It bounds how long later items wait in the queue.
	maxWrite = 16 << 20
	// Disk space for the active file is preallocated in steps of minPreallocation to maxPreallocation bytes, each sized for about
	// preallocationTime of writing. Steps must be small because all appends wait for them, and a file system that zeroes
	// the space (tmpfs) takes as long as it would to write it.
	minPreallocation  = 1 << 20
	maxPreallocation  = 32 << 20
	preallocationTime = 250 * time.Millisecond
	// diskCheckBytes is how much is written between two checks of the free disk space.
	diskCheckBytes = 16 << 20
	// writeBackBytes is how much may be written without a sync before the syncer starts the kernel's write-back.
	// Otherwise dirty pages would accumulate until the kernel stalls the writer. A sync would also work, but it flushes
	// the file system's journal and the disk's cache too, which at full speed took an eighth of the CPU of three
	// brokers.
	writeBackBytes = 16 << 20
)

// writer is the write side of the WAL.
type writer struct {
	e       *Engine
	stopped chan struct{} // closed when the writer's goroutine has ended
	io      ioSelector

	// The active file.
	active       *file
	pos          int64        // end of its last frame
	preallocated int64        // disk space is preallocated up to this position
	broken       bool         // a write hit a full disk and may have left garbage after pos, so the next frame needs a new file
	first        []byte       // payload of its first frame; the memory is reused
	linksChecked time.Time    // when it was last known to have one name
	spareBytes   atomic.Int64 // its size as a spare, or 0 (recycle.go)

	sequence     uint64        // of the last frame
	publishedEnd atomic.Uint64 // end of the last published frame
	lastFile     atomic.Uint64 // highest file number ever used
	rotateNow    atomic.Bool   // the next write group starts a new file, even if the active one is not full

	lastStep   int64 // size of the last preallocation
	lastStepAt time.Time

	sinceDiskCheck int64 // bytes written
	sinceSync      int64 // bytes written since the last sync or write-back was requested

	// State of the current write group. The slices keep their memory for the next group.
	//
	// planID identifies the sequence of items within which frames may be merged. It changes with each call of
	// planFrames and at each control frame, which invalidates Log.planIndex of all logs without visiting them.
	planID      uint64
	publisher   Publisher // may be nil
	plans       []framePlan
	headers     []byte
	vectors     [][]byte
	payloads    [][]byte
	notify      []func()      // listeners to call
	wantSync    bool          // request a sync
	unsynced    int64         // bytes of logs with FlushAlways
	deferred    int64         // bytes of logs with flushDeferred, in the current call of publish
	syncWithin  time.Duration // request a sync after this time at the latest; 0: none
	otherPolicy bool          // the group has data of logs without FlushAlways
}

// framePlan is a frame that is about to be written: a header and a linked list of items.
type framePlan struct {
	header     format.FrameHeader
	log        *Log
	head, tail int32
	awaited    bool // an appender waits for the frame to be synced
}

const noItem = -1

func (w *writer) run() {
	for {
		items, ok := w.e.queue.take()
		if !ok {
			close(w.stopped)
			return
		}
		w.writeGroup(items)
		w.e.queue.release(items)
	}
}

// MaxInline is the maximum number of bytes that are written inline. A larger write takes longer than waking the
// writer's goroutine.
const MaxInline = 32 << 10

// Publisher is notified by WriteInline when the data is written, just before callbacks and listeners are called.
// WriteInline returns soon after them.
type Publisher interface{ Publishing() }

// WriteInline writes the queued items, including the appends that were made with Append.Inline, on the caller's
// goroutine. If another goroutine is writing, or more than MaxInline bytes are queued, it leaves them to the writer's
// goroutine. WriteInline calls callbacks and listeners, so the caller must not hold a lock that they take.
func (l *Log) WriteInline(p Publisher) { l.e.write.writeQueued(MaxInline, p) }

// LeaveForSync replaces WriteInline for a log whose records are neither served nor acknowledged before they are
// durable. While the syncer is busy, the appends stay in the queue, and the syncer writes everything that has
// accumulated as one write group before its next sync. Otherwise LeaveForSync behaves like WriteInline.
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
		w.writeGroup(items)
		w.publisher = nil
		w.e.queue.release(items)
	}
}

// writeGroup performs steps 3 to 7 of the write path for the items that were taken from the queue.
func (w *writer) writeGroup(items []item) {
	if err := w.e.Failed(); err != nil {
		w.rejectQueued(nil, nil, items, err)
		return
	}
	for rest := items; len(rest) > 0; {
		// A checkpoint describes its log at its own position in the WAL. So it is built after all earlier items are
		// published, and nothing may be applied to the log until it is written.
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
	w.afterGroup()
}

// writeItems writes and publishes items. If a write fails, it rolls back the unwritten items and the later ones of the
// write group.
func (w *writer) writeItems(items, later []item) error {
	w.planFrames(items)
	for plans := w.plans; len(plans) > 0; {
		n, err := w.fit(plans)
		if err == nil {
			err = w.writeFrames(items, plans[:n])
		}
		if err != nil {
			w.handleWriteError(items, plans, later, err)
			return err
		}
		w.publish(items, plans[:n])
		plans = plans[n:]
	}
	return nil
}

// planFrames arranges items into frames. Consecutive items of one log share a frame, up to mergeBytes, even if items of
// other logs were queued between them. Data is never reordered across a control record, which may truncate or delete
// its log.
func (w *writer) planFrames(items []item) {
	w.plans = w.plans[:0]
	w.planID++
	for i := range items {
		it := &items[i]
		it.next = noItem
		if p := w.mergeable(it); p != nil {
			items[p.tail].next = int32(i)
			p.tail = int32(i)
			p.add(it)
			p.awaited = p.awaited || !it.unawaited
			continue
		}
		p := framePlan{log: it.log, head: int32(i), tail: int32(i), awaited: !it.unawaited}
		p.header = format.FrameHeader{Kind: format.FrameControl, Epoch: -1, MaxTime: -1}
		if it.log != nil {
			p.header = format.FrameHeader{Kind: format.FrameData, Log: it.log.id, First: it.first, MaxTime: it.maxTime, Gap: it.gap}
			it.log.planID, it.log.planIndex = w.planID, int32(len(w.plans))
		} else {
			w.planID++ // later data must not be merged into earlier frames
		}
		p.add(it)
		w.plans = append(w.plans, p)
	}
}

// mergeable returns the frame to which the item can be added, or nil. An item that follows an offset gap starts a new
// frame, because only a frame header can claim the gap. Without that claim, an index rebuild could restore truncated
// records at those offsets (replay.apply).
func (w *writer) mergeable(it *item) *framePlan {
	if it.log == nil {
		if n := len(w.plans); n > 0 && w.plans[n-1].log == nil && int(w.plans[n-1].header.Length)+len(it.data) <= mergeBytes {
			return &w.plans[n-1]
		}
		return nil
	}
	if it.log.planID != w.planID || it.gap > 0 {
		return nil
	}
	p := &w.plans[it.log.planIndex]
	if int(p.header.Length)+len(it.data) > mergeBytes {
		return nil
	}
	return p
}

// add adds an item to the frame.
func (p *framePlan) add(it *item) {
	h := &p.header
	h.Length += uint32(len(it.data))
	if h.Kind == format.FrameData {
		h.Last, h.Epoch = it.last, int32(it.epoch)
		h.MaxTime = max(h.MaxTime, it.maxTime)
		h.Batches += it.batches
	}
}

// fit returns how many frames go into the active file with one write, and preallocates their space. If none fits, it
// rotates to a new file.
func (w *writer) fit(plans []framePlan) (int, error) {
	if w.broken {
		if err := w.rotate(format.EndWrite); err != nil {
			return 0, err
		}
	}
	if w.rotateNow.Swap(false) || w.io.wantsSwitch() || w.activeIsHardLinked() {
		if err := w.rotate(format.EndFull); err != nil {
			return 0, err
		}
	}
	for fresh := w.pos <= w.freshBelow(); ; fresh = true {
		n, bytes := 0, int64(0)
		for n < len(plans) && bytes < maxWrite {
			span := plans[n].header.Span()
			if w.pos+bytes+span > w.e.opts.FileBytes && (n > 0 || !fresh) {
				break
			}
			bytes += span
			n++
		}
		if n > 0 {
			return n, w.preallocateTo(w.pos + bytes)
		}
		if err := w.rotate(format.EndFull); err != nil {
			return 0, err
		}
	}
}

// freshBelow returns the size up to which a file counts as fresh. A fresh file accepts the next frame even if that
// exceeds FileBytes, because a frame that is larger than a file could otherwise never be written.
func (w *writer) freshBelow() int64 {
	return max(w.e.opts.FileBytes/4, format.FileHeaderLen+format.FrameHeaderLen)
}

// preallocateTo preallocates the active file up to the given position, so that a full disk is detected before a frame
// is partly written.
func (w *writer) preallocateTo(upTo int64) error {
	if w.active.direct != nil {
		upTo += -upTo & (env.BlockSize - 1) // the padding, which takes space if the file system has smaller blocks
	}
	for w.preallocated < upTo {
		left := max(w.e.opts.FileBytes, upTo) - w.preallocated // space beyond the file's final size would be wasted
		step, err := w.preallocate(w.active.handle, w.preallocated, upTo-w.preallocated, min(w.e.disk.limit(w.nextStep()), left))
		if err != nil {
			return err
		}
		w.preallocated += step
	}
	return nil
}

// nextStep returns the size of the next preallocation: enough for preallocationTime at the rate at which the last step
// was consumed, but at most twice that step.
func (w *writer) nextStep() int64 {
	now, step := w.e.env.Clock.Now(), 2*w.lastStep
	if lasted := now.Sub(w.lastStepAt); lasted > preallocationTime/2 {
		step = w.lastStep * int64(preallocationTime) / int64(lasted) / minPreallocation * minPreallocation
	}
	w.lastStep, w.lastStepAt = min(max(step, minPreallocation), maxPreallocation), now
	return w.lastStep
}

// preallocate is like the function of the same name. If even need bytes are not available, it removes the spare files
// and retries.
func (w *writer) preallocate(f env.File, off, need, step int64) (int64, error) {
	for {
		n, err := preallocate(f, off, need, step)
		if !env.IsNoSpace(err) {
			return n, err
		}
		if removed, _ := w.e.files.allowSpares(false); removed == 0 {
			return n, err
		}
	}
}

// preallocate allocates step bytes, or fewer if the disk is nearly full, but at least need. It returns the number of
// bytes. The last free bytes of a disk must be usable, because control records are written even then.
func preallocate(f env.File, off, need, step int64) (int64, error) {
	for {
		err := f.Preallocate(off, step)
		if !env.IsNoSpace(err) || step <= need {
			return step, err
		}
		step = max(step/2, need)
	}
}

// writeFrames encodes the frame headers, and appends the frames to the active file.
func (w *writer) writeFrames(items []item, plans []framePlan) error {
	need := len(plans) * (format.FrameHeaderLen + format.FrameAlign)
	if cap(w.headers) < need {
		w.headers = make([]byte, need+need/2)
	}
	w.vectors = w.vectors[:0]
	headers, pos, pad := w.headers[:0], w.pos, 0
	writeThrough := false
	synced := w.e.sync.syncedPosition()
	for i := range plans {
		p := &plans[i]
		h := &p.header
		w.sequence++
		h.At, h.Sequence, h.Synced = format.At(w.active.id, pos), w.sequence, synced
		from := len(headers)
		headers = headers[:from+pad+format.FrameHeaderLen]
		clear(headers[from : from+pad])
		raw := headers[from+pad:]
		h.Encode(raw)
		h.CRC = w.checksum(items, p, raw)
		binary.BigEndian.PutUint32(raw[format.CRCOffset:], h.CRC)
		w.vectors = append(w.vectors, headers[from:])
		for j := p.head; j != noItem; j = items[j].next {
			writeThrough = writeThrough || items[j].writeThrough || p.log == nil && !items[j].noSync
			if len(items[j].data) > 0 {
				w.vectors = append(w.vectors, items[j].data)
			}
		}
		end := pos + format.FrameHeaderLen + int64(h.Length)
		pad = int(format.AlignUp(end) - end)
		pos = end + int64(pad)
	}
	if pad > 0 {
		w.vectors = append(w.vectors, zeros[:pad])
	}
	n, err := w.writeVectors(pos, writeThrough)
	clear(w.vectors)
	w.e.counts.writes.Add(1)
	w.e.counts.writtenBytes.Add(n)
	if err != nil {
		w.sequence -= uint64(len(plans)) // none of the frames is valid
		return err
	}
	w.e.flow.AddUnsealed(pos - w.pos)
	w.sinceDiskCheck += pos - w.pos
	w.sinceSync += pos - w.pos
	w.io.observe(pos - w.pos)
	w.e.counts.written[causeWAL].Add(pos - w.pos)
	w.pos = pos
	w.io.inRing = w.active.direct != nil && !writeThrough
	w.e.sync.writtenEnd.Store(uint64(format.At(w.active.id, pos)))
	return nil
}

// writeVectors writes the frames up to end, and returns the number of bytes. With writeThrough it flushes the ring of a direct file, so
// that the frames survive kill -9.
func (w *writer) writeVectors(end int64, writeThrough bool) (int64, error) {
	direct := w.active.direct
	if direct == nil {
		if padding := w.active.paddingToBlock(end); padding > 0 && end/env.BlockSize > w.pos/env.BlockSize {
			w.vectors = append(w.vectors, zeros[:padding])
		}
		n, err := w.active.handle.WriteVAt(w.vectors, w.pos)
		return int64(n), err
	}
	err := direct.Append(w.vectors)
	if err == nil && writeThrough {
		err = direct.Flush()
	}
	w.e.sync.writeBackSoon()
	return end - w.pos, w.directError(err)
}

// zeros is the source of padding.
var zeros [env.BlockSize]byte

// checksum returns the frame's CRC. It covers only the first PrefixLen bytes of each batch, because the batch's own CRC
// covers the remainder.
func (w *writer) checksum(items []item, p *framePlan, raw []byte) uint32 {
	crc := format.FrameChecksum(w.active.salt, raw)
	for j := p.head; j != noItem; j = items[j].next {
		rest := items[j].data
		if p.header.Kind == format.FrameControl {
			crc = crc32.Update(crc, format.CRCTable, rest)
			continue
		}
		for len(rest) > 0 {
			b, tail, err := kafkaproto.NextBatch(rest)
			if err != nil {
				break // unreachable: Append has parsed the same bytes
			}
			crc = crc32.Update(crc, format.CRCTable, b[:kafkaproto.PrefixLen])
			rest = tail
		}
	}
	return crc
}

// publish applies written frames to their logs, which makes them readable. Then it calls the items' callbacks and the
// logs' listeners.
func (w *writer) publish(items []item, plans []framePlan) {
	e := w.e
	if w.publisher != nil {
		w.publisher.Publishing()
		w.publisher = nil
	}
	e.counts.frames.Add(int64(len(plans)))
	unsyncedBefore := w.unsynced
	w.deferred = 0
	for i := range plans {
		p := &plans[i]
		w.payloads = w.payloads[:0]
		for j := p.head; j != noItem; j = items[j].next {
			w.payloads = append(w.payloads, items[j].data)
			if p.log == nil && !items[j].noSync {
				w.wantSync = w.wantSync || e.flushPolicy() == FlushAlways
			}
		}
		if p.log != nil {
			w.publishData(p)
		} else if err := e.applyControls(&p.header, w.payloads, nil); err != nil {
			e.fail(err)
		}
	}
	// The position of this store matters in both directions:
	//
	//   - It must follow the calls of markDirty above. A sync reads publishedEnd and takes the list of dirty logs
	//     together. If the position were stored first, a sync could cover it without knowing the log, and the log's
	//     appends would stay unacknowledged until some later write caused another sync.
	//   - It must precede the callbacks below. A goroutine that they wake may wait for a sync up to publishedEnd, and
	//     relies on that position to include its own frame.
	e.sync.published(format.At(w.active.id, w.pos), w.unsynced-unsyncedBefore, w.deferred)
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
	e.flow.Written(released, w.unsynced-unsyncedBefore+w.deferred)
	clear(w.payloads)
	for i, f := range w.notify {
		f()
		w.notify[i] = nil
	}
	w.notify = w.notify[:0]
}

// publishData applies a data frame to its log, marks the log as dirty, and records which sync the log's flush policy
// requires.
func (w *writer) publishData(p *framePlan) {
	l := p.log
	l.mu.Lock()
	ringStart := nothingInRing
	if w.io.inRing {
		ringStart = min(l.inFile(), p.header.First) // the frame may begin below an empty log's start; see rewindEmpty
	}
	err := l.publish(&p.header, w.payloads)
	l.ringStart = ringStart
	policy, end, truncations := l.policy, l.written, l.truncations
	listener := l.listener
	interval := l.cfg.FlushInterval
	l.wakeDrained()
	l.mu.Unlock()
	if err != nil {
		w.e.fail(err)
		return
	}
	w.e.sync.markDirty(l, end, truncations)
	switch policy {
	case FlushAlways:
		if !p.awaited {
			w.wantSyncWithin(unawaitedFlush)
			break
		}
		w.wantSync = true
		w.unsynced += int64(p.header.Length)
	case FlushInterval:
		w.wantSyncWithin(interval)
	case flushDeferred:
		w.wantSyncWithin(deferredSyncDelay)
		w.deferred += int64(p.header.Length)
	}
	if policy != FlushAlways {
		w.otherPolicy = true
		// The frame was appended under FlushAlways and left in the ring. Only a sync advances its in-file position.
		w.wantSync = w.wantSync || w.io.inRing
	}
	if listener != nil && l.notifiedPlanID != w.planID {
		l.notifiedPlanID = w.planID
		w.notify = append(w.notify, listener)
	}
}

// unawaitedFlush is how long data with Append.Unawaited may stay unsynced under FlushAlways. Within that time, a client
// that continues immediately has sent its next request, which needs a sync anyway.
const unawaitedFlush = 2 * time.Millisecond

// wantSyncWithin makes afterGroup request a sync after d at the latest. Zero means the engine's flush interval.
func (w *writer) wantSyncWithin(d time.Duration) {
	if d <= 0 {
		d = w.e.flushInterval()
	}
	if w.syncWithin == 0 || d < w.syncWithin {
		w.syncWithin = d
	}
}

// publishControl marks a log that a control record has changed as dirty, and schedules the call of its listener.
func (w *writer) publishControl(l *Log) {
	l.mu.Lock()
	if !w.io.inRing {
		l.ringStart = nothingInRing // after a truncation, the pending sync no longer moves the log's positions
	}
	end, truncations, dead := l.written, l.truncations, l.dead
	w.wantSync = w.wantSync || l.policy.syncsControls()
	listener := l.listener
	l.mu.Unlock()
	if !dead {
		w.e.sync.markDirty(l, end, truncations)
	}
	if listener != nil {
		w.notify = append(w.notify, listener)
	}
}

// afterGroup requests the sync that the write group needs, and checks the free disk space after every diskCheckBytes.
func (w *writer) afterGroup() {
	if w.otherPolicy {
		w.io.avoidDirect("a topic has another flush policy")
	}
	w.otherPolicy = false
	switch {
	case w.wantSync:
		w.wantSync, w.sinceSync = false, 0
		w.e.sync.request(position(w.publishedEnd.Load()))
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
		// The file has a frame that is larger than FileBytes. Back-pressure (flow) may block all appends until the file
		// is sealed, so no later write could be relied on to rotate it.
		if err := w.rotate(format.EndFull); err != nil {
			w.e.reportRetriable("open the next file", err)
		}
	}
	if w.sinceDiskCheck >= w.e.disk.limit(diskCheckBytes) {
		w.sinceDiskCheck = 0
		w.e.disk.check()
	}
	w.plans, w.vectors, w.payloads, w.notify = resetSlice(w.plans), resetSlice(w.vectors), resetSlice(w.payloads), resetSlice(w.notify)
	if cap(w.headers) > maxRetainedItems*format.FrameHeaderLen {
		w.headers = nil
	}
}

// maxRetainedItems is the capacity of the largest slice that the writer keeps from one write group to the next. A burst
// needs larger ones, for example when 100,000 logs start a leader epoch.
const maxRetainedItems = 4096

// resetSlice empties a slice, and frees its memory if it is large.
func resetSlice[T any](s []T) []T {
	if cap(s) > maxRetainedItems {
		return nil
	}
	return s[:0]
}
