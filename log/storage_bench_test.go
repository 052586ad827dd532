package log

import (
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"runtime"
	"slices"
	"sync"
	"sync/atomic"
	"syscall"
	"testing"
	"time"

	"github.com/streambus/streambus/internal/disk/pebbledb"
	"github.com/streambus/streambus/internal/system/env"
	"github.com/streambus/streambus/log/internal/catalog"
	"github.com/streambus/streambus/log/internal/format"
	"github.com/streambus/streambus/log/internal/index"
)

// These benchmarks report the storage engine's costs as counts, bytes and CPU time. Run them with -benchtime 1x.

// countingFS counts open data files and the bytes written to them.
type countingFS struct {
	env.FS
	open, written atomic.Int64
}

type countedFile struct {
	env.File
	fs *countingFS
}

func (c *countingFS) wrap(f env.File, err error) (env.File, error) {
	if err != nil {
		return nil, err
	}
	c.open.Add(1)
	return countedFile{f, c}, nil
}

func (c *countingFS) Open(name string) (env.File, error)   { return c.wrap(c.FS.Open(name)) }
func (c *countingFS) Create(name string) (env.File, error) { return c.wrap(c.FS.Create(name)) }

func (f countedFile) WriteVAt(bufs [][]byte, off int64) (int, error) {
	n, err := f.File.WriteVAt(bufs, off)
	f.fs.written.Add(int64(n))
	return n, err
}

func (f countedFile) Close() error {
	f.fs.open.Add(-1)
	return f.File.Close()
}

// storageBench is an engine on the real file system whose background jobs run only on request.
type storageBench struct {
	*testing.B
	dir string
	fs  *countingFS
	e   *Engine
}

func newStorageBench(b *testing.B, fileBytes int64) *storageBench {
	s := &storageBench{B: b, dir: b.TempDir(), fs: &countingFS{FS: env.System().FS}}
	s.open(fileBytes)
	b.Cleanup(func() { closeEngine(b, s.e) })
	return s
}

func (s *storageBench) must(err error) {
	s.Helper()
	if err != nil {
		s.Fatal(err)
	}
}

func (s *storageBench) open(fileBytes int64) {
	machine := env.System()
	machine.FS = s.fs
	d, err := OpenDirectory(machine, s.dir, 1)
	s.must(err)
	s.e, err = Open(Options{Directory: d, Env: machine, FlushPolicy: FlushNever, FileBytes: fileBytes, RecycleBytes: -1, MaintenanceInterval: 1 << 60})
	s.must(err)
}

func (s *storageBench) logs(n, partitions int, cfg LogConfig) []*Log {
	var ids []tp
	for p := range int32(partitions) {
		ids = append(ids, topic(n, p))
	}
	logs, err := s.e.CreateLogs(ids, cfg)
	s.must(err)
	return logs
}

// produce appends a batch to each log, as one request would.
func (s *storageBench) produce(logs []*Log, of spec) {
	of.time = time.Now().UnixMilli()
	batch := of.batch(s)
	for _, l := range logs {
		if _, err := l.Append(Append{Data: slices.Clone(batch)}); err != nil {
			s.Fatal(err)
		}
	}
	s.must(s.e.waitWritten(item{noSync: true}))
}

func (s *storageBench) settle() { s.must(errors.Join(s.e.Retain(), s.e.Compact(), s.e.unlink.run())) }

// cpuMillis returns the CPU time that the process uses during f.
func (s *storageBench) cpuMillis(f func()) float64 {
	var before, after syscall.Rusage
	runtime.GC()
	s.must(syscall.Getrusage(syscall.RUSAGE_SELF, &before))
	f()
	s.must(syscall.Getrusage(syscall.RUSAGE_SELF, &after))
	return float64(after.Utime.Nano()+after.Stime.Nano()-before.Utime.Nano()-before.Stime.Nano()) / 1e6
}

// BenchmarkStorageRebuild reports the peak of the Go heap and of the open data files while the index is rebuilt from 600 MB of records.
func BenchmarkStorageRebuild(b *testing.B) {
	for _, files := range []int{600, 6000} {
		b.Run(fmt.Sprint("files=", files), func(b *testing.B) {
			size := 600_000_000 / files
			s := newStorageBench(b, int64(size+90_000))
			logs := s.logs(1, 1, LogConfig{})
			for range files {
				s.produce(logs, spec{size: size})
			}
			closeEngine(b, s.e)
			s.must(os.RemoveAll(filepath.Join(s.dir, index.DirName)))
			runtime.GC()
			var heap, open int64
			var done atomic.Bool
			var sampler sync.WaitGroup
			sampler.Go(func() {
				for ; !done.Load(); time.Sleep(10 * time.Millisecond) {
					var m runtime.MemStats
					runtime.ReadMemStats(&m)
					heap = max(heap, int64(m.HeapInuse))
					open = max(open, s.fs.open.Load())
				}
			})
			s.open(0)
			done.Store(true)
			sampler.Wait()
			b.ReportMetric(float64(heap)/1e6, "peak-MB")
			b.ReportMetric(float64(open), "descriptors")
		})
	}
}

// BenchmarkStorageColdRead reads one of 100 partitions with 1 KB batches. It counts a read for each span, and the 4 KiB pages under it.
func BenchmarkStorageColdRead(b *testing.B) {
	s := newStorageBench(b, 0)
	logs := s.logs(1, 100, LogConfig{})
	writing := s.cpuMillis(func() {
		for range 2000 {
			s.produce(logs, spec{size: 1000})
		}
		s.must(s.e.sealActive())
	})
	b.ReportMetric(s.cpuMillis(s.settle)/writing, "sort-cpu/write-cpu")
	const page = 4096
	var served, read, reads float64
	for from := offset(0); from < 2000; {
		r, err := logs[37].Read(ReadRequest{From: from, UpTo: 2000, MaxBytes: 1 << 20})
		s.must(err)
		for _, span := range r.spans {
			read += float64((int(span.Pos%page) + span.Len + page - 1) / page * page)
			reads++
		}
		served += float64(r.Bytes)
		from = r.Next
		r.Release()
	}
	b.ReportMetric(read/served, "read-B/B")
	b.ReportMetric(reads/served*1e6, "reads/MB")
}

// BenchmarkStorageDiskUse deletes the records of the topic that has 45% of every WAL file.
func BenchmarkStorageDiskUse(b *testing.B) {
	s := newStorageBench(b, 0)
	short, long := s.logs(1, 4, LogConfig{}), s.logs(2, 4, LogConfig{})
	for range 1000 {
		s.produce(short, spec{size: 90_000})
		s.produce(long, spec{size: 110_000})
	}
	for _, l := range short {
		s.must(l.AdvanceStart(1000))
	}
	s.settle()
	b.ReportMetric(float64(dataBytes(s.fs, s.dir))/float64(s.e.Stats().Size), "disk-B/live-B")
}

// BenchmarkStorageWriteAmplification writes in bulk to partitions with equal retention, whose segments expire at different moments.
func BenchmarkStorageWriteAmplification(b *testing.B) {
	s := newStorageBench(b, 16<<20)
	logs := s.logs(1, 6, LogConfig{Delete: true, RetentionTime: -1, RetentionBytes: 32 << 20, SegmentBytes: 16 << 20})
	for i := range 1500 {
		s.produce(logs[:min(1+i/28, len(logs))], spec{size: 100_000})
		if i%10 == 0 {
			for _, l := range logs {
				l.NoteHighWatermark(l.Ends().Written)
			}
			s.settle()
		}
	}
	index := pebbledb.DB(rawIndex(s.e.index)).Metrics().Total()
	written := s.fs.written.Load() + int64(index.TableBytesFlushed+index.TableBytesCompacted)
	b.ReportMetric(float64(written)/float64(s.e.Stats().AppendedBytes), "written-B/B")
}

// BenchmarkStorageDepartedProducers compares the CPU for four WAL files after 5,000 producers wrote to 200 partitions, and after one did.
func BenchmarkStorageDepartedProducers(b *testing.B) {
	cost := func(producers int) float64 {
		s := newStorageBench(b, 0)
		logs := s.logs(1, 200, LogConfig{})
		for i := range 5000 {
			s.produce(logs, spec{size: 50, pid: int64(2 + i%producers), seq: int32(i / producers)})
		}
		s.must(s.e.sealActive())
		return s.cpuMillis(func() {
			for i := range int32(168) {
				s.produce(logs, spec{size: 16_000, pid: 1, seq: i})
			}
			s.must(s.e.sealActive())
		})
	}
	alone := cost(1)
	b.ReportMetric(cost(5000)/alone, "cpu-ratio")
}

// BenchmarkStorageManyFiles registers 80,000 full WAL files (10 TB) that don't exist on disk.
func BenchmarkStorageManyFiles(b *testing.B) {
	s := newStorageBench(b, 0)
	e := s.e
	for range 80_000 {
		id, err := e.write.nextFileNumber()
		s.must(err)
		e.files.add(id, format.FileWAL)
		e.files.list(id, DefaultFileBytes)
		e.seal.mu.Lock()
		e.seal.catalog.Put(&catalog.File{ID: id, SourceWAL: id, End: DefaultFileBytes, Live: DefaultFileBytes, Runs: 100})
		e.seal.mu.Unlock()
	}
	const n = 100
	each := func(f func()) float64 {
		return s.cpuMillis(func() {
			for range n {
				f()
			}
		}) / n
	}
	b.ReportMetric(each(func() {
		e.disk.check()
		s.settle()
	}), "cpu-ms/idle-s")
	s.must(e.seal.runJob(func() error { // which keeps the seals out of the measurement
		b.ReportMetric(each(func() {
			e.write.rotateNow.Store(true)
			s.must(e.waitWritten(item{noSync: true}))
		}), "cpu-ms/rotation")
		return nil
	}))
	b.ReportMetric(s.cpuMillis(func() { s.must(e.sealActive()) })/n, "cpu-ms/seal")
}
