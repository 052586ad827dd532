package quorum

import (
	"bytes"
	"errors"
	"fmt"
	"log/slog"
	"strings"
	"testing"

	"github.com/hashicorp/raft"

	"github.com/streambus/streambus/internal/disk/pebbledb"
	"github.com/streambus/streambus/internal/system/env"
)

func TestStoreReportsFlippedBits(t *testing.T) {
	const entries = 20
	must := func(err error) {
		t.Helper()
		if err != nil {
			t.Fatal(err)
		}
	}
	open := func(disk env.FS) (*store, error) {
		return openStore("/store", newFullFS(disk.VFS(), func(bool) {}), newFatal(nil, slog.New(slog.DiscardHandler)))
	}
	readAll := func(disk env.FS) error {
		s, err := open(disk)
		if err != nil {
			return err
		}
		defer s.close()
		for index := uint64(1); index <= entries; index++ {
			var l raft.Log
			err := s.GetLog(index, &l)
			if err != nil || !bytes.Equal(l.Data, logKey(index)) {
				return errors.Join(fmt.Errorf("entry %d is lost", index), err)
			}
		}
		return nil
	}
	disk := env.NewMem()
	must(makeDir(disk.VFS(), "/store"))
	s, err := open(disk)
	must(err)
	for index := uint64(1); index <= entries; index++ {
		must(s.StoreLog(&raft.Log{Index: index, Term: 1, Data: logKey(index)}))
		if index == 5 || index == 10 {
			must(pebbledb.DB(s.db).Flush()) // the others stay in Pebble's WAL
		}
	}
	must(s.close())
	names, err := disk.List("/store")
	must(err)
	for _, name := range names {
		if strings.HasPrefix(name, "OPTIONS") {
			continue // it has no data; Pebble refuses to open if a setting that matters differs
		}
		path := "/store/" + name
		data, err := disk.ReadFile(path)
		must(err)
		for pos := range data {
			if strings.HasSuffix(name, ".sst") && pos == len(data)-12 {
				continue // the table's version has no checksum in storeFormat, and Pebble panics on a wrong one
			}
			corrupt := disk.Crash(0, nil)
			flipped := bytes.Clone(data)
			flipped[pos] ^= 1 << (pos % 8)
			must(corrupt.WriteFileAtomic(path, flipped))
			if err := readAll(corrupt); err != nil && !strings.Contains(err.Error(), "is corrupt") {
				t.Errorf("%s, byte %d of %d: %q", name, pos, len(data), err)
			}
		}
	}
}
