package pebbledb

import (
	"bytes"
	"encoding/binary"
	"errors"
	"fmt"
	"io"
	"strings"

	"github.com/cockroachdb/pebble/v2"
	"github.com/cockroachdb/pebble/v2/sstable"
	"github.com/cockroachdb/pebble/v2/vfs"
)

// TableSuffix ends the name of each sstable.
const TableSuffix = ".sst"

// versionFromEnd locates the format version of a table, which only the magic number follows.
const versionFromEnd = 4 + 8

// checkTableVersion reports corruption if a table has another version than the database writes. The version decides whether the footer
// has a checksum, so none protects it, and Pebble panics if it decodes blocks by the wrong one.
//
// All releases have written the same versions. One that raises a database's format must accept the earlier version here.
func checkTableVersion(table io.ReaderAt, size int64, format pebble.FormatMajorVersion) error {
	if size < versionFromEnd || format < pebble.FormatColumnarBlocks { // Pebble rejects the first; no database of a node is the second
		return nil
	}
	var b [4]byte
	if _, err := table.ReadAt(b[:], size-versionFromEnd); err != nil {
		return err
	}
	_, want := format.MaxTableFormat().AsTuple()
	if got := binary.LittleEndian.Uint32(b[:]); got != want {
		return fmt.Errorf("%w: a table has version %d instead of %d", pebble.ErrCorruption, got, want)
	}
	return nil
}

// versionCheckFS applies checkTableVersion to each table that Pebble opens.
type versionCheckFS struct {
	vfs.FS
	format pebble.FormatMajorVersion
}

func (f versionCheckFS) Unwrap() vfs.FS { return f.FS }

func (f versionCheckFS) Open(name string, o ...vfs.OpenOption) (vfs.File, error) {
	file, err := f.FS.Open(name, o...)
	if err != nil || !strings.HasSuffix(name, TableSuffix) {
		return file, err
	}
	info, err := file.Stat()
	if err == nil {
		err = checkTableVersion(file, info.Size(), f.format)
	}
	if err != nil {
		_ = file.Close()
		return nil, err
	}
	return file, nil
}

// VerifyTable checks all checksums of a table of the database, which may be closed. An error wraps ErrCorrupt.
func (h *Handle) VerifyTable(table []byte) error {
	o := Options(h)
	if err := checkTableVersion(bytes.NewReader(table), int64(len(table)), o.FormatMajorVersion); err != nil {
		return corruptionError{err}
	}
	r, err := sstable.NewMemReader(table, o.MakeReaderOptions())
	if err == nil {
		err = errors.Join(r.ValidateBlockChecksums(), r.Close())
	}
	if err != nil {
		return corruptionError{err}
	}
	return nil
}

// Tables returns the names of the files of the database's current tables.
func (h *Handle) Tables() (names []string, err error) {
	err = Use(h, func(db *pebble.DB) error {
		levels, err := db.SSTables()
		for _, level := range levels {
			for i := range level {
				names = append(names, level[i].BackingSSTNum.String()+TableSuffix)
			}
		}
		return err
	})
	return names, err
}

// Repaired reports that the owner has repaired a table without a request. Calls that have read it before then fail with ErrRetry.
func (h *Handle) Repaired() { h.corruption.repairs.Add(1) }
