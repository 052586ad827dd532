package pebbledb

import (
	"bytes"
	"errors"
	"strings"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/cockroachdb/pebble/v2"
	"github.com/cockroachdb/pebble/v2/record"

	"github.com/streambus/streambus/internal/system/env"
	"github.com/streambus/streambus/internal/testing/testwait"
)

func noError(t *testing.T, errs ...error) {
	t.Helper()
	if err := errors.Join(errs...); err != nil {
		t.Fatal(err)
	}
}

func TestCompactionReportsCorruptionAndBacksOff(t *testing.T) {
	testwait.Bubble(t, func(t *testing.T) {
		disk := env.NewMem()
		h, err := Open("/db", &pebble.Options{FS: disk.VFS(), DisableAutomaticCompactions: true}, Owner{})
		noError(t, err)
		for range 8 {
			noError(t, DB(h).Set([]byte("key"), nil, nil), DB(h).Flush())
		}
		noError(t, h.Close())
		names, err := disk.List("/db")
		noError(t, err)
		for _, name := range names {
			if strings.HasSuffix(name, ".sst") {
				data, err := disk.ReadFile("/db/" + name)
				noError(t, err)
				data[1] ^= 1
				noError(t, disk.WriteFileAtomic("/db/"+name, data))
			}
		}
		var reports atomic.Int32
		h, err = Open("/db", &pebble.Options{FS: disk.VFS()}, Owner{OnCorruption: func(error) { reports.Add(1) }})
		noError(t, err)
		synctest.Wait()
		first := reports.Load()
		time.Sleep(corruptionBackoff + time.Second)
		if first == 0 || reports.Load() != 2*first {
			t.Errorf("%d reports at first, and %d after one retry", first, reports.Load())
		}
		err = h.Compact(t.Context(), []byte("a"), []byte("z"))
		if !errors.Is(err, ErrCorrupt) {
			t.Errorf("a manual compaction returned %v", err)
		}
		noError(t, h.Close())
	})
}

func TestTornManifestIsNotCorrupt(t *testing.T) {
	var file bytes.Buffer
	w := record.NewWriter(&file)
	const synced = blockBytes - 600
	// The second record crosses a block boundary, and its last sector has a single bit.
	for _, length := range []int{synced - headerBytes, 600 + sectorBytes + 1 - 2*headerBytes} {
		_, err := w.WriteRecord(bytes.Repeat([]byte{1}, length))
		noError(t, err)
	}
	noError(t, w.Close())
	if end := (logFile{data: file.Bytes()}).validEnd(); end != blockBytes+sectorBytes+1 {
		t.Fatalf("%d of %d bytes are valid", end, file.Len())
	}
	for pos := synced; pos < file.Len(); pos += sectorBytes - pos%sectorBytes {
		zeroed := bytes.Clone(file.Bytes())
		clear(logFile{data: zeroed}.restOf(sectorBytes, pos))
		for _, data := range [][]byte{zeroed, zeroed[:pos]} {
			if (logFile{data: data}).isCorrupt() {
				t.Errorf("%d bytes without the sector at %d count as corrupt", len(data), pos)
			}
		}
	}
}

func TestTornWALDiffersFromCorruptOne(t *testing.T) {
	disk := env.NewMem()
	h, err := Open("/db", &pebble.Options{FS: disk.VFS(), FormatMajorVersion: pebble.FormatWALSyncChunks}, Owner{})
	noError(t, err)
	defer h.Close()
	tearAndFlipWAL(t, disk, h)
	noError(t, DB(h).Flush()) // the next WAL has longer headers
	tearAndFlipWAL(t, disk, h)
}

func tearAndFlipWAL(t *testing.T, disk env.FS, h *Handle) {
	names, err := disk.List("/db")
	noError(t, err)
	name, number := newestWAL(names)
	synced := 0
	for _, length := range []int{10, 700, 3000, 2 * blockBytes, 10, 2000} {
		noError(t, DB(h).Set([]byte("key"), bytes.Repeat([]byte{1}, length), pebble.Sync))
		data, err := disk.ReadFile("/db/" + name)
		noError(t, err)
		if end := (logFile{data, number}).validEnd(); end < synced+length {
			t.Fatalf("%d of %d bytes are valid", end, len(data))
		}
		for pos := synced; pos < len(data); pos += sectorBytes - pos%sectorBytes {
			torn := logFile{bytes.Clone(data), number}
			clear(torn.restOf(sectorBytes, pos))
			if torn.isCorrupt() {
				t.Errorf("%d bytes without the sector at %d count as corrupt", len(data), pos)
			}
		}
		flipped := logFile{bytes.Clone(data), number}
		flipped.data[max(synced-1, 0)] ^= 1
		if !flipped.isCorrupt() {
			t.Errorf("%s: a flipped bit before byte %d counts as a torn write", name, synced)
		}
		synced = len(data)
	}
}
