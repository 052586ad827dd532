// Package pebbledb opens the Pebble instances of a node: the index of each log directory, and the Raft store.
// A fatal error fails the instance, without blocking a caller or ending the process: see failure.go.
//
// pebble.Open may start a compaction before its last file operations. If one of those fails, Open frees the caches that the compaction
// uses, and the compaction's panic ends the process. Open in this package therefore allows no compaction until it has succeeded.
package pebbledb

import (
	"cmp"
	"fmt"
	"log/slog"
	"math"
	"sync"
	"sync/atomic"
	"time"

	"github.com/cockroachdb/pebble/v2"
)

// maxManifestBytes is the size at which a MANIFEST is replaced by a summary; Pebble's default is 128 MiB. A large database is not summarized
// too often, because Pebble also waits until the edits name as many tables as the summary. It keeps one earlier MANIFEST.
const maxManifestBytes = 64 << 10

// Owner adapts a database to the component that uses it. All fields are optional.
type Owner struct {
	Logger *slog.Logger
	// ErrClosed is the error of calls after Close. The default is pebble.ErrClosed.
	ErrClosed error
	// OnFailure is called once if the database fails after Open, and returns the error for its callers. It may run with Pebble's locks
	// held, so it must not use the database.
	OnFailure func(cause error) error
	// OnCorruption is called whenever a call or a compaction finds corruption, under the same conditions, and also during Open. The intact
	// parts stay usable. If it is nil, corruption fails the database.
	OnCorruption func(err error)
	// Repair is called with the path of a corrupt table before OnCorruption, under the same conditions. It returns true if it has restored
	// the table, or if a later attempt may. The call then fails with ErrRetry, and OnCorruption is not called.
	// Repair is also called for a table with a bad sector. If it returns false then, the call fails with the error of the read.
	Repair func(path string, cause error) bool
	// OnTablesChanged is called after an ingestion or a compaction, under the same conditions.
	OnTablesChanged func()
}

// Open opens a database on opts.FS. The database runs one compaction at a time, and keeps its MANIFEST small.
func Open(dir string, opts *pebble.Options, owner Owner) (_ *Handle, err error) {
	if err := checkLogFiles(opts.FS, dir); err != nil {
		return nil, err
	}
	f := newFailure()
	c := newCorruption(f, owner)
	s := &scheduler{failure: f, busy: true}
	o := opts.Clone()
	o.FS = &failStopFS{versionCheckFS{o.FS, o.FormatMajorVersion}, f}
	o.Logger = logger{cmp.Or(owner.Logger, slog.New(slog.DiscardHandler)), f}
	o.Experimental.CompactionScheduler = s
	o.MaxManifestFileSize = maxManifestBytes
	o.L0StopWritesThreshold = math.MaxInt32 // a write must not wait for compactions, which end with a failure
	c.listen(o, s)
	if changed := owner.OnTablesChanged; changed != nil {
		o.EventListener.TableIngested = func(pebble.TableIngestInfo) { changed() }
		o.EventListener.CompactionEnd = func(pebble.CompactionInfo) { changed() }
	}
	defer func() {
		// Some parts of Pebble's files have no checksum, so corruption there can cause a panic.
		if r := recover(); r != nil {
			f.set(fmt.Errorf("%w: %v", ErrCorrupt, r))
			err = f.err()
		}
	}()
	db, err := pebble.Open(dir, o)
	if err != nil {
		return nil, f.or(markCorruption(err))
	}
	h := &Handle{db: db, options: opts, failure: f, corruption: c, errClosed: cmp.Or(owner.ErrClosed, pebble.ErrClosed)}
	if err := f.finishOpen(owner.OnFailure); err != nil {
		return nil, h.Close()
	}
	s.Done()
	return h, nil
}

// scheduler is a pebble.CompactionScheduler with one slot, which Open holds at first. It is also the handle of the running compaction.
type scheduler struct {
	db      pebble.DBForCompaction
	failure *failure
	offers  sync.WaitGroup // calls to db that Unregister waits for
	backOff atomic.Bool    // the running compaction has found corruption or a bad sector
	started func()

	mu      sync.Mutex
	busy    bool // the slot is taken
	waiting bool // the database may have a compaction to run
	closed  bool
}

func (s *scheduler) Register(_ int, db pebble.DBForCompaction) { s.db = db }

func (s *scheduler) Unregister() {
	s.mu.Lock()
	s.closed = true
	s.mu.Unlock()
	s.offers.Wait()
}

// TrySchedule takes the slot if it is free. After a rejection, Pebble does not ask again until Done has offered it the slot.
func (s *scheduler) TrySchedule() (bool, pebble.CompactionGrantHandle) {
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.busy || s.closed || s.failure.err() != nil {
		s.waiting = true
		return false, nil
	}
	s.busy = true
	return true, s
}

// corruptionBackoff delays the next compaction after one has found corruption. Pebble would repeat one of L0 at once, forever.
const corruptionBackoff = 10 * time.Second

// Done passes the slot to the next compaction, or frees it.
func (s *scheduler) Done() {
	backOff := s.backOff.Swap(false)
	if backOff {
		time.AfterFunc(corruptionBackoff, s.Done) // does nothing after Unregister
		return
	}
	for first := true; s.beginOffer(first); first = false {
		waiting, _ := s.db.GetWaitingCompaction()
		accepted := waiting && s.db.Schedule(s)
		s.offers.Done()
		if accepted {
			return
		}
	}
}

// beginOffer reports whether to offer the slot to the database, and otherwise frees it. An offer is repeated if TrySchedule rejected a
// compaction during the previous one.
func (s *scheduler) beginOffer(first bool) bool {
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.closed || s.failure.err() != nil || !first && !s.waiting {
		s.busy = false
		return false
	}
	s.waiting = false
	s.offers.Add(1)
	return true
}

func (s *scheduler) Started() { s.started() }

func (*scheduler) UpdateGetAllowedWithoutPermission()                {}
func (*scheduler) MeasureCPU(pebble.CompactionGoroutineKind)         {}
func (*scheduler) CumulativeStats(pebble.CompactionGrantHandleStats) {}
