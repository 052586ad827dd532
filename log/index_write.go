package log

// How a change gets into the index: it is written as an sstable, which Pebble then ingests.

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"io/fs"
	"iter"

	"github.com/cockroachdb/pebble/v2/objstorage/objstorageprovider"
	"github.com/cockroachdb/pebble/v2/sstable"
	"github.com/cockroachdb/pebble/v2/vfs"

	"github.com/streambus/streambus/internal/pebbledb"
)

// keysPerPause is how many keys are written between two pauses: about a quarter of a millisecond of work.
const keysPerPause = 1024

// indexWrite is one change of the index: ranges to delete, and keys to set, both sorted. Keys in a deleted range are set all the same.
type indexWrite struct {
	dels []keyRange
	sets []keyValue
	// entries are set too, and win over a key in sets. A WAL file may have a million, so each becomes a key only as it is written.
	entries []logEntries
	growth  map[tp]int64 // by how much the runs of each log grow
	pause   func()       // if not nil, it is called after each keysPerPause keys
}

// logEntries are entries of one log, in the order of their offsets.
type logEntries struct {
	log     tp
	entries []entry
}

type keyRange struct{ start, end []byte }
type keyValue struct{ key, value []byte } // a nil value deletes

// ingest applies the change. It is durable when ingest returns, and after a crash the index has all of it or nothing.
func (x *index) ingest(w *indexWrite) error {
	if err := x.build(w); err != nil {
		return errors.Join(fmt.Errorf("build an index table: %w", err), x.discard())
	}
	x.changes.Add(1)
	defer x.changes.Add(1)
	if err := x.unlessFatal(func() error { return pebbledb.DB(x.db).Ingest(context.Background(), []string{x.table}) }); err != nil {
		return errors.Join(fmt.Errorf("ingest an index table: %w", err), x.discard())
	}
	x.sizes.apply(w.growth)
	return nil
}

func (x *index) discard() error {
	if err := x.fs.Remove(x.table); err != nil && !errors.Is(err, fs.ErrNotExist) {
		return err
	}
	return nil
}

func (x *index) build(w *indexWrite) (err error) {
	f, err := x.fs.Create(x.table, vfs.WriteCategoryUnspecified)
	if err != nil {
		return err
	}
	o := pebbledb.Options(x.db).MakeWriterOptions(0, pebbledb.DB(x.db).TableFormat())
	t := sstable.NewWriter(objstorageprovider.NewFileWritable(f), o)
	defer func() { err = errors.Join(err, t.Close()) }()
	for _, d := range w.dels {
		if err := t.DeleteRange(d.start, d.end); err != nil {
			return err
		}
	}
	written := 0
	for key, value := range w.keys() {
		if value == nil {
			err = t.Delete(key)
		} else {
			err = t.Set(key, value)
		}
		if err != nil {
			return err
		}
		if written++; written%keysPerPause == 0 && w.pause != nil {
			w.pause()
		}
	}
	return nil
}

// keys yields sets and entries together, in the order of their keys. The bytes are valid until the next ones are yielded.
func (w *indexWrite) keys() iter.Seq2[[]byte, []byte] {
	return func(yield func(key, value []byte) bool) {
		sets := w.sets
		var key, value []byte
		for _, l := range w.entries {
			for i := range l.entries {
				e := &l.entries[i]
				key, value = offsetKey(key[:0], keyEntry, l.log, e.last), e.encode(value[:0])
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
