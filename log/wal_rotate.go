package log

import (
	"encoding/binary"
	"errors"
	"hash/crc32"
	"math"
	"time"

	"github.com/streambus/streambus/internal/system/env"
	"github.com/streambus/streambus/log/internal/format"
)

var errFileNumbers = errors.New("no file numbers are left")

// rotate starts the next WAL file, and passes the previous one to the sealer. The new file's first frame records where
// the previous file ends. Recovery ignores everything after that position, such as intact frames from a write that
// failed on a full disk, so those bytes never need to be overwritten.
func (w *writer) rotate(reason format.EndReason) error {
	prev, sequence := format.At(0, 0), w.sequence
	if w.active != nil {
		if w.active.direct != nil { // after kill -9, missing frames in this file would invalidate the next
			if err := w.directError(w.active.direct.Flush()); err != nil {
				return err
			}
		}
		prev = format.At(w.active.id, w.pos)
		w.e.files.list(w.active.id, uint32(w.pos))
	}
	f, pos, err := w.create(&format.WALEnd{Prev: prev, Sequence: sequence, Reason: reason})
	if err != nil {
		return err
	}
	old, oldEnd := w.active, w.pos
	w.activate(f, pos)
	if old != nil {
		if old.direct != nil {
			old.direct.Finish()
		}
		old.end, old.sequence = oldEnd, sequence
		w.e.seal.add(old)
	}
	// The high watermarks are queued instead of written directly. A checkpoint of this write group may already be
	// built, and nothing may be applied to its log before it is written.
	w.e.pushHighWatermarks()
	return nil
}

// linkCheckInterval saves a busy writer a system call for each write. No check could exclude a link that is made just after it.
const linkCheckInterval = time.Millisecond

// activeIsHardLinked reports whether the active file must end because it has become part of a copy of the directory.
func (w *writer) activeIsHardLinked() bool {
	now := w.e.env.Clock.Now()
	if now.Sub(w.linksChecked).Abs() < linkCheckInterval {
		return false
	}
	if env.IsHardLinked(w.active.spans.File) {
		return true
	}
	w.linksChecked = now
	return false
}

// activate makes f the active file. Its first frame ends at pos.
func (w *writer) activate(f *file, pos int64) {
	w.active, w.pos, w.broken = f, pos, false
	w.preallocated = f.preallocated
	w.io.direct.Store(f.direct != nil)
	w.e.files.recent.newest.Store(f.id)
	w.e.flow.AddUnsealed(pos)
	w.e.counts.written[causeWAL].Add(pos)
	w.e.seal.noteOtherFrames(f.id, pos-format.FileHeaderLen, nil)
	w.e.sync.addFile(f)
	w.publishedEnd.Store(uint64(format.At(f.id, pos)))
}

// nextFileNumber allocates a file number. Numbers are never reused.
func (w *writer) nextFileNumber() (uint32, error) {
	id := w.lastFile.Add(1)
	if id > math.MaxUint32 {
		return 0, errFileNumbers
	}
	return uint32(id), nil
}

// create creates a WAL file with its header and its first frame, which lists all existing files and their ends. So
// recovery needs only the newest intact first frame, even if that of an older file is torn. After an error the file
// does not exist.
func (w *writer) create(end *format.WALEnd) (*file, int64, error) {
	var removed int
	w.first, removed = w.e.files.appendFirstFrame(w.first[:0], end)
	id, err := w.nextFileNumber()
	if err != nil {
		return nil, 0, err
	}
	f := w.e.files.add(id, format.FileWAL)
	h, err := w.e.files.create(f)
	if err != nil {
		return nil, 0, errors.Join(err, w.e.files.unlink(id))
	}
	pos, err := w.writeHeader(f, h, w.first)
	if err != nil {
		return nil, 0, errors.Join(err, h.Close(), w.e.files.unlink(id))
	}
	w.e.files.setCreated(f, h)
	if f.staleEnd > 0 {
		w.e.counts.recycled.Add(1)
	}
	w.spareBytes.Store(f.staleEnd)
	w.e.files.dropRemoved(removed)
	return f, pos, nil
}

// writeHeader writes the file's header and its first frame. It returns where that frame ends.
func (w *writer) writeHeader(f *file, h env.File, body []byte) (int64, error) {
	header := format.FileHeader{
		ID: f.id, Directory: w.e.opts.Directory.ID(), Created: w.e.env.Clock.Now().UnixMilli(),
	}
	f.salt = format.SaltOf(header.Directory, f.id)
	frame := format.FrameHeader{
		Kind: format.FrameControl, At: format.At(f.id, format.FileHeaderLen), Sequence: w.sequence + 1, Synced: w.e.sync.syncedPosition(),
		Epoch: -1, MaxTime: -1, Length: uint32(len(body)),
	}
	raw := make([]byte, format.FrameHeaderLen)
	frame.Encode(raw)
	binary.BigEndian.PutUint32(raw[format.CRCOffset:], crc32.Update(format.FrameChecksum(f.salt, raw), format.CRCTable, body))
	pos := format.FileHeaderLen + frame.Span()
	pad := pos - format.FileHeaderLen - format.FrameHeaderLen - int64(len(body))
	// A spare has its blocks, unless a copy has left holes. One call covers all, because each makes the next sync wait for the journal.
	preallocated, err := w.preallocate(h, 0, pos, max(pos, f.staleEnd, min(minPreallocation, w.e.opts.FileBytes)))
	if err != nil {
		return 0, err
	}
	f.preallocated = min(preallocated, f.staleEnd)
	if err := w.io.writeFirst(f, h, [][]byte{header.Encode(), raw, body, zeros[:pad]}, pos); err != nil {
		return 0, err
	}
	w.sequence++
	return pos, nil
}

// finish passes the active file to the sealer. It is called after the writer's goroutine has ended.
//
// It writes a final sync mark itself, because the closed queue would reject that of syncer.markSynced. Without the
// mark, an index rebuild would mistake corruption in the last records for a torn tail, and silently drop them.
func (w *writer) finish() {
	if w.active == nil || w.e.sync.wait(position(w.publishedEnd.Load())) != nil {
		return
	}
	w.writeGroup([]item{{noSync: true}})
	if w.e.Failed() != nil {
		return
	}
	w.active.end, w.active.sequence, w.active.last = w.pos, w.sequence, true
	w.e.seal.add(w.active)
	w.active = nil
}
