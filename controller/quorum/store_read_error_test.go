package quorum

import (
	"log/slog"
	"strings"
	"sync/atomic"
	"syscall"
	"testing"

	"github.com/cockroachdb/pebble/v2/vfs/errorfs"
	"github.com/hashicorp/raft"

	"github.com/streambus/streambus/internal/disk/pebbledb"
	"github.com/streambus/streambus/internal/system/env"
)

func TestStoreDoesNotMistakeReadErrorForLogEnd(t *testing.T) {
	const entries = 6
	open := func(fs *fullFS) (*store, error) {
		return openStore("/store", fs, newFatal(func(error) {}, slog.New(slog.DiscardHandler)))
	}
	disk := env.NewMem()
	if err := makeDir(disk.VFS(), "/store"); err != nil {
		t.Fatal(err)
	}
	s, err := open(newFullFS(disk.VFS(), func(bool) {}))
	if err != nil {
		t.Fatal(err)
	}
	for index := uint64(1); index <= entries && err == nil; index++ {
		if err = s.StoreLog(&raft.Log{Index: index, Term: 1}); err == nil && index == entries/2 {
			err = pebbledb.DB(s.db).Flush() // the others stay in Pebble's WAL
		}
	}
	crashed := disk.Crash(0, nil)
	if err != nil || s.close() != nil {
		t.Fatal(err)
	}
	for nth := int64(1); ; nth++ {
		var reads atomic.Int64
		fs := errorfs.Wrap(crashed.Crash(0, nil).VFS(), errorfs.InjectorFunc(func(op errorfs.Op) error {
			isRead := op.Kind == errorfs.OpFileRead || op.Kind == errorfs.OpFileReadAt
			if isRead && (strings.HasSuffix(op.Path, ".sst") || strings.HasSuffix(op.Path, ".log")) && reads.Add(1) == nth {
				return syscall.EIO
			}
			return nil
		}))
		if s, err := open(newFullFS(fs, func(bool) {})); err == nil {
			if s.first != 1 || s.last != entries {
				t.Errorf("after read %d has failed, the log has entries %d to %d", nth, s.first, s.last)
			}
			_ = s.close()
		}
		if reads.Load() < nth {
			return
		}
	}
}
