package log

// Each WAL file is written in one of two ways, with the same format.
//
// A buffered file is written to the page cache, and a sync writes the dirty pages. A direct file is written to an
// in-process buffer, the ring (package ring), and a sync writes that with O_DIRECT. This saves a system call per write
// group, and the allocation, tracking and write-back of pages.
//
// Direct files cost memory and have three drawbacks, so WALAuto uses them only where they pay off:
//
//   - Published data does not survive kill -9 by itself (positions.go). FlushAlways waits for the sync anyway. For
//     other policies the writer flushes the ring before it publishes, which is slow.
//   - The data bypasses the page cache, so readers that lag behind the ring read from the disk.
//   - Data is copied from the ring to sockets. For large spans that costs more than sendfile from the page cache.
//
// A file never changes its mode, because direct and buffered writes must not overlap. To switch, the writer rotates to
// a new file.

import (
	"errors"
	"fmt"
	"sync/atomic"
	"syscall"
	"time"

	"github.com/streambus/streambus/internal/system/env"
)

// WALIO selects how WAL files are written.
type WALIO int8

const (
	// WALBuffered writes through the page cache.
	WALBuffered WALIO = iota
	// WALDirect writes with O_DIRECT. Open fails if the file system cannot do that.
	WALDirect
	// WALAuto writes directly under load, if the file system, the flush policy, the memory and the readers suit that.
	WALAuto
)

// String returns the value of log.wal.io.
func (m WALIO) String() string { return [...]string{"buffered", "direct", "auto"}[m] }

const (
	// The WAL is under load if it gets loadBytes within loadTime. That state lasts for loadHold.
	loadBytes = 8 << 20
	loadTime  = 4 * time.Second
	loadHold  = time.Minute
	// bufferedHold is how long files stay buffered after avoidDirect. It limits the number of short files that
	// switching leaves.
	bufferedHold = 10 * time.Minute
	// Copying spans of largeSpanBytes to maxFanOut readers costs about as much CPU as writing them directly saves.
	largeSpanBytes = 32 << 10
	maxFanOut      = 5
)

// MinAutoRecentBytes is the Options.RecentBytes from which WALAuto writes directly. It must also hold two WAL files, so that a full one
// is still in memory when it is sorted.
const MinAutoRecentBytes = 2 * DefaultFileBytes

// ioSelector decides whether the next WAL file is direct. It belongs to the writer.
type ioSelector struct {
	e            *Engine
	mode         WALIO
	direct       atomic.Bool // the active file is direct
	ringTooSmall atomic.Bool // for a step of sorting
	inRing       bool        // the last write is only in the ring; if false, all writes are in the file

	windowStart   time.Time
	windowBytes   int64
	excessReads   int64 // bytes of large spans beyond maxFanOut, as a leaky bucket
	loadedUntil   time.Time
	bufferedUntil time.Time
}

// init replaces WALAuto by WALBuffered where direct files can never pay off, and reports the result.
func (s *ioSelector) init(e *Engine) {
	o := &e.opts
	s.e, s.mode, s.windowStart = e, o.WALIO, o.Env.Clock.Now()
	reason := "as configured"
	if s.mode == WALAuto {
		s.mode = WALBuffered
		switch {
		case o.FlushPolicy != FlushAlways:
			reason = "the flush policy is not always"
		case o.RecentBytes < max(MinAutoRecentBytes, 2*o.FileBytes):
			reason = "the memory budget is too small for direct writes"
		case !env.SuitsDirectWrites(o.Env.FS, e.dir):
			reason = "the file system is not ext4 or XFS"
		default:
			s.mode, reason = WALAuto, "direct under load, otherwise buffered"
		}
	}
	s.report(s.mode, reason)
}

func (s *ioSelector) report(mode WALIO, reason string) {
	if event := s.e.opts.Events.WALIO; event != nil {
		event(mode, reason)
	}
}

func (s *ioSelector) wantsDirect() bool {
	if s.mode != WALAuto {
		return s.mode == WALDirect
	}
	now := s.e.env.Clock.Now()
	return now.Before(s.loadedUntil) && !now.Before(s.bufferedUntil)
}

// wantsSwitch reports whether the active file should end early. Near a full disk the next file might not fit.
func (s *ioSelector) wantsSwitch() bool {
	return s.wantsDirect() != s.direct.Load() && !s.e.disk.low.Load()
}

// observe counts a write.
func (s *ioSelector) observe(bytes int64) {
	if s.windowBytes += bytes; s.mode != WALAuto || s.windowBytes < loadBytes {
		return
	}
	now := s.e.env.Clock.Now()
	diskReads := s.e.files.recent.diskReads.Swap(0)
	s.excessReads = max(s.excessReads+s.e.files.recent.largeReads.Swap(0)-maxFanOut*s.windowBytes, 0)
	if s.excessReads > s.e.opts.RecentBytes { // more than a single consumer that catches up would cause
		s.excessReads = 0
		s.avoidDirect("many readers fetch large batches")
	}
	tooSmall := s.ringTooSmall.Swap(false)
	if tooSmall {
		s.avoidDirect("sorting this many partitions needs more memory than the ring has")
	}
	if now.Sub(s.windowStart) <= loadTime {
		s.loadedUntil = now.Add(loadHold)
		if diskReads > s.windowBytes/2 {
			s.avoidDirect("readers lag behind the data in memory")
		}
	}
	s.windowStart, s.windowBytes = now, 0
}

// avoidDirect keeps files buffered for a while. It returns false unless the mode is WALAuto.
func (s *ioSelector) avoidDirect(reason string) bool {
	if s.mode != WALAuto {
		return false
	}
	if s.wantsDirect() {
		s.report(WALBuffered, fmt.Sprintf("for at least %v: %s", bufferedHold, reason))
	}
	s.bufferedUntil = s.e.env.Clock.Now().Add(bufferedHold)
	return true
}

// writeFirst writes the start of a new file, and thereby decides whether it is direct. For a direct file this also
// probes whether the file system supports O_DIRECT.
func (s *ioSelector) writeFirst(f *file, h env.File, bufs [][]byte, end int64) error {
	if s.wantsDirect() {
		err := s.writeFirstDirect(f, h, bufs)
		switch {
		case err == nil:
			return nil
		case s.avoidDirect(err.Error()):
		case errors.Is(err, errors.ErrUnsupported) || errors.Is(err, syscall.EINVAL):
			return fmt.Errorf("%w; remove log.wal.io=direct", err)
		default:
			return err
		}
	}
	_, err := h.WriteVAt(append(bufs, zeros[:f.paddingToBlock(end)]), 0)
	return err
}

func (s *ioSelector) writeFirstDirect(f *file, h env.File, bufs [][]byte) error {
	out, err := s.e.fs.OpenDirect(f.path)
	if err != nil {
		return fmt.Errorf("open for direct writes: %w", err)
	}
	direct, err := s.e.files.recent.ring.Create(out)
	if err != nil {
		return errors.Join(err, out.Close())
	}
	if f.staleEnd > 0 {
		_ = h.DropCache() // or each write would have to invalidate pages
	}
	if err = direct.Append(bufs); err == nil {
		err = direct.Flush()
	}
	if err != nil {
		direct.Release()
		return fmt.Errorf("direct write: %w", err)
	}
	f.direct = direct
	return nil
}

// directError fails the engine if err, from the ring, is set. Even ENOSPC cannot be undone: the lost frames were published.
func (w *writer) directError(err error) error {
	if err == nil {
		return nil
	}
	w.e.fail(fmt.Errorf("write the WAL: %w", err))
	return w.e.Failed()
}
