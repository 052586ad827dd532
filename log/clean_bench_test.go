package log

import (
	"encoding/binary"
	"errors"
	"flag"
	"fmt"
	"runtime"
	"runtime/metrics"
	"slices"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/streambus/streambus/internal/system/env"
	"github.com/streambus/streambus/kafkaproto"
	"github.com/streambus/streambus/log/internal/catalog"
	"github.com/streambus/streambus/log/internal/compaction"
)

var flagKeys = flag.Uint64("keys", 1_000_000, "the keys of BenchmarkCleanManyKeys")

// keyedEngine is an engine whose background jobs run only on request.
type keyedEngine struct {
	testing.TB
	e    *Engine
	read atomic.Int64 // bytes of data files
}

func newKeyedEngine(t testing.TB, fs env.FS, o Options) *keyedEngine {
	s := &keyedEngine{TB: t}
	o.Env = env.System()
	o.Env.FS = readCountingFS{fs, &s.read}
	o.FlushPolicy = FlushNever
	o.RecycleBytes = -1
	o.MaintenanceInterval = 1 << 60
	var err error
	o.Directory, err = OpenDirectory(o.Env, t.TempDir(), 1)
	must(t, err)
	s.e, err = Open(o)
	must(t, err)
	t.Cleanup(func() { closeEngine(t, s.e) })
	return s
}

type readCountingFS struct {
	env.FS
	bytes *atomic.Int64
}

type readCountingFile struct {
	env.File
	bytes *atomic.Int64
}

func (c readCountingFS) Open(name string) (env.File, error) {
	f, err := c.FS.Open(name)
	if err != nil {
		return nil, err
	}
	return readCountingFile{f, c.bytes}, nil
}

func (f readCountingFile) ReadAt(p []byte, off int64) (int, error) {
	f.bytes.Add(int64(len(p)))
	return f.File.ReadAt(p, off)
}

func (s *keyedEngine) logs(n, partitions int, cfg LogConfig) []*Log {
	var ids []tp
	for p := range int32(partitions) {
		ids = append(ids, topic(n, p))
	}
	logs, err := s.e.CreateLogs(ids, cfg)
	must(s, err)
	return logs
}

// append appends a batch of n records to each log. record returns the key and the value of each.
func (s *keyedEngine) append(logs []*Log, n uint64, record func(i uint64) (key, value uint64)) {
	b := kafkaproto.NewBuilder()
	now := kafkaproto.Timestamp(time.Now().UnixMilli())
	for i := range n {
		key, value := record(i)
		b.Append(kafkaproto.Record{Timestamp: now, Key: binary.BigEndian.AppendUint64(nil, key), Value: binary.BigEndian.AppendUint64(nil, value)})
	}
	batch, err := b.Batch()
	must(s, err)
	for _, l := range logs {
		_, err := l.Append(Append{Data: slices.Clone(batch)})
		must(s, err)
	}
	must(s, s.e.waitWritten(item{noSync: true}))
	for _, l := range logs {
		l.NoteHighWatermark(l.Ends().Written)
	}
}

// writeRuns gives each log a run in each of some files.
func (s *keyedEngine) writeRuns(logs []*Log, files uint64) {
	for file := range files {
		s.append(logs, 1, func(uint64) (uint64, uint64) { return file % 10, file })
		must(s, s.e.sealActive())
	}
}

// cleanCost is the cost of cleaning all logs that are due.
type cleanCost struct {
	passes, read, written int64
	liveHeap              uint64        // the most that a garbage collection has found
	sealerWait            time.Duration // the longest
}

func (s *keyedEngine) clean() (cost cleanCost) {
	runtime.GC()
	var done atomic.Bool
	var sampler sync.WaitGroup
	defer sampler.Wait()
	defer done.Store(true)
	sampler.Go(func() {
		live := []metrics.Sample{{Name: "/gc/heap/live:bytes"}}
		for ; !done.Load(); time.Sleep(10 * time.Millisecond) {
			metrics.Read(live)
			cost.liveHeap = max(cost.liveHeap, live[0].Value.Uint64())
			began := time.Now()
			_ = s.e.seal.runJob(func() error { return nil })
			cost.sealerWait = max(cost.sealerWait, time.Since(began))
		}
	})
	defer s.e.background.hurry()()
	CloseIdleFiles(s.e) // only reopened files count their reads
	s.read.Store(0)
	for {
		more, err := s.e.rewrite.cleaner.cleanOnce(true)
		must(s, errors.Join(err, s.e.unlink.run()))
		if !more {
			break
		}
		cost.passes++
	}
	cost.read = s.read.Load()
	cost.written = s.e.counts.written[jobCauses[catalog.JobClean]].Load()
	return cost
}

func (c *cleanCost) report(b *testing.B) {
	b.ReportMetric(float64(c.passes), "passes")
	b.ReportMetric(float64(c.liveHeap)/1e6, "live-heap-MB")
	b.ReportMetric(float64(c.read)/1e6, "read-MB")
	b.ReportMetric(float64(c.written)/1e6, "written-MB")
}

// cleanManyKeys writes the keys from 0 on, then updates every second one in a scattered order, and cleans the log completely. It checks that
// exactly the last value of each key remains. keys is a multiple of 1,000.
func (s *keyedEngine) cleanManyKeys(keys uint64) (logBytes int64, cost cleanCost) {
	const perBatch, prime = 500, 2_147_483_647
	logs := s.logs(1, 1, LogConfig{Compact: true})
	for first := uint64(0); first < keys; first += perBatch {
		s.append(logs, perBatch, func(i uint64) (uint64, uint64) { return first + i, 1 })
	}
	for first := uint64(0); first < keys/2; first += perBatch {
		s.append(logs, perBatch, func(i uint64) (uint64, uint64) { return (first + i) * prime % (keys / 2) * 2, 2 })
	}
	must(s, s.e.sealActive())
	l := logs[0]
	logBytes = l.Size()
	cost = s.clean()
	seen := make([]bool, keys)
	for b, err := range l.Batches(0, l.Ends().Written) {
		must(s, err)
		must(s, kafkaproto.Records(b, func(r kafkaproto.Record) error {
			key, value := binary.BigEndian.Uint64(r.Key), binary.BigEndian.Uint64(r.Value)
			if seen[key] || value != 2-key%2 {
				return fmt.Errorf("offset %d has the obsolete value %d of key %d", r.Offset, value, key)
			}
			seen[key] = true
			return nil
		}))
	}
	if key := slices.Index(seen, false); key >= 0 {
		s.Fatalf("key %d is lost", key)
	}
	return logBytes, cost
}

// The map has the same share of the keys as the default one has of 50 million.
func TestCleaningManyKeysConverges(t *testing.T) {
	t.Parallel()
	const keys, mapKeys = 100_000, 10_000
	s := newKeyedEngine(t, env.NewMem(), Options{CleanMapBytes: mapKeys * compaction.SlotBytes * 10 / 9, FileBytes: 256 << 10, SortedFileBytes: 1 << 20, CopyBufferBytes: 256 << 10})
	size, cost := s.cleanManyKeys(keys)
	// A pass ends before the batch that does not fit. On average it copies half of the log, and one more run.
	if maxBytes := cost.passes * size * 6 / 10; cost.passes > keys*3/2/mapKeys+1 || cost.written > maxBytes || cost.read > maxBytes+2*size || cost.read < cost.written {
		t.Errorf("a log of %d bytes: %+v", size, cost)
	}
}

// BenchmarkCleanManyKeys cleans one log with the default map. Run it with -benchtime 1x, and set its size with -keys.
func BenchmarkCleanManyKeys(b *testing.B) {
	size, cost := newKeyedEngine(b, env.System().FS, Options{}).cleanManyKeys(*flagKeys)
	cost.report(b)
	b.ReportMetric(float64(size)/1e6, "log-MB")
}

// BenchmarkCleanManyRuns cleans 400 logs that are due together, and have 2,000 runs each. check-ms is the time to find them again, and
// sealer-ms the longest time for which the sealer was busy. Run it with -benchtime 1x.
func BenchmarkCleanManyRuns(b *testing.B) {
	s := newKeyedEngine(b, env.System().FS, Options{FileBytes: 128 << 10})
	logs := s.logs(1, 400, byKey)
	s.writeRuns(logs, 2000)
	var check time.Duration
	for range 2 {
		began := time.Now()
		_, _, err := s.e.rewrite.cleaner.due(logs)
		must(b, err)
		check = time.Since(began)
	}
	cost := s.clean()
	cost.report(b)
	b.ReportMetric(check.Seconds()*1e3, "check-ms")
	b.ReportMetric(cost.sealerWait.Seconds()*1e3, "sealer-ms")
}
