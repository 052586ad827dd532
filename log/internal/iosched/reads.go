package iosched

import (
	"sync"
	"sync/atomic"
	"time"

	"github.com/streambus/streambus/internal/concurrency/fifolock"
)

const (
	smallReadBytes = 32 << 10
	minReadPiece   = 256 << 10
	readGrowth     = 1 << 10
	maxReadPiece   = 4 << 20
	// A piece may take twice as long as a small sync, a quarter longer than the smallest piece, or minPieceTime. Without appends it may take idlePieceTime.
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
	s        *Scheduler
	turn     fifolock.Mutex
	fast     atomic.Int64 // the size that the disk reads in the time of a piece
	smallest atomic.Int64 // the shortest time of a piece of up to minReadPiece
	floor    atomic.Int64 // the size that keeps up with the appends
}

// PieceBytes returns the size of the next piece.
func (r *Reads) PieceBytes() int {
	return int(min(max(r.fast.Load(), r.floor.Load(), minReadPiece), maxReadPiece))
}

// Do calls piece when it is the caller's turn. cost is what its bytes count for in PieceBytes. A small response does not wait, because it
// cannot delay a sync by much.
func (r *Reads) Do(bytes, cost int, piece func()) {
	if bytes <= smallReadBytes && cost < minReadPiece {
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
	r.adapt(int64(cost), max(s.clock.Now().Sub(began), time.Microsecond))
	needed := readsPerAppend * float64(s.appended()-appended) * float64(cost) / float64(bytes)
	r.floor.Store((3*r.floor.Load() + int64(min(needed, maxReadPiece))) / 4)
}

func (r *Reads) adapt(cost int64, took time.Duration) {
	smallest := time.Duration(r.smallest.Load())
	if cost <= minReadPiece {
		smallest = shortest(smallest, took)
		r.smallest.Store(int64(smallest))
	}
	allowed := max(2*r.s.WAL.smallSyncTime(), smallest+smallest/4, minPieceTime)
	if r.s.isIdle() {
		allowed = max(allowed, idlePieceTime)
	}
	// Pieces consist of whole blocks, so only a trial shows whether another block fits. Slow growth makes those trials rare.
	fast := max(r.fast.Load(), minReadPiece)
	switch {
	case took > allowed:
		fast -= fast / 4
	case took > allowed/2:
		fast = min(fast+readGrowth, max(fast, 2*cost))
	default:
		fast = max(fast, 2*cost)
	}
	r.fast.Store(fast)
}
