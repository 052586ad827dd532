package log

// Zeroed spares
//
// A sync that covers new blocks also waits for the file system's journal: on ext4, three writes in a row instead of one. A recycled file
// avoids that, but a new directory has none, nor does a growing one whose runs are long. So while producers spend their time in small, slow
// syncs, a background task fills a spare with zeros for the next WAL file. It is a spare like any other (recycle.go), also if a crash leaves
// it incomplete.

import (
	"cmp"
	"errors"
	"fmt"
	"path/filepath"
	"sync/atomic"
	"time"

	"github.com/streambus/streambus/internal/disk/diskspace"
	"github.com/streambus/streambus/internal/system/env"
	"github.com/streambus/streambus/internal/system/monotime"
)

const (
	// Zeros pay for syncs that take at least minZeroedSyncTime, and whose data would take less time than the journal.
	minZeroedSyncTime  = 250 * time.Microsecond
	maxZeroedSyncBytes = 128 << 10
	// A spare is zeroed when zeroerWindow such syncs have taken an eighth of the time.
	zeroerWindow = 64
	// minZeroPiece occupies a cloud volume about as long as the smallest operation does.
	minZeroPiece = 32 << 10
	// zerosPerByte bounds the waste if files end early.
	zerosPerByte = 2
)

type zeroer struct {
	e      *Engine
	wanted chan struct{}
	credit atomic.Int64 // bytes of zeros that may be written

	// Used by the goroutine that syncs.
	appended    int64 // counters.appendedBytes at the previous sync
	windowStart time.Time
	syncs       int
	syncing     time.Duration
}

func (z *zeroer) init(e *Engine) {
	z.e = e
	z.wanted = make(chan struct{}, 1)
	z.credit.Store(z.maxCredit())
}

// maxCredit is enough to replace the active file, for the next one, and for two that end early.
func (z *zeroer) maxCredit() int64 { return 4 * z.e.opts.FileBytes }

// observe records a sync. bytes is the size of the appends that have waited for it.
func (z *zeroer) observe(bytes int64, took time.Duration) {
	if z.credit.Load() < z.maxCredit() {
		z.credit.Add(zerosPerByte * bytes)
	}
	before := z.appended
	z.appended = z.e.counts.appendedBytes.Load() // under all flush policies
	if bytes == 0 || max(bytes, z.appended-before) > maxZeroedSyncBytes || took < minZeroedSyncTime {
		return
	}
	now := z.e.env.Clock.Now()
	if z.syncs == 0 {
		z.windowStart, z.syncing = now.Add(-took), 0
	}
	z.syncing += took
	z.syncs = (z.syncs + 1) % zeroerWindow
	if z.syncs == 0 && z.syncing >= now.Sub(z.windowStart)/8 {
		select {
		case z.wanted <- struct{}{}:
		default:
		}
	}
}

func (z *zeroer) run() {
	e := z.e
	if e.opts.WALIO != WALDirect && !env.SuitsDirectWrites(e.fs, e.dir) {
		return // the file system may not overwrite in place
	}
	for {
		select {
		case <-e.maintenance.stop:
			return
		case <-z.wanted:
		}
		if e.files.spares.purged.Swap(false) { // quiet producers would take minutes to earn new ones
			z.credit.Store(z.maxCredit())
		}
		ready := e.files.hasFullSpare()
		if ready || (z.affordable() && z.allowed()) {
			e.files.spares.neededAt.Store(monotime.Of(e.env.Clock.Now()))
			ready = ready || z.addSpare()
		}
		if ready && z.writerAllocates() {
			e.write.rotateNow.Store(true)
		}
	}
}

func (z *zeroer) writerPos() int64 { return position(z.e.write.publishedEnd.Load()).Offset() }

// writerAllocates reports whether the active file gets new blocks, and will for much longer.
func (z *zeroer) writerAllocates() bool {
	spareBytes := z.e.write.spareBytes.Load()
	return z.e.files.spares.isShort(spareBytes) && z.writerPos() >= spareBytes
}

// affordable reports whether there is credit for a spare, and so much free space that diskMonitor.check would keep it.
func (z *zeroer) affordable() bool {
	disk, size := z.e.Disk(), z.e.opts.FileBytes
	return z.credit.Load() >= size && disk.Free-2*size >= disk.floor(diskspace.Spare)
}

func (z *zeroer) allowed() bool {
	return z.e.files.mayAddSpare() && z.e.usable() == nil && !z.e.disk.low.Load()
}

func (z *zeroer) addSpare() (added bool) {
	e := z.e
	z.credit.Add(-e.opts.FileBytes)
	path := filepath.Join(e.files.dir, fmt.Sprintf("zeros-%d-%d%s", e.write.lastFile.Load(), e.env.Clock.Now().UnixNano(), spareSuffix))
	complete, err := z.write(path)
	added = err == nil && complete && e.files.addSpare(spare{path, e.env.Clock.Now()})
	if !added {
		err = errors.Join(err, e.files.removeGradually(path))
	}
	if err != nil && !errors.Is(err, errors.ErrUnsupported) && e.usable() == nil { // spares only save time
		e.reportRetriable("zero a spare WAL file", err)
	}
	return added
}

// write bypasses the page cache. Its pieces grow with the syncs, so that it keeps up with the WAL but delays no sync by much.
func (z *zeroer) write(path string) (complete bool, err error) {
	e := z.e
	size := e.opts.FileBytes &^ (env.BlockSize - 1)
	created, err := e.opts.Space.FS(diskspace.Spare).Create(path)
	if err != nil {
		return false, err
	}
	if err := cmp.Or(created.Preallocate(0, size), created.Close()); err != nil {
		return false, err
	}
	f, err := e.fs.OpenDirect(path)
	if err != nil {
		return false, err
	}
	defer func() { err = errors.Join(err, f.Close()) }()
	var pos int64
	task := e.background.scheduler.NewTask(func() float64 {
		if z.writerAllocates() || z.writerPos() > pos {
			return 1
		}
		return 0
	})
	zeros := env.AlignedBuffer(2 * maxZeroedSyncBytes)
	for pos < size {
		if !z.allowed() {
			return false, nil
		}
		piece := min(max(2*e.sync.meanBytes.Load()&^(env.BlockSize-1), minZeroPiece), int64(len(zeros)), size-pos)
		task.Do(func() { _, err = f.WriteVAt([][]byte{zeros[:piece]}, pos) })
		if err != nil {
			return false, err
		}
		e.counts.written[causeZeros].Add(piece)
		pos += piece
	}
	return true, f.SyncData()
}
