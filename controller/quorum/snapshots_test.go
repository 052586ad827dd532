package quorum

import (
	"errors"
	"log/slog"
	"strings"
	"syscall"
	"testing"

	"github.com/cockroachdb/pebble/v2/vfs"
	"github.com/hashicorp/raft"

	"github.com/streambus/streambus/internal/system/env"
)

// A lagging follower takes a snapshot of its own while it receives the leader's.
func TestOverlappingSnapshotsKeepTheNewest(t *testing.T) {
	for name, test := range map[string]struct{ first, second, kept uint64 }{ // indexes, in the order of completion
		"its own ends first":      {10, 20, 20},
		"the leader's ends first": {20, 10, 20},
		"both have one index":     {20, 20, 20},
	} {
		t.Run(name, func(t *testing.T) {
			fs := vfs.NewMem()
			s, err := openSnapshots(fs, "/snapshots", newFatal(func(err error) { t.Error("fatal:", err) }, slog.New(slog.DiscardHandler)), nil)
			if err != nil {
				t.Fatal(err)
			}
			begin := func(index uint64) raft.SnapshotSink {
				sink, err := s.Create(1, index, 1, raft.Configuration{}, 1, nil)
				if err != nil {
					t.Fatal(err)
				}
				return sink
			}
			checkKept := func(index uint64) {
				t.Helper()
				names, _ := fs.List("/snapshots")
				list, err := s.List()
				if err != nil || len(names) != 1 || len(list) != 1 || list[0].Index != index {
					t.Fatalf("files %v, error %v; want only index %d", names, err, index)
				}
				_, r, err := s.Open(list[0].ID)
				if err != nil {
					t.Fatal(err)
				}
				_ = r.Close()
			}
			first, second := begin(test.first), begin(test.second)
			if err := first.Close(); err != nil {
				t.Fatal(err)
			}
			if err := second.Close(); (err != nil) != (test.second < test.first) {
				t.Errorf("the second snapshot ended with error %v", err)
			}
			checkKept(test.kept)

			// A leader whose snapshot was the older one sends it again.
			if err := begin(5).Close(); err != nil {
				t.Fatal(err)
			}
			checkKept(5)
		})
	}
}

func TestCorruptSnapshotHeaderIsAnError(t *testing.T) {
	for _, size := range []int{0, 10, 100} {
		fs := vfs.NewMem()
		s, err := openSnapshots(fs, "/snapshots", newFatal(func(error) {}, slog.New(slog.DiscardHandler)), nil)
		if err != nil {
			t.Fatal(err)
		}
		f, err := fs.Create("/snapshots/zeros"+snapshotSuffix, vfs.WriteCategoryUnspecified)
		if err != nil {
			t.Fatal(err)
		}
		if _, err := f.Write(make([]byte, size)); errors.Join(err, f.Close()) != nil {
			t.Fatal(err)
		}
		if _, err := s.List(); err == nil || !strings.Contains(err.Error(), "raft snapshot zeros") {
			t.Errorf("a snapshot of %d zero bytes: error %v, want one that names it", size, err)
		}
	}
}

func TestSnapshotSucceedsWhenSpaceReturns(t *testing.T) {
	fs := env.NewFaultFS(env.NewMem())
	failure := newFatal(func(error) {}, slog.New(slog.DiscardHandler))
	s, err := openSnapshots(fs.VFS(), "/snapshots", failure, nil)
	if err != nil {
		t.Fatal(err)
	}
	for _, fault := range []error{syscall.ENOSPC, syscall.EDQUOT, nil} {
		fs.Set(env.FaultHooks{VFSWrite: func(string) error { return fault }})
		sink, err := s.Create(1, 10, 1, raft.Configuration{}, 1, nil)
		if err != nil {
			t.Fatal(err)
		}
		err = sink.Close()
		if !errors.Is(err, fault) || failure.failed() {
			t.Fatalf("got %v, want %v; fatal: %v", err, fault, failure.failed())
		}
	}
}
