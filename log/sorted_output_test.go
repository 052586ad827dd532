package log

import (
	"errors"
	"fmt"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"syscall"
	"testing"
	"time"

	"github.com/streambus/streambus/internal/system/env"
	"github.com/streambus/streambus/internal/testing/testwait"
	"github.com/streambus/streambus/log/internal/iosched"
)

// outputFS watches the writes of sorted files, each of which takes a moment, and checks the invariants of sorted_output.go.
type outputFS struct {
	env.FS
	t *testing.T

	direct, buffered atomic.Int64 // bytes
	open, inFlight   atomic.Int32

	mu        sync.Mutex
	openError error
	fault     func(direct bool, off int64) error // half of the write succeeds
}

func (f *outputFS) set(openError error, fault func(direct bool, off int64) error) {
	f.mu.Lock()
	defer f.mu.Unlock()
	f.openError, f.fault = openError, fault
}

func (f *outputFS) Create(name string) (env.File, error) { return f.wrap(name, false, f.FS.Create) }

func (f *outputFS) OpenDirect(name string) (env.File, error) {
	return f.wrap(name, true, f.FS.OpenDirect)
}

func (f *outputFS) wrap(name string, direct bool, open func(string) (env.File, error)) (env.File, error) {
	if !strings.HasSuffix(name, ".sorted") {
		return open(name)
	}
	f.mu.Lock()
	defer f.mu.Unlock()
	if direct && f.openError != nil {
		return nil, f.openError
	}
	h, err := open(name)
	if err != nil {
		return nil, err
	}
	f.open.Add(1)
	return &outputFile{File: h, fs: f, direct: direct, fault: f.fault}, nil
}

type outputFile struct {
	env.File
	fs     *outputFS
	direct bool
	fault  func(direct bool, off int64) error
}

func (f *outputFile) requireNoWrite(operation string) {
	if f.fs.inFlight.Load() > 0 {
		f.fs.t.Errorf("%s during a write of %s", operation, f.Name())
	}
}

func (f *outputFile) WriteVAt(bufs [][]byte, off int64) (int, error) {
	f.requireNoWrite("write")
	f.fs.inFlight.Add(1)
	defer f.fs.inFlight.Add(-1)
	time.Sleep(time.Millisecond) // the job runs on meanwhile, and must not change bufs
	data := slices.Concat(bufs...)
	aligned := off%env.BlockSize == 0 && len(data)%env.BlockSize == 0 && len(env.Align(bufs[0][:cap(bufs[0])], env.BlockSize)) == cap(bufs[0])
	if f.direct && !aligned {
		f.fs.t.Errorf("a direct write of %d bytes at %d is not aligned", len(data), off)
	}
	var failure error
	if f.fault != nil {
		failure = f.fault(f.direct, off)
	}
	if failure != nil {
		data = data[:len(data)/2]
	} else if f.direct {
		f.fs.direct.Add(int64(len(data)))
	} else {
		f.fs.buffered.Add(int64(len(data)))
	}
	n, err := f.File.WriteVAt([][]byte{data}, off)
	return n, errors.Join(failure, err)
}

func (f *outputFile) SyncData() error {
	f.requireNoWrite("sync")
	return f.File.SyncData()
}

func (f *outputFile) Close() error {
	f.requireNoWrite("close")
	f.fs.open.Add(-1)
	return f.File.Close()
}

// outputRun is an engine with direct writes, whose sorted files take many pieces.
type outputRun struct {
	*sortRun
	fs *outputFS
}

const outputFileBytes = 16 * iosched.MinPieceBytes

func newOutputRun(t *testing.T) *outputRun {
	r := &outputRun{sortRun: newSortRun(t)}
	closeEngine(t, r.e)
	r.fs = &outputFS{FS: r.fault, t: t}
	r.e = r.open(func(o *Options) {
		o.MaintenanceInterval = 1 << 60
		o.FlushPolicy, o.WALIO = FlushNever, WALDirect
		o.FileBytes, o.RecentBytes, o.PageCacheBytes = 2*outputFileBytes, 4*outputFileBytes, 4*outputFileBytes
		o.CopyBufferBytes = 8 * iosched.MinPieceBytes
		o.Env.FS = r.fs
	})
	r.logs = createLogs(t, r.e, 2, 4)
	t.Cleanup(func() {
		if n := r.fs.open.Load(); n != 0 {
			t.Errorf("%d descriptors are open", n)
		}
	})
	return r
}

// fill appends a sorted file's worth of small batches, and one that is larger than both buffers.
func (r *outputRun) fill() {
	for i := range outputFileBytes / 15_000 {
		r.text = fmt.Sprint(i)
		r.append(r.logs[i%len(r.logs)], 10_000+i)
	}
	r.append(r.logs[3], 5*iosched.MinPieceBytes)
	must(r.t, r.e.sealActive())
}

// cachedShare sorts new records, and returns the share of the copy that went through the page cache.
func (r *outputRun) cachedShare() float64 {
	r.fs.direct.Store(0)
	r.fs.buffered.Store(0)
	r.fill()
	mustRewrite(r.t, r.e)
	return float64(r.fs.buffered.Load()) / float64(r.fs.buffered.Load()+r.fs.direct.Load())
}

func failFrom(start int64, err error, directOnly bool) func(bool, int64) error {
	return func(direct bool, off int64) error {
		if off >= start && (direct || !directOnly) {
			return err
		}
		return nil
	}
}

func TestSortedFilesAreCompleteWithAndWithoutDirectWrites(t *testing.T) {
	t.Parallel()
	for name, c := range map[string]struct {
		openError error
		fault     func(bool, int64) error
		min, max  float64
	}{
		"direct":             {max: 0.07},
		"no O_DIRECT":        {openError: syscall.EINVAL, min: 1, max: 1},
		"another block size": {fault: failFrom(0, syscall.EINVAL, true), min: 1, max: 1},
		"only the reserve":   {fault: failFrom(outputFileBytes/2, syscall.ENOSPC, true), min: 0.3, max: 0.6},
	} {
		testwait.Run(t, name, func(t *testing.T) {
			r := newOutputRun(t)
			r.fs.set(c.openError, c.fault)
			if got := r.cachedShare(); !(got >= c.min && got <= c.max) || r.copiedShare() < 0.99 {
				t.Errorf("%.2f of the records were copied, and %.2f of the copy was buffered", r.copiedShare(), got)
			}
			r.checkRecovery()
		})
	}
}

func TestAFailedWriteInFlightCommitsNothing(t *testing.T) {
	t.Parallel()
	for _, cause := range []syscall.Errno{syscall.ENOSPC, syscall.EIO} {
		testwait.Run(t, cause.Error(), func(t *testing.T) {
			// Each write fails in turn, until none is left.
			for nth := int32(1); ; nth++ {
				if testing.Short() && nth > 1 && nth < 8 {
					continue
				}
				if !failNthWrite(t, nth, cause) {
					if nth < 10 {
						t.Errorf("the file had only %d writes", nth-1)
					}
					return
				}
			}
		})
	}
}

func failNthWrite(t *testing.T, nth int32, cause syscall.Errno) (failed bool) {
	r := newOutputRun(t)
	r.fill()
	want := contents(t, r.e)
	var writes atomic.Int32
	r.fs.set(nil, func(bool, int64) error {
		n := writes.Add(1)
		if n == nth || (n == nth+1 && cause == syscall.ENOSPC) { // and its buffered repetition
			return cause
		}
		return nil
	})
	err := r.e.Compact()
	if writes.Load() < nth {
		must(t, err)
		return false
	}
	if !errors.Is(err, cause) || (r.e.Failed() != nil) != (cause == syscall.EIO) || r.e.Stats().SortedFiles > 0 {
		t.Fatalf("write %d: %v; the engine's failure: %v; %d sorted files", nth, err, r.e.Failed(), r.e.Stats().SortedFiles)
	}
	mustEqual(t, "after a crash", contents(t, r.crashed(nth%2 == 0).open(scaledForSorting)), want)
	if cause == syscall.ENOSPC {
		r.fs.set(nil, nil)
		mustRewrite(t, r.e)
		mustEqual(t, "with space", contents(t, r.e), want)
		if r.e.Stats().Sorts == 0 {
			t.Errorf("write %d: sorting has not resumed", nth)
		}
	}
	return true
}

func TestShutdownWaitsForTheWriteInFlight(t *testing.T) {
	t.Parallel()
	testwait.Bubble(t, func(t *testing.T) {
		r := newOutputRun(t)
		r.fill()
		want := contents(t, r.e)
		r.e.rewrite.workers.Go(func() { _ = r.e.Compact() })
		time.Sleep(4500 * time.Microsecond)
		if r.fs.inFlight.Load() != 1 {
			t.Fatal("no write is in flight")
		}
		crashed := r.crashed(false)
		closeEngine(t, r.e)
		for _, w := range []*world{crashed, r.world} {
			mustEqual(t, "after a restart", contents(t, w.open(scaledForSorting)), want)
		}
	})
}

func TestCopiesAreCachedForAConsumerThatHasPaused(t *testing.T) {
	t.Parallel()
	testwait.Bubble(t, func(t *testing.T) {
		r := newOutputRun(t)
		want := func(when string, cached bool) {
			t.Helper()
			if got := r.cachedShare(); (got > 0.5) != cached {
				t.Errorf("%s: %.2f of the copy was cached", when, got)
			}
		}
		for _, l := range r.logs {
			out, err := l.Read(ReadRequest{UpTo: 1 << 60, MaxBytes: 1, Consumer: true})
			must(t, err)
			out.Release()
		}
		want("with a consumer that has reached the records", false)
		want("after it has stopped", true)
		r.e.rewrite.cache.tick.Add(int32(bufferedHold/r.e.opts.MaintenanceInterval) + 1)
		want("long after that", false)
	})
}

func TestCopiesAreCachedOnlyWhileReadersLag(t *testing.T) {
	t.Parallel()
	testwait.Bubble(t, func(t *testing.T) {
		r := newOutputRun(t)
		want := func(when string, cached bool) {
			t.Helper()
			r.e.rewrite.measureExcess()
			if got := r.cachedShare(); (got > 0.5) != cached {
				t.Errorf("%s: %.2f of the copy was cached", when, got)
			}
		}
		read := func(from offset, bytes int) {
			out, err := r.logs[0].Read(ReadRequest{From: from, UpTo: 1 << 60, MaxBytes: bytes, MinOneBatch: true})
			must(t, err)
			out.Release()
		}
		want("without readers", false)
		read(0, 1)
		want("after one small read", false)
		newest := r.logs[0].Ends().Next
		r.fill()
		read(newest, outputFileBytes)
		want("with a reader that keeps up", false)
		read(newest, outputFileBytes)
		want("with a reader that lags", true)
		want("while its reads still count", true)
		for range 3 {
			r.cachedShare()
		}
		want("after as much has been sorted as it has read", false)
		newest = r.logs[0].Ends().Next
		r.cachedShare()
		read(newest, outputFileBytes)
		lagging := r.logs
		r.logs = createLogs(t, r.e, 3, 4)
		want("with a reader that lags in another topic", false)
		r.logs = lagging
		want("in its own topic", true)
		for range 5 {
			r.cachedShare()
		}
		read(0, outputFileBytes/8)
		want("with a reader of records that no page cache could hold", false)
		for _, l := range r.logs {
			l.SetConfig(LogConfig{Compact: true})
		}
		want("for the cleaner", true)
	})
}
