package pebbledb

// Pebble takes the first invalid record of its MANIFEST for a torn write, and likewise one in the last block of its WAL. After
// corruption it would open an older state without an error, and delete the rest. This file reports corruption where no crash can
// explain the bytes.

import (
	"bytes"
	"encoding/binary"
	"errors"
	"fmt"
	"hash/crc32"
	"io"
	"io/fs"
	"math/bits"
	"strconv"
	"strings"

	"github.com/cockroachdb/pebble/v2"
	"github.com/cockroachdb/pebble/v2/vfs"
)

// Both files have LevelDB's log format. Records consist of chunks, which never cross a block boundary. A chunk's header has a checksum
// (4 bytes), a length (2) and a type (1). In a WAL, the file's number (4) follows and then, except in a database's first WAL, a lower
// bound of its synced length (8).
const (
	blockBytes      = 32 << 10
	headerBytes     = 7
	walHeaderBytes  = 11
	syncHeaderBytes = 19
	checksumAdd     = 0xa282ead8

	sectorBytes = 512
)

var castagnoli = crc32.MakeTable(crc32.Castagnoli)

// checkLogFiles fails with ErrCorrupt if Pebble would ignore a record that was completely written.
func checkLogFiles(files vfs.FS, dir string) error {
	names, err := files.List(dir)
	if errors.Is(err, fs.ErrNotExist) {
		return nil
	}
	if err != nil {
		return err
	}
	db, err := pebble.Peek(dir, files)
	if err != nil || !db.Exists {
		return err
	}
	err = checkLogFile(files, db.ManifestFilename, 0)
	name, number := newestWAL(names) // Pebble accepts no torn write in the others
	if err != nil || number == 0 {
		return err
	}
	return checkLogFile(files, files.PathJoin(dir, name), number)
}

func newestWAL(names []string) (newest string, number uint64) {
	for _, name := range names {
		digits, ok := strings.CutSuffix(name, ".log")
		n, err := strconv.ParseUint(digits, 10, 64)
		if ok && err == nil && n > number {
			newest = name
			number = n
		}
	}
	return newest, number
}

func checkLogFile(files vfs.FS, path string, wal uint64) error {
	file, err := files.Open(path)
	if err != nil {
		return err
	}
	defer file.Close()
	data, err := io.ReadAll(file)
	if err != nil {
		return err
	}
	if f := (logFile{data, wal}); f.isCorrupt() {
		return fmt.Errorf("%w: %s has an invalid record at byte %d", ErrCorrupt, files.PathBase(path), f.validEnd())
	}
	return nil
}

type logFile struct {
	data []byte
	wal  uint64 // the number of a WAL, or 0 for a MANIFEST
}

// isCorrupt reports whether the first invalid chunk was completely written.
func (f logFile) isCorrupt() bool {
	pos := f.validEnd()
	followed, synced := f.recordsAfter(pos)
	switch {
	case f.wal == 0: // Pebble syncs each record of a MANIFEST before it writes the next
		return followed || f.hasFlippedBit(pos, blockBytes)
	case followed:
		return synced > uint64(pos) || f.hasFlippedBit(pos, blockBytes)
	}
	// WAL files are reused, so an unwritten sector may resemble the last record. The one with the file's number cannot.
	return len(f.restOf(sectorBytes, pos)) >= walHeaderBytes && f.hasFlippedBit(pos, sectorBytes)
}

// chunkType decodes the type of a chunk. Each header has four: a full record, and its first, middle and last part.
func (f logFile) chunkType(pos int) (header int, beginsRecord bool) {
	t := int(f.data[pos+6] - 1)
	headers := [...]int{headerBytes, walHeaderBytes, syncHeaderBytes}
	if t/4 >= len(headers) || (t < 4) != (f.wal == 0) {
		return 0, false
	}
	return headers[t/4], t%4 < 2
}

// validEnd returns the position of the first invalid chunk, or the end of the data.
func (f logFile) validEnd() (pos int) {
	for n := f.chunkLen(pos); n > 0; n = f.chunkLen(pos) {
		header, _ := f.chunkType(pos)
		pos += n
		if padding := f.restOf(blockBytes, pos); len(padding) < header {
			pos += len(padding)
		}
	}
	return pos
}

// restOf returns the data from pos up to the next multiple of unit.
func (f logFile) restOf(unit, pos int) []byte { return f.data[pos:min(pos-pos%unit+unit, len(f.data))] }

// chunkLen returns the length of the chunk at pos, or 0 if it is invalid or left from an earlier use of the file.
func (f logFile) chunkLen(pos int) int {
	b := f.restOf(blockBytes, pos)
	if len(b) < headerBytes {
		return 0
	}
	header, _ := f.chunkType(pos)
	if header == 0 || len(b) < header || f.wal > 0 && binary.LittleEndian.Uint32(b[7:]) != uint32(f.wal) {
		return 0
	}
	n := header + int(binary.LittleEndian.Uint16(b[4:]))
	if n > len(b) || binary.LittleEndian.Uint32(b) != bits.RotateLeft32(crc32.Checksum(b[6:n], castagnoli), 17)+checksumAdd {
		return 0
	}
	return n
}

// recordsAfter reports whether a record begins after pos, and the largest synced length that later chunks state.
func (f logFile) recordsAfter(pos int) (found bool, synced uint64) {
	for pos++; pos < len(f.data); pos++ {
		if f.chunkLen(pos) == 0 {
			continue
		}
		header, begins := f.chunkType(pos)
		found = found || begins
		if header == syncHeaderBytes {
			synced = max(synced, binary.LittleEndian.Uint64(f.data[pos+walHeaderBytes:]))
		}
	}
	return found, synced
}

// hasFlippedBit reports whether changing one bit before the next multiple of unit makes a chunk valid. It skips sectors of zeros, which
// may never have been written.
func (f logFile) hasFlippedBit(chunk, unit int) bool {
	end := chunk + len(f.restOf(unit, chunk))
	for pos := chunk; pos < end; {
		sector := f.restOf(sectorBytes, pos)
		pos += len(sector)
		if len(bytes.Trim(sector, "\x00")) == 0 {
			continue
		}
		for bit := range 8 * len(sector) {
			sector[bit/8] ^= 1 << (bit % 8)
			valid := f.chunkLen(chunk) > 0
			sector[bit/8] ^= 1 << (bit % 8)
			if valid {
				return true
			}
		}
	}
	return false
}
