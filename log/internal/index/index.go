package index

import (
	"cmp"
	"errors"
	"fmt"
	"path/filepath"
	"sync/atomic"

	"github.com/cockroachdb/pebble/v2"
	"github.com/cockroachdb/pebble/v2/vfs"

	"github.com/streambus/streambus/internal/disk/pebbledb"
	"github.com/streambus/streambus/internal/system/env"
	"github.com/streambus/streambus/log/internal/diskio"
	"github.com/streambus/streambus/log/internal/indexkey"
	"github.com/streambus/streambus/log/internal/iosched"
	"github.com/streambus/streambus/log/internal/stored"
)

// Index is the Pebble instance of a directory.
//
// It changes only by ingesting sstables: one atomic change for each sealed WAL file, with all its new keys and
// deletions, and one for each installed sorted file. Pebble's own WAL is disabled. So the index holds nothing that
// cannot be derived from the files, and recovery can rebuild it from them. Any other write to Pebble would break that.
type Index struct {
	db    *pebbledb.Handle
	fs    vfs.FS
	dir   string
	table string // path of the first sstable that is ingested next
	// changes is incremented before and after each change, so it is odd during one, like a seqlock.
	changes   atomic.Uint32
	summaries summaries
	removals  pendingRemovals
	runsRead  atomic.Int64 // by all scans, for the full-size test
	garbage   garbage
	hasDeltas atomic.Bool // see stored.EngineState
}

// DirName is the subdirectory of a data directory that holds the index.
const DirName = "index"

const (
	indexCache    = 4 << 20
	indexMemTable = 64 << 10
	indexFiles    = 48
	// indexBaseLevel is the target size of the first level below L0. Every ingested table has keys from the whole key range, so every
	// compaction of L0 rewrites that level. With Pebble's 64 MiB, a few small seals would rewrite the whole index of most directories.
	indexBaseLevel = 64 << 10
	// indexFormat is the format version in which Pebble writes the index. Don't use FormatNewest: Pebble can't go back to an older
	// format, so after an update of Pebble the previous release could not open the directory.
	indexFormat = pebble.FormatValueSeparation
)

func pebbleOptions(f env.FS, readOnly bool) *pebble.Options {
	o := &pebble.Options{
		FS: f.VFS(), ReadOnly: readOnly,
		DisableWAL: true, CacheSize: indexCache, MemTableSize: indexMemTable, MaxOpenFiles: indexFiles,
		FormatMajorVersion:         indexFormat,
		LBaseMaxBytes:              indexBaseLevel,
		CompactionConcurrencyRange: func() (int, int) { return 1, 1 },
	}
	o.Levels[0].BlockSize = 8 << 10
	// With statistics, Pebble counts each range deletion as at least a block of the level below, and hurries to compact it. Every new log
	// start offset would then rewrite the tables of unrelated logs. Without them, only the bytes that were ingested cause compactions,
	// and garbage.go frees what was deleted.
	o.DisableTableStats = true
	// By level, from the base level on. The upper levels consist largely of range deletions: see maxTableDeletions.
	o.TargetFileSizes = [...]int64{512 << 10, 512 << 10, 512 << 10, 512 << 10, 2 << 20, 8 << 20, 32 << 20}
	o.EnsureDefaults()
	return o
}

// Config has the parameters of an index that is opened for writing.
type Config struct {
	FS          env.FS
	Dir         string // the data directory
	CacheBytes  int64  // 0: the default
	OpenFiles   int    // 0: the default
	Compactions int    // the maximum at a time; more than one run only if they fall behind
	Limits      Limits
	Task        *iosched.Task // schedules the compactions; nil: they run at full speed
	Written     *atomic.Int64 // counts their bytes
	Tables      *Tables       // repairs corrupt tables

	// The callbacks may run with Pebble's locks held, so they must not use the index.
	ErrClosed    error                   // the error of calls after close
	OnCorruption func(error)             // a read or a compaction has met corruption that cannot be repaired
	OnFailure    func(cause error) error // Pebble has failed; the result is the error of all later calls
}

// Open opens or creates the index. Errors other than those of the file system wrap ErrLost.
func Open(c Config) (*Index, error) {
	o := pebbleOptions(c.FS, false)
	if c.Task != nil {
		o.FS = scheduledFS{o.FS, c.Task, c.Written}
	}
	o.CacheSize = cmp.Or(c.CacheBytes, o.CacheSize)
	o.CompactionConcurrencyRange = func() (int, int) { return 1, c.Compactions }
	o.MaxOpenFiles = cmp.Or(c.OpenFiles, o.MaxOpenFiles)
	x, err := openPebble(c.Dir, o, pebbledb.Owner{
		ErrClosed: c.ErrClosed, Repair: c.Tables.repair, OnTablesChanged: c.Tables.signal, OnCorruption: c.OnCorruption, OnFailure: c.OnFailure,
	})
	if err != nil {
		return nil, err
	}
	x.summaries.limits = c.Limits
	c.Tables.db = x.db
	return x, nil
}

func openPebble(dir string, o *pebble.Options, owner pebbledb.Owner) (*Index, error) {
	db, err := pebbledb.Open(filepath.Join(dir, DirName), o, owner)
	if diskio.IsDisk(err) {
		return nil, fmt.Errorf("open the index: %w", err)
	}
	if err != nil {
		return nil, fmt.Errorf("%w: %w", ErrLost, err)
	}
	return &Index{db: db, fs: o.FS, dir: dir, table: filepath.Join(dir, "index.seal"), summaries: newSummaries(), removals: pendingRemovals{logs: map[tp]Removal{}}}, nil
}

// Inspect opens the index read-only. Corruption fails only the reads that meet it.
func Inspect(f env.FS, dir string) (*Index, error) {
	return openPebble(dir, pebbleOptions(f, true), pebbledb.Owner{OnCorruption: func(error) {}})
}

// ChangeCount is incremented before and after each change, so it is odd during one.
func (x *Index) ChangeCount() uint32 { return x.changes.Load() }

// Close waits for the calls in progress, and fails later ones.
func (x *Index) Close() error { return x.db.Close() }

// Sublevels returns the number of overlapping tables in L0, which grows if Pebble's compactions fall behind. It is 0 after a failure.
func (x *Index) Sublevels() (n int32) {
	_ = pebbledb.Use(x.db, func(db *pebble.DB) error {
		n = db.Metrics().Levels[0].Sublevels
		return nil
	})
	return n
}

// get returns a copy of the value, nil if there is none.
func (x *Index) get(key []byte) (v []byte, err error) {
	err = RetryRepaired(func() (err error) {
		v, err = x.db.Get(key)
		return err
	})
	return v, readError(err)
}

// EngineState returns the zero value for an empty index.
func (x *Index) EngineState() (state stored.EngineState, err error) {
	v, err := x.get([]byte{indexkey.Engine})
	if err == nil && v != nil {
		err = state.Decode(v)
	}
	return state, err
}

// scan calls fn with keys and values from lower up to but not including upper, until it returns false.
func (x *Index) scan(lower, upper []byte, fn func(k, v []byte) (bool, error)) error {
	var fnErr error
	err := pebbledb.Iterate(x.db, &pebble.IterOptions{LowerBound: lower, UpperBound: upper}, func(it *pebble.Iterator) error {
		for more := it.First(); more; more = more && fnErr == nil && it.Next() {
			v, err := it.ValueAndErr()
			if err != nil {
				return err
			}
			more, fnErr = fn(it.Key(), v)
		}
		return it.Error()
	})
	return errors.Join(fnErr, readError(err))
}

// Entries calls fn with the entries of a log that overlap [from, upTo), until fn returns false. Each entry is valid
// only during the call.
func (x *Index) Entries(id tp, from, upTo offset, fn func(e *stored.Entry) (bool, error)) error {
	if from >= upTo {
		return nil
	}
	var e stored.Entry
	return x.scan(indexkey.OfOffset(nil, indexkey.Entry, id, from), indexkey.AfterLog(nil, indexkey.Entry, id), func(k, v []byte) (bool, error) {
		_, last, err := indexkey.DecodeOffset(k)
		if err != nil {
			return false, err
		}
		e = stored.Entry{}
		if err := e.Decode(last, v); err != nil {
			return false, err
		}
		if e.Base >= upTo {
			return false, nil
		}
		return fn(&e)
	})
}

// Before returns the last entry of a log that starts below o.
//
// It uses a single iterator, which sees a snapshot of the index. With two lookups, one for the entry at o and one for
// the entry before it, a rewrite could replace the entries in between, and both would find nothing. Truncate would
// then remove the whole log.
func (x *Index) Before(id tp, o offset) (e stored.Entry, ok bool, err error) {
	bounds := &pebble.IterOptions{LowerBound: indexkey.OfLog(nil, indexkey.Entry, id), UpperBound: indexkey.AfterLog(nil, indexkey.Entry, id)}
	err = pebbledb.Iterate(x.db, bounds, func(it *pebble.Iterator) (err error) {
		read := func() error {
			v, err := it.ValueAndErr()
			if err != nil {
				return err
			}
			_, last, err := indexkey.DecodeOffset(it.Key())
			if err != nil {
				return err
			}
			return e.Decode(last, v)
		}
		if ok = it.SeekGE(indexkey.OfOffset(nil, indexkey.Entry, id, max(o, 0))); ok {
			err = read()
		}
		if err == nil && (!ok || e.Base >= o) {
			if ok = it.Prev(); ok {
				err = read()
			}
		}
		return errors.Join(err, it.Error())
	})
	return e, ok && err == nil, readError(err)
}

// Runs calls fn with the runs of a log that overlap [from, upTo), until fn returns false.
func (x *Index) Runs(id tp, from, upTo offset, fn func(r *stored.Run) (bool, error)) error {
	if from >= upTo {
		return nil
	}
	return x.scanRuns(indexkey.OfOffset(nil, indexkey.Run, id, from), indexkey.AfterLog(nil, indexkey.Run, id), func(_ tp, r *stored.Run) (bool, error) {
		if r.Base >= upTo {
			return false, nil
		}
		return fn(r)
	})
}

// AllRuns calls fn with the runs of all logs, one log after the other.
func (x *Index) AllRuns(fn func(id tp, r *stored.Run) (bool, error)) error {
	return x.scanRuns([]byte{indexkey.Run}, []byte{indexkey.Run + 1}, fn)
}

func (x *Index) scanRuns(lower, upper []byte, fn func(id tp, r *stored.Run) (bool, error)) error {
	read := int64(0)
	defer func() { x.runsRead.Add(read) }()
	return x.scan(lower, upper, func(k, v []byte) (bool, error) {
		read++
		id, last, err := indexkey.DecodeOffset(k)
		if err != nil {
			return false, err
		}
		var r stored.Run
		if err := r.Decode(last, v); err != nil {
			return false, err
		}
		return fn(id, &r)
	})
}

// Holes returns the holes of all logs. A lookup for each log would take quadratic time (delete.go).
func (x *Index) Holes() (map[tp][]stored.Hole, error) {
	holes := map[tp][]stored.Hole{}
	err := x.scan([]byte{indexkey.Hole}, []byte{indexkey.Hole + 1}, func(k, v []byte) (bool, error) {
		var h stored.Hole
		id, last, err := indexkey.DecodeOffset(k)
		err = errors.Join(err, h.Decode(last, v))
		holes[id] = append(holes[id], h)
		return true, err
	})
	if err != nil {
		return nil, err
	}
	return holes, nil
}

// Meta returns the stored meta of a log, or the zero value.
func (x *Index) Meta(id tp) (m stored.Meta, err error) {
	v, err := x.get(indexkey.OfLog(nil, indexkey.Meta, id))
	if err != nil || v == nil {
		return m, err
	}
	err = m.Decode(v)
	return m, err
}

// LogStart returns the local log start offset that is stored in the index.
func (x *Index) LogStart(id tp) (offset, error) {
	m, err := x.Meta(id)
	return m.Start, err
}
