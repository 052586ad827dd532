package log

// How a recovery gives up blocks that the disk cannot read
//
// A read error normally fails the startup, because it may end. If the operator has accepted corruption, a block that fails repeatedly reads as
// garbage instead, so the rules for corrupt bytes apply to it (replay_corruption.go). There is one difference: an unreadable part of the WAL is
// never a torn tail, because it may hold the proof that it was durable.
//
// A repair from other replicas (Options.Refetch) is not the operator's decision, and gives up no block. Neither does an error that says
// nothing about the stored bytes, such as a missing permission.

import (
	"path/filepath"
	"sync"

	"github.com/streambus/streambus/internal/system/env"
	"github.com/streambus/streambus/log/internal/diskio"
	"github.com/streambus/streambus/log/internal/format"
)

// blockReadAttempts is how often the read of one block must fail before it is given up.
const blockReadAttempts = 3

// unreadableByte is not zero, because a frame that has only zeros in the block would pass for intact, and fail each later read.
const unreadableByte = 0xa5

type fileBlock struct {
	path string
	off  int64
}

// unreadableBlocks are the blocks that a recovery has given up. They are not read again, because each attempt may take seconds.
type unreadableBlocks struct {
	mu     sync.Mutex
	blocks map[fileBlock]bool
	walEnd position // of the last one in a WAL file
}

func (u *unreadableBlocks) has(b fileBlock) bool {
	u.mu.Lock()
	defer u.mu.Unlock()
	return u.blocks[b]
}

func (u *unreadableBlocks) overlaps(path string, off, end int64) bool {
	for off -= off % env.BlockSize; off < end; off += env.BlockSize {
		if u.has(fileBlock{path, off}) {
			return true
		}
	}
	return false
}

func (u *unreadableBlocks) add(b fileBlock) {
	u.mu.Lock()
	defer u.mu.Unlock()
	if u.blocks == nil {
		u.blocks = map[fileBlock]bool{}
	}
	u.blocks[b] = true
	id, kind, ok := format.ParseName(filepath.Base(b.path))
	if ok && kind == format.FileWAL {
		u.walEnd = max(u.walEnd, format.At(id, b.off+env.BlockSize))
	}
}

// countUnreadableAsDurable raises D above the blocks of the WAL that were given up so far.
func (r *replay) countUnreadableAsDurable() {
	r.durable = max(r.durable, r.e.unreadable.endInWAL())
}

// endInWAL returns the position after the last block of the WAL that was given up.
func (u *unreadableBlocks) endInWAL() position {
	u.mu.Lock()
	defer u.mu.Unlock()
	return u.walEnd
}

// openForRecovery opens a data file or an erasure list for reading. Any goroutine may call it.
func (e *Engine) openForRecovery(path string) (env.File, error) {
	h, err := e.fs.Open(path)
	if err != nil || !e.opts.AcceptCorruption || e.opts.Refetch {
		return h, err
	}
	return &salvagedFile{File: h, path: path, unreadable: &e.unreadable}, nil
}

// salvagedFile reads unreadable blocks as unreadableByte.
type salvagedFile struct {
	env.File
	path       string
	unreadable *unreadableBlocks
}

func (f *salvagedFile) ReadAt(p []byte, off int64) (int, error) {
	if !f.unreadable.overlaps(f.path, off, off+int64(len(p))) {
		n, err := f.File.ReadAt(p, off)
		if !diskio.IsDataLoss(err) {
			return n, err
		}
	}
	for done := 0; done < len(p); {
		at := off + int64(done)
		n, err := f.readInBlock(p[done:min(len(p), done+int(env.BlockSize-at%env.BlockSize))], at)
		done += n
		if err != nil {
			return done, err
		}
	}
	return len(p), nil
}

func (f *salvagedFile) readInBlock(p []byte, off int64) (int, error) {
	b := fileBlock{f.path, off - off%env.BlockSize}
	for attempt := 0; attempt < blockReadAttempts && !f.unreadable.has(b); attempt++ {
		n, err := f.File.ReadAt(p, off)
		if !diskio.IsDataLoss(err) {
			return n, err
		}
	}
	f.unreadable.add(b)
	for i := range p {
		p[i] = unreadableByte
	}
	return len(p), nil
}
