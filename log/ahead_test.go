package log

import (
	"testing"
	"testing/synctest"

	"github.com/cockroachdb/pebble/v2/vfs"

	"github.com/streambus/streambus/internal/testing/testwait"
	"github.com/streambus/streambus/kafkaproto"
	"github.com/streambus/streambus/log/internal/iosched"
)

// When each small write is synced, zeros are written ahead, so the next writes do not change the file size.
func TestZerosAreWrittenAheadOfSmallSyncs(t *testing.T) {
	for name, c := range map[string]struct {
		policy FlushPolicy
		size   int
		ahead  bool
	}{
		"always": {FlushAlways, 1000, true}, "never": {FlushNever, 1000, false}, "interval": {FlushInterval, 1000, false},
		"large": {FlushAlways, maxWriteWithZeros, false},
	} {
		testwait.Run(t, name, func(t *testing.T) {
			w := newWorld(t)
			e := w.open(func(o *Options) { o.FlushPolicy, o.FileBytes = c.policy, 16<<20 })
			l := mustLog(t, e, topic(1, 0))
			s := spec{n: 1, size: c.size}
			append2 := func() {
				mustAppend(t, l, s)
				mustAppend(t, l, s)
			}
			size := func() int64 {
				f := e.write.active
				n, err := f.handle.Size()
				if err != nil {
					t.Fatal(err)
				}
				return n
			}
			append2()
			flush(t, e)
			before := size()
			append2()
			flush(t, e)
			// Read as the writer, which may still append the frame that confirms the sync.
			must(t, e.waitWritten(item{noSync: true, build: func() []byte {
				if n, err := e.write.active.handle.Size(); err != nil || (n > e.write.pos) != c.ahead {
					t.Errorf("%d bytes (%v), written up to %d", n, err, e.write.pos)
				}
				return nil
			}}))
			if grown := size() > before; grown == c.ahead {
				t.Errorf("%d bytes before, %d after two more batches", before, size())
			}
			// After a power failure, the zeros mark the end of the WAL.
			clone := w.on(w.mem.CrashClone(vfs.CrashCloneCfg{}))
			report, err := Verify(clone.mem, testDir)
			if err != nil || len(report.Problems) > 0 || report.Torn != "" || report.Batches != 4 {
				t.Errorf("%+v, %v", report, err)
			}
			again := clone.open(nil)
			if l, _ := again.Log(topic(1, 0)); l == nil || l.Ends().Next != 4 {
				t.Errorf("not all is there after the crash: %+v", l)
			}
		})
	}
}

func TestNoZerosWhileSyncsAreLarge(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		e := newWorld(t).open(func(o *Options) { o.FlushPolicy, o.FileBytes = FlushAlways, 16<<20 })
		l := mustLog(t, e, topic(1, 0))
		writtenFor := func(size int) int64 {
			before := e.counts.writtenBytes.Load()
			for range 20 {
				mustAppend(t, l, spec{n: 1, size: size})
				flush(t, e)
			}
			return e.counts.writtenBytes.Load() - before
		}
		const large = maxWriteWithZeros - 1000
		writtenFor(large)
		if extra := writtenFor(large) - 20*large; extra >= iosched.MinPieceBytes {
			t.Errorf("%d bytes were written besides large batches", extra)
		}
		if written := writtenFor(100); written < 20*1000 {
			t.Errorf("only %d bytes were written for small batches: no zeros", written)
		}
	})
}

func TestNoZerosAheadOfReferences(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		e := newWorld(t).open(func(o *Options) {
			o.FlushPolicy = FlushAlways
			o.FileBytes = 16 << 20
		})
		l := mustLog(t, e, topic(1, 0))
		for range 20 {
			done := make(chan error, 1)
			reference := kafkaproto.AppendReference(nil, spec{n: 1}.batch(t), []byte("body"))
			_, err := l.Append(Append{Data: reference, Done: func(err error) { done <- err }})
			must(t, err)
			must(t, <-done)
			flush(t, e)
		}
		if written := e.counts.writtenBytes.Load(); written >= 20*1000 {
			t.Errorf("%d bytes were written for 20 references", written)
		}
	})
}
