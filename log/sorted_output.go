package log

// How the bytes of a sorted file reach the disk. Each piece is written to the device at once. If pieces stayed in the page cache, the next
// sync would write many of them together, and the WAL's syncs would wait behind them.
//
// Unless the copy is going to be read soon (sorted_cache.go), the pieces bypass the page cache. Allocating its pages costs more CPU than
// all the rest of a step, and in a small container they would displace the step's own input. Invariants:
//
//   - The file is written from start to end, by one write at a time. A direct write covers whole blocks, and only buffered writes follow
//     a buffered one, so the two kinds are never in flight together.
//   - No write is in flight when the file is synced, closed or removed. The sync of the ordinary descriptor covers both kinds.
//   - A direct write that is refused or lacks space is repeated as a buffered one, whose file knows the job's share of the reserve.

import (
	"errors"
	"fmt"
	"path/filepath"
	"slices"
	"syscall"

	"github.com/streambus/streambus/internal/disk/diskspace"
	"github.com/streambus/streambus/internal/system/env"
	"github.com/streambus/streambus/log/internal/iosched"
)

// sortedSyncBytes is how much is written between two checks of the disk's free space. Buffered writes are synced as often, so that the last
// sync is short even where env.WriteOut does nothing.
const sortedSyncBytes = 16 << 20

// outputBuffers are aligned for direct writes. A job keeps them from one file to the next.
type outputBuffers struct {
	buf   []byte // the bytes that are not written yet
	other []byte // of the write in flight
}

// grow makes room for n more bytes in buf.
func (b *outputBuffers) grow(n int) {
	needed := len(b.buf) + n
	if needed > cap(b.buf) {
		b.buf = append(env.AlignedBuffer(needed + needed/4)[:0], b.buf...)
	}
}

// sortedOutput is a sorted file that is being written. The caller appends to buf after grow, and calls writePieces.
type sortedOutput struct {
	*outputBuffers
	e      *Engine
	worker *iosched.Worker
	writes *iosched.Writer
	cause  writeCause
	path   string
	handle env.File
	direct env.File // nil once writes are buffered; belongs to the write in flight, if there is one
	floor  int64    // free space that must be left

	pos       int64 // where buf belongs in the file
	piece     int   // size of the next write
	unchecked int64 // written since the last check of the free space
}

func createOutput(j *job, path string, class diskspace.Class, direct bool) (*sortedOutput, error) {
	e := j.e
	handle, err := e.opts.Space.FS(class).Create(path)
	if err != nil {
		return nil, err
	}
	o := &sortedOutput{
		outputBuffers: &j.output, e: e, worker: j.worker, writes: j.worker.NewWriter(), cause: jobCauses[j.kind],
		path: path, handle: handle, floor: e.Disk().floor(class),
	}
	o.buf = o.buf[:0]
	o.planPiece()
	if direct {
		h, err := e.fs.OpenDirect(path)
		if err == nil { // buffered writes are only slower
			o.direct = h
		}
	}
	return o, nil
}

// planPiece keeps both buffers together within half of the job's memory.
func (o *sortedOutput) planPiece() {
	limit := int(o.e.opts.CopyBufferBytes/4) &^ (iosched.MinPieceBytes - 1)
	o.piece = min(o.writes.PieceBytes(), max(limit, iosched.MinPieceBytes))
}

// size returns the length of the file including buf.
func (o *sortedOutput) size() int64 { return o.pos + int64(len(o.buf)) }

// writePieces writes as many whole pieces as buf holds. Its bytes must be final.
func (o *sortedOutput) writePieces() error {
	rest := o.buf
	if len(rest) < o.piece {
		return nil
	}
	for len(rest) >= o.piece {
		err := o.write(rest[:o.piece])
		if err != nil {
			return err
		}
		rest = rest[o.piece:]
		o.planPiece()
	}
	if o.writes.InFlight() {
		o.buf, o.other = o.other, o.buf
	}
	o.buf = o.buf[:0]
	o.grow(o.piece + sortedFrameBytes)
	o.buf = append(o.buf, rest...)
	return nil
}

// write starts the next write. The piece must not change until the following one has started.
func (o *sortedOutput) write(piece []byte) error {
	if len(piece) == 0 {
		return nil
	}
	if o.unchecked >= sortedSyncBytes {
		err := o.check()
		if err != nil {
			return err
		}
	}
	pos := o.pos
	err := o.writes.Write(len(piece), func() error { return o.writeAt(piece, pos) })
	if err != nil {
		return o.failure("write", err)
	}
	o.e.counts.written[o.cause].Add(int64(len(piece)))
	o.pos += int64(len(piece))
	o.unchecked += int64(len(piece))
	return nil
}

// check runs after each sortedSyncBytes.
func (o *sortedOutput) check() error {
	o.unchecked = 0
	err := o.wait()
	if err != nil {
		return err
	}
	o.e.disk.check()
	if o.e.disk.free.Load() < o.floor {
		return asStorageError(ErrFull)
	}
	if o.direct != nil {
		return nil
	}
	return o.sync()
}

// writeAt may run on another goroutine.
func (o *sortedOutput) writeAt(piece []byte, pos int64) error {
	if o.direct != nil && len(piece)%env.BlockSize == 0 {
		_, err := o.direct.WriteVAt([][]byte{piece}, pos)
		if !errors.Is(err, syscall.EINVAL) && !env.IsNoSpace(err) {
			return err
		}
	}
	o.closeDirect()
	_, err := o.handle.WriteVAt(slices.Collect(slices.Chunk(piece, iosched.MinPieceBytes)), pos) // large blocks of the page cache cost more
	if err != nil {
		return err
	}
	return env.WriteOut(o.handle)
}

func (o *sortedOutput) closeDirect() {
	if o.direct != nil {
		_ = o.direct.Close() // it has nothing to write
		o.direct = nil
	}
}

// wait waits for the write in flight.
func (o *sortedOutput) wait() error {
	err := o.writes.Wait()
	if err != nil {
		return o.failure("write", err)
	}
	return nil
}

func (o *sortedOutput) sync() error {
	err := o.wait()
	if err != nil {
		return err
	}
	o.worker.Do(func() { err = o.handle.SyncData() })
	if err != nil {
		return o.failure("sync", err)
	}
	return nil
}

// failure adds the file's name to an error. Any error except a full disk fails the engine, because other writes cannot be trusted either.
func (o *sortedOutput) failure(operation string, err error) error {
	err = fmt.Errorf("%s %s: %w", operation, o.path, err)
	if !env.IsNoSpace(err) {
		o.e.fail(err)
	}
	return err
}

// finish writes the remainder, makes the file and its directory entry durable, and closes it. After an error, the caller must call close.
func (o *sortedOutput) finish() error {
	blocks := 0
	if len(o.buf) >= iosched.MinPieceBytes {
		blocks = len(o.buf) &^ (env.BlockSize - 1)
	}
	err := o.write(o.buf[:blocks])
	if err == nil {
		err = o.write(o.buf[blocks:])
	}
	if err == nil {
		err = o.sync()
	}
	if err != nil {
		return err
	}
	err = o.e.fs.SyncDir(filepath.Dir(o.path))
	if err != nil {
		return o.failure("sync the directory of", err)
	}
	return o.close()
}

func (o *sortedOutput) close() error {
	err := o.wait()
	o.closeDirect()
	return errors.Join(err, o.handle.Close())
}
