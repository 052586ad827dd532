package log

import (
	"sync"
	"sync/atomic"

	"github.com/streambus/streambus/internal/disk/diskspace"
	"github.com/streambus/streambus/kafkaproto"
)

// DiskState describes the file system of a data directory as of the last check.
type DiskState struct {
	Free, Total int64
	Reserve     int64 // 0: none
	Low         bool  // close to the reserve: reclamation is not throttled
	Full        bool  // below the reserve: producers are rejected
	Exhausted   bool  // writes to internal topics and transaction markers are rejected too
	Direct      bool  // the active WAL file is written with O_DIRECT
	RingBytes   int64 // memory that holds recent data of direct files
}

// floor returns the free space that a class must leave.
func (s DiskState) floor(class diskspace.Class) int64 {
	return diskspace.State{Total: s.Total, Reserve: s.Reserve}.Floor(class)
}

// diskMonitor applies the decisions of Options.Space to the engine, and caches them for the append path.
type diskMonitor struct {
	e                    *Engine
	free, total          atomic.Int64
	noInodes             atomic.Bool // they are why outOfSpace holds
	low, full, exhausted atomic.Bool
	headroom             atomic.Int64 // free space above the reserve
	allocated            atomic.Int64 // promised to sorted files that are being written
	throttle             spaceThrottle
	mu                   sync.Mutex // serializes check
}

// Disk returns the state of the directory's file system.
func (e *Engine) Disk() DiskState {
	d := &e.disk
	total := d.total.Load()
	return DiskState{
		Free: d.free.Load(), Total: total, Reserve: e.opts.Space.Reserve(uint64(total)),
		Low: d.low.Load(), Full: d.full.Load(), Exhausted: d.exhausted.Load(),
		Direct: e.write.io.direct.Load(), RingBytes: e.files.recent.ring.Bytes(),
	}
}

// fitFilesToReserve lowers the default file sizes to a quarter of the default reserve.
func (o *Options) fitFilesToReserve() {
	s, err := o.Space.Measure(o.Directory.Path())
	if err != nil || s.Reserve == 0 {
		return // diskMonitor.check reports the error
	}
	limit := DefaultReserve(uint64(s.Total)) / 4
	if o.FileBytes == DefaultFileBytes {
		o.FileBytes = min(o.FileBytes, limit)
	}
	if o.SortedFileBytes == DefaultSortedFile {
		o.SortedFileBytes = min(o.SortedFileBytes, limit)
	}
}

// check measures the free space and updates the state.
func (d *diskMonitor) check() {
	d.mu.Lock()
	defer d.mu.Unlock()
	e := d.e
	s, err := e.opts.Space.Measure(e.dir)
	if err != nil {
		e.reportRetriable("check free disk space", err)
		return
	}
	s.OutOfSpace = d.outOfSpace()
	d.noInodes.Store(e.opts.Space.LacksInodes())
	d.free.Store(s.Free)
	d.total.Store(s.Total)
	if _, err := e.files.allowSpares(s.Admits(diskspace.Spare, 0)); err != nil {
		e.reportRetriable("remove spare WAL files", err)
	}
	headroom := s.Free - s.Reserve
	d.headroom.Store(headroom)
	e.flow.LimitQueued(headroom)
	d.throttle.update(headroom, e.background.excessDead.Load() > 0 || e.background.blockedDead.Load() > 0)
	d.low.Store(s.Low())
	d.set(!s.Admits(diskspace.Producer, 0), !s.Admits(diskspace.Coordinator, 0), uint64(s.Free))
}

// outOfSpace reports that space or inodes have run out, whatever the free bytes. While it holds, no job may leave more files than it has found.
func (d *diskMonitor) outOfSpace() bool {
	o := &d.e.opts
	return o.Space.OutOfSpace() || o.OutOfSpace != nil && o.OutOfSpace()
}

func (d *diskMonitor) set(full, exhausted bool, free uint64) {
	wasExhausted := d.exhausted.Swap(exhausted)
	wasFull := d.full.Swap(full)
	if wasFull != full || wasExhausted != exhausted {
		d.e.flow.RejectWaiters() // appends that wait for a seal must fail now: there may be no seal while the disk is full
	}
	if report := d.e.opts.Events.Full; report != nil && wasFull != full {
		report(full, free)
	}
}

// limit caps the size of a preallocation, or of the writes between two checks, so that they use little of the reserve.
func (d *diskMonitor) limit(bytes int64) int64 {
	return min(bytes, max(d.headroom.Load()/2, minPreallocation))
}

// available returns how much a background job may write if it has to leave floor bytes free.
func (d *diskMonitor) available(floor int64) int64 {
	return d.free.Load() - d.allocated.Load() - floor
}

// allocate sets space aside for a sorted file, until release is called.
func (d *diskMonitor) allocate(bytes, floor int64) error {
	d.check()
	if d.free.Load()-d.allocated.Add(bytes) < floor {
		d.release(bytes)
		return asStorageError(ErrFull)
	}
	return nil
}

func (d *diskMonitor) release(bytes int64) { d.allocated.Add(-bytes) }

// admits returns the error that prevents an append, or nil. privileged is the result of usesReserve.
func (d *diskMonitor) admits(privileged bool) error {
	if (d.full.Load() || d.outOfSpace()) && (!privileged || d.exhausted.Load()) {
		return asStorageError(ErrFull)
	}
	return d.e.usable()
}

// usesReserve reports whether an append is accepted on a full disk: coordinator state and transaction markers, on leaders and on
// followers. Without them groups could neither join nor commit, and open transactions would block read_committed consumers.
func (a *Append) usesReserve(l *Log) bool {
	if a.Origin == OriginClient && !a.Follower {
		return false
	}
	for rest := a.Data; len(rest) > 0; {
		b, tail, err := kafkaproto.NextBatch(rest)
		if err != nil || !b.IsControl() {
			return l.isInternal()
		}
		rest = tail
	}
	return true
}

func (l *Log) isInternal() bool {
	l.mu.Lock()
	defer l.mu.Unlock()
	return l.cfg.Internal
}
