package iosched

import (
	"sync"
	"sync/atomic"
	"time"

	"github.com/streambus/streambus/internal/fifolock"
)

const (
	minReadPiece = 256 << 10
	maxReadPiece = 4 << 20
	// A piece may take twice as long as a small sync, or minPieceTime. Without appends it may take idlePieceTime.
	minPieceTime  = 2 * time.Millisecond
	idlePieceTime = 16 * time.Millisecond
	// maxSyncWait bounds the wait for a sync, which can take seconds if no producer waits for it.
	maxSyncWait = 10 * time.Millisecond
	// maxTurn is the time after which a piece no longer excludes others. It is probably stuck on a bad sector.
	maxTurn = time.Second
	// readsPerAppend is the lowest rate of reads, relative to that of appends. It lets a new replica catch up under any load.
	readsPerAppend = 1.25
)

// Reads queues the disk reads that a client waits for. Unlike a Task, it never leaves the disk idle. But it has one piece in flight,
// whatever the number of readers, and starts that after the running sync. So a sync waits for one piece at most.
type Reads struct {
	s     *Scheduler
	turn  fifolock.Mutex
	fast  atomic.Int64 // the size that the disk reads in the time of a piece
	floor atomic.Int64 // the size that keeps up with the appends
}

// PieceBytes returns the size of the next piece.
func (r *Reads) PieceBytes() int {
	return int(min(max(r.fast.Load(), r.floor.Load(), minReadPiece), maxReadPiece))
}

// Do calls piece when it is the caller's turn. A single small read goes at once, because it cannot delay a sync by much.
func (r *Reads) Do(bytes int, piece func()) {
	if bytes <= MinPieceBytes {
		piece()
		return
	}
	s := r.s
	r.turn.Lock()
	endTurn := sync.OnceFunc(r.turn.Unlock)
	defer endTurn()
	defer s.clock.AfterFunc(maxTurn, endTurn).Stop()
	appended := s.appended()
	s.WAL.awaitEnd(maxSyncWait)
	began := s.clock.Now()
	piece()
	r.adapt(int64(bytes), s.clock.Now().Sub(began))
	r.floor.Store((3*r.floor.Load() + int64(readsPerAppend*float64(s.appended()-appended))) / 4)
}

func (r *Reads) adapt(bytes int64, took time.Duration) {
	allowed := max(2*r.s.WAL.smallSyncTime(), minPieceTime)
	if r.s.isIdle() {
		allowed = max(allowed, idlePieceTime)
	}
	fast := r.fast.Load()
	switch {
	case took > allowed:
		r.fast.Store(fast / 2)
	case took <= allowed/2:
		r.fast.Store(max(fast, 2*bytes))
	}
}
