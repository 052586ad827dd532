package index

// How a change gets into the index: it is written as one or more sstables, which Pebble then ingests atomically.

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"io/fs"
	"iter"
	"sync/atomic"

	"github.com/cockroachdb/pebble/v2"
	"github.com/cockroachdb/pebble/v2/objstorage/objstorageprovider"
	"github.com/cockroachdb/pebble/v2/sstable"
	"github.com/cockroachdb/pebble/v2/vfs"

	"github.com/streambus/streambus/internal/disk/pebbledb"
	"github.com/streambus/streambus/log/internal/indexkey"
	"github.com/streambus/streambus/log/internal/iosched"
	"github.com/streambus/streambus/log/internal/stored"
)

// EntriesPerYield is how many keys of the index background work reads or writes between two calls of Worker.Yield.
const EntriesPerYield = 256

// maxTableDeletions is the maximum number of range deletions in an ingested table. Pebble stores them in one block,
// which every lookup in the table needs. If that block is too large for the cache, it is read again each time.
const maxTableDeletions = 4096

// write is one change of the index: ranges to delete and keys to set, both sorted. The deletions do not affect the
// keys that are set.
type write struct {
	dels []keyRange
	sets []keyValue
	// entries are set too, and win over a key in sets. A WAL file may have a million, so each becomes a key only as it is written.
	entries   []logEntries
	summaries summaryUpdate
	removals  map[tp]Removal
	worker    *iosched.Worker // nil if the change is not scheduled
	written   *atomic.Int64   // set with worker
}

// logEntries are entries of one log, in the order of their offsets.
type logEntries struct {
	log     tp
	entries []stored.Entry
}

type keyRange struct{ start, end []byte }
type keyValue struct{ key, value []byte } // a nil value deletes

// ingest applies the change atomically. It is durable when ingest returns.
func (x *Index) ingest(w *write) error {
	w, deleted, garbage := x.withGarbage(*w)
	tables := make([]string, max((len(w.dels)+maxTableDeletions-1)/maxTableDeletions, 1))
	tables[0] = x.table
	for i := 1; i < len(tables); i++ {
		tables[i] = fmt.Sprintf("%s.%d", x.table, i)
	}
	if err := x.build(w, tables); err != nil {
		return errors.Join(fmt.Errorf("build an index table: %w", err), x.discard(tables))
	}
	x.changes.Add(1)
	defer x.changes.Add(1)
	if err := pebbledb.Use(x.db, func(db *pebble.DB) error { return db.Ingest(context.Background(), tables) }); err != nil {
		return errors.Join(fmt.Errorf("ingest an index table: %w", err), x.discard(tables))
	}
	x.summaries.apply(w.summaries)
	x.removals.apply(w.removals)
	x.garbage.bytes.Add(deleted)
	x.garbage.stored = garbage
	return nil
}

func (x *Index) discard(tables []string) (err error) {
	for _, path := range tables {
		if failed := x.fs.Remove(path); !errors.Is(failed, fs.ErrNotExist) {
			err = errors.Join(err, failed)
		}
	}
	return err
}

// build writes the change. The tables must not overlap, so each has the keys from its first range deletion up to that of the next.
func (x *Index) build(w *write, tables []string) (err error) {
	var t *sstable.Writer
	closeTable := func() (err error) {
		if t != nil {
			err = t.Close()
			t = nil
		}
		return err
	}
	defer func() { err = errors.Join(err, closeTable()) }()
	dels := w.dels // of the tables that are not started yet
	nextTable := func() error {
		if err := closeTable(); err != nil {
			return err
		}
		f, err := x.fs.Create(tables[0], vfs.WriteCategoryUnspecified)
		if err != nil {
			return err
		}
		if w.worker != nil {
			f = &scheduledTable{File: f, worker: w.worker, written: w.written}
		}
		o := pebbledb.Options(x.db).MakeWriterOptions(0, pebbledb.DB(x.db).TableFormat())
		t = sstable.NewWriter(objstorageprovider.NewFileWritable(f), o)
		n := min(len(dels), maxTableDeletions)
		for _, d := range dels[:n] {
			if err := t.DeleteRange(d.start, d.end); err != nil {
				return err
			}
		}
		tables = tables[1:]
		dels = dels[n:]
		return nil
	}
	if err := nextTable(); err != nil {
		return err
	}
	for key, value := range w.keys() {
		for len(dels) > 0 && bytes.Compare(key, dels[0].start) >= 0 {
			if err := nextTable(); err != nil {
				return err
			}
		}
		if value == nil {
			err = t.Delete(key)
		} else {
			err = t.Set(key, value)
		}
		if err != nil {
			return err
		}
	}
	for len(dels) > 0 && err == nil {
		err = nextTable()
	}
	return err
}

// keys yields sets and entries together, in the order of their keys. The bytes are valid until the next ones are yielded.
func (w *write) keys() iter.Seq2[[]byte, []byte] {
	return func(yield func(key, value []byte) bool) {
		sets := w.sets
		var key, value []byte
		for _, l := range w.entries {
			for i := range l.entries {
				e := &l.entries[i]
				key, value = indexkey.OfOffset(key[:0], indexkey.Entry, l.log, e.Last), e.Encode(value[:0])
				for ; len(sets) > 0 && bytes.Compare(sets[0].key, key) <= 0; sets = sets[1:] {
					if !bytes.Equal(sets[0].key, key) && !yield(sets[0].key, sets[0].value) {
						return
					}
				}
				if !yield(key, value) {
					return
				}
			}
		}
		for _, s := range sets {
			if !yield(s.key, s.value) {
				return
			}
		}
	}
}
