package log

import (
	"bytes"
	"errors"
	"slices"
	"testing"
	"time"

	"github.com/streambus/streambus/internal/system/env"
	"github.com/streambus/streambus/internal/testing/testwait"
)

// smallFrames returns a file with blocks of the real size, in which one frame in every n belongs to the removed log.
func smallFrames(t *testing.T, n int, change func(*Options)) *sharedFile {
	f := &sharedFile{t: t, w: newWorld(t).erasing(env.BlockSize)}
	f.e = f.w.open(change)
	f.removed = mustLog(t, f.e, topic(1, 0))
	f.kept = mustLog(t, f.e, topic(2, 0))
	for i := range 200 {
		if i%n == 0 {
			mustAppend(t, f.removed, spec{size: 16_000, text: "secret"})
		} else {
			mustAppend(t, f.kept, spec{size: 16_000, text: "kept"})
		}
	}
	f.delete()
	f.want = contents(t, f.e)
	return f
}

func (f *sharedFile) setFree(bytes uint64) {
	f.w.fault.Set(env.FaultHooks{FreeBytes: func() uint64 { return bytes }})
	f.e.disk.check()
}

func TestSmallRangesAreCopiedOrClearedButNotPunched(t *testing.T) {
	t.Parallel()
	for n, copies := range map[int]bool{2: true, 4: true, 10: false, 50: false} {
		testwait.Bubble(t, func(t *testing.T) {
			f := smallFrames(t, n, realBlocks)
			f.w.fault.Set(env.FaultHooks{PunchHole: func(string) error { t.Error("a hole was punched"); return nil }})
			mustRewrite(t, f.e)
			f.passDeadline()
			if s := f.e.Stats(); s.Compacted > 0 != copies || onDisk(f.w, "secret") || len(slices.Collect(f.e.seal.catalog.FilesWithDeletions())) > 0 {
				t.Errorf("one frame in %d: %d bytes copied; on the disk: %v", n, s.Compacted, onDisk(f.w, "secret"))
			}
			mustEqual(t, "rebuilt", contents(t, f.w.crashed(true).open(realBlocks)), f.want)
		})
	}
}

func withReserve(o *Options) { realBlocks(o); o.ReserveBytes = 16 << 20 }

func TestFullDiskFreesEvenASmallTopic(t *testing.T) {
	t.Parallel()
	testwait.Bubble(t, func(t *testing.T) {
		f := smallFrames(t, 50, withReserve)
		f.setFree(15 << 20)
		mustRewrite(t, f.e)
		if s := f.e.Stats(); s.Erased > 0 || onDisk(f.w, "secret") {
			t.Errorf("%d bytes are erased and %d dead", s.Erased, s.Backlog.DeadBytes)
		}
		mustEqual(t, "copied", contents(t, f.e), f.want)
	})
}

func TestSmallHolesLastOnlyUntilACopyFits(t *testing.T) {
	t.Parallel()
	testwait.Bubble(t, func(t *testing.T) {
		f := smallFrames(t, 10, withReserve)
		f.setFree(0)
		if err := f.e.Compact(); err != nil && !errors.Is(err, ErrFull) {
			t.Fatal(err)
		}
		if s := f.e.Stats(); s.Erased < 20*2*env.BlockSize || s.Compacted > 0 {
			t.Errorf("without space: %d bytes are erased and %d copied", s.Erased, s.Compacted)
		}
		mustEqual(t, "rebuilt", contents(t, f.w.crashed(true).open(realBlocks)), f.want)
		f.setFree(1 << 50)
		mustRewrite(t, f.e)
		if lists := erasureLists(f.w); len(lists) > 0 {
			t.Errorf("with space: %v remain", lists)
		}
		mustEqual(t, "copied", contents(t, f.e), f.want)
	})
}

func TestSlowReaderKeepsOnlyItsOwnBytes(t *testing.T) {
	t.Parallel()
	testwait.Bubble(t, func(t *testing.T) {
		const batchBytes = 200_000
		f := newSharedFile(t, batchBytes)
		neighbour, err := f.kept.Read(ReadRequest{UpTo: sharedFrames, MaxBytes: 4 << 20})
		must(t, err)
		defer neighbour.Release()
		read, err := f.removed.Read(ReadRequest{From: 2, UpTo: 4, MaxBytes: 1 << 20})
		must(t, err)
		before, err := read.Append(nil)
		must(t, err)
		f.delete()
		f.w.advance(maxLogPurgeDelay)
		runJobs(t, f.e)
		expectErased := func(frames int64) {
			t.Helper()
			if s := f.e.Stats(); (s.Erased+batchBytes/2)/batchBytes != frames || s.Compacted > 0 {
				t.Errorf("%d bytes are erased and %d copied, want %d frames erased", s.Erased, s.Compacted, frames)
			}
		}
		expectErased(sharedFrames - 2)
		if after, err := read.Append(nil); err != nil || !bytes.Equal(after, before) {
			t.Fatalf("the bytes of the read have changed: %v", err)
		}
		read.Release()
		f.w.advance(busyRetryDelay + time.Second)
		mustRewrite(t, f.e)
		expectErased(sharedFrames)
		if onDisk(f.w, "secret") {
			t.Error("the records are still on the disk")
		}
	})
}
