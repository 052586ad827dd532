package log

import (
	"bytes"
	"context"
	"errors"
	"reflect"
	"slices"
	"sync/atomic"
	"testing"

	"github.com/cockroachdb/pebble/v2"
	"github.com/cockroachdb/pebble/v2/objstorage/objstorageprovider"
	"github.com/cockroachdb/pebble/v2/sstable"
	"github.com/cockroachdb/pebble/v2/vfs"

	"github.com/streambus/streambus/internal/disk/pebbledb"
	"github.com/streambus/streambus/internal/system/env"
	"github.com/streambus/streambus/log/internal/index"
	"github.com/streambus/streambus/log/internal/indexkey"
)

// Package index offers no raw access, because the engine needs none. These helpers let tests corrupt and measure the Pebble instance of a
// running engine all the same. Only privateField reaches past the package's interface.

// The stored names and the thresholds that the tests expect of the index.
const (
	parityFileSuffix = ".parity"
	wantMinGarbage   = 1 << 20
	wantProbeOdds    = 32
)

// privateField returns a pointer to a field of the index, which may be nested.
func privateField(x *index.Index, path ...string) any {
	v := reflect.ValueOf(x).Elem()
	for _, name := range path {
		v = v.FieldByName(name)
	}
	return reflect.NewAt(v.Type(), v.Addr().UnsafePointer()).Interface()
}

func rawIndex(x *index.Index) *pebbledb.Handle { return *privateField(x, "db").(**pebbledb.Handle) }

// runsRead counts the runs that all scans of the index have read.
func runsRead(x *index.Index) *atomic.Int64 { return privateField(x, "runsRead").(*atomic.Int64) }

// scanRaw calls fn with the keys from lower up to but not including upper, until it returns false.
func scanRaw(x *index.Index, lower, upper []byte, fn func(k, v []byte) (bool, error)) error {
	return pebbledb.Iterate(rawIndex(x), &pebble.IterOptions{LowerBound: lower, UpperBound: upper}, func(it *pebble.Iterator) error {
		for it.First(); it.Valid(); it.Next() {
			v, err := it.ValueAndErr()
			if err != nil {
				return err
			}
			more, err := fn(it.Key(), v)
			if err != nil || !more {
				return err
			}
		}
		return it.Error()
	})
}

// rawKey is a key with its value. A nil value deletes.
type rawKey struct{ key, value []byte }

// ingestRaw ingests keys as one table, as the index does.
func ingestRaw(x *index.Index, keys ...rawKey) error {
	h := rawIndex(x)
	options := pebbledb.Options(h)
	path := *privateField(x, "table").(*string) + ".raw"
	f, err := options.FS.Create(path, vfs.WriteCategoryUnspecified)
	if err != nil {
		return err
	}
	w := sstable.NewWriter(objstorageprovider.NewFileWritable(f), options.MakeWriterOptions(0, pebbledb.DB(h).TableFormat()))
	slices.SortFunc(keys, func(a, b rawKey) int { return bytes.Compare(a.key, b.key) })
	for _, k := range keys {
		if k.value == nil {
			err = errors.Join(err, w.Delete(k.key))
		} else {
			err = errors.Join(err, w.Set(k.key, k.value))
		}
	}
	err = errors.Join(err, w.Close())
	if err != nil {
		return err
	}
	return pebbledb.DB(h).Ingest(context.Background(), []string{path})
}

// countSections returns the number of sections that the index stores for a log.
func countSections(t testing.TB, x *index.Index, id tp) (n int) {
	t.Helper()
	must(t, scanRaw(x, indexkey.OfLog(nil, indexkey.Section, id), indexkey.AfterLog(nil, indexkey.Section, id), func(_, _ []byte) (bool, error) {
		n++
		return true, nil
	}))
	return n
}

// openBareIndex opens the index of a directory without an engine.
func openBareIndex(t testing.TB, fsys env.FS, dir string) *index.Index {
	t.Helper()
	var tables index.Tables
	var written atomic.Int64
	tables.Init(fsys, dir, &written, func(_ string, err error) { t.Error(err) }, func(err error) { t.Error(err) })
	x, err := index.Open(index.Config{FS: fsys, Dir: dir, Compactions: 1, Limits: index.DefaultLimits, Tables: &tables})
	must(t, err)
	return x
}
