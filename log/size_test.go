package log

// The full-size test: the real engine and a real index, on data files whose bytes are computed. test/bench/README.md has the method.
//
// size_layout_test.go defines the contents of the directory, size_generate_test.go writes it, and size_disk_test.go counts the I/O.

import (
	"errors"
	"flag"
	"fmt"
	"os"
	"path/filepath"
	"regexp"
	"runtime"
	"runtime/metrics"
	"slices"
	"strconv"
	"strings"
	"sync"
	"sync/atomic"
	"syscall"
	"testing"
	"time"

	"github.com/streambus/streambus/internal/system/env"
	"github.com/streambus/streambus/internal/system/resources"
	"github.com/streambus/streambus/kafkaproto"
	"github.com/streambus/streambus/log/internal/diskio"
	"github.com/streambus/streambus/log/internal/format"
	"github.com/streambus/streambus/log/internal/index"
	"github.com/streambus/streambus/log/internal/indexkey"
)

var (
	flagSizes        = flag.String("log.size", "8", "the sizes of BenchmarkSize in GB, separated by commas")
	flagSizeRows     = flag.String("log.size.rows", "", "run only the rows of BenchmarkSize that match this regular expression")
	flagSizeDir      = flag.String("log.size.dir", "", "keep the generated indexes of BenchmarkSize in this directory, and reuse them")
	flagSizeUnsorted = flag.Bool("log.size.unsorted", false, "BenchmarkSize uses the layout of release 0.7.0")
	flagSizeFilled   = flag.Bool("log.size.filled", false, "BenchmarkSize writes the data files, and also prints what the kernel has read")
)

// sizedNode is an engine on a sizedLayout. Its clock moves only when a row advances it.
type sizedNode struct {
	t              testing.TB
	y              *sizedLayout
	generated, dir string
	disk           *sizedDisk
	clock          *env.FakeClock
	e              *Engine
	logs           []*Log
	indexLimits    index.Limits
	retained       atomic.Int64
	note           string // of the current row
}

// sizedCost is what a row has cost. CPU time and heap include those of computing the data files and counting the I/O.
type sizedCost struct {
	volumeCounts
	cpu, took   time.Duration
	heap        uint64
	descriptors int
	kernelRead  int64
	runs        int64 // read from the index
}

// newSizedNode generates a directory below root, unless an earlier call has.
func newSizedNode(t testing.TB, root string, bytes int64, logs int, sorted, filled bool) *sizedNode {
	n := &sizedNode{t: t, generated: filepath.Join(root, fmt.Sprintf("%d-%d-%v", bytes, logs, sorted)), clock: env.NewFakeClock(testTime)}
	d, err := OpenDirectory(env.Env{Clock: n.clock, Rand: &testRand{s: 1}, FS: env.NewOSFS()}, n.generated, 1)
	must(t, err)
	n.y = newSizedLayout(t, bytes, logs, sorted, d.ID())
	must(t, d.Close())
	complete := filepath.Join(n.generated, "generated")
	if _, err := os.Stat(complete); err != nil {
		must(t, os.RemoveAll(filepath.Join(n.generated, index.DirName)))
		n.y.generate(t, n.generated)
		must(t, os.WriteFile(complete, nil, 0o600))
	}
	n.dir, err = os.MkdirTemp(root, "node")
	must(t, err)
	t.Cleanup(n.remove)
	n.disk = &sizedDisk{FS: env.NewOSFS(), layout: n.y, filled: filled}
	n.disk.reset()
	return n
}

// install replaces the directory with a new copy of the generated one.
func (n *sizedNode) install() {
	n.remove()
	n.y.install(n.t, n.generated, n.dir, n.disk.filled)
}

func (n *sizedNode) remove() {
	n.stop()
	must(n.t, os.RemoveAll(n.dir))
}

func (n *sizedNode) stop() {
	if e := n.e; e != nil {
		n.e = nil
		n.logs = nil
		closeEngine(n.t, e)
	}
}

// start opens the engine as a node with a memory budget of 1 GiB and 16,384 descriptors does, and loads the state of all logs.
func (n *sizedNode) start() {
	const memory = resources.Memory(1 << 30)
	descriptors := resources.DivideDescriptors(16384, 1)
	world := env.Env{Clock: n.clock, Rand: &testRand{s: 2}, FS: n.disk}
	d, err := OpenDirectory(world, n.dir, 1)
	must(n.t, err)
	n.e, err = Open(Options{
		Directory: d, Env: world, MaxReadFiles: descriptors.ReadFiles, IndexOpenFiles: descriptors.IndexFiles, IndexCacheBytes: memory.IndexCache(1),
		CopyBufferBytes: memory.CopyBuffer(1), PageCacheBytes: 2400e6, FileBytes: DefaultFileBytes * int64(len(n.y.rates)) / fullSizeLogs,
		indexLimits: n.indexLimits,
		Events: Events{
			Retained: func(tp, offset) { n.retained.Add(1) },
			Trouble:  func(what string, err error) { n.t.Errorf("%s: %v", what, err) },
		},
	})
	must(n.t, err)
	n.e.EnableErasure()
	ids := make([]tp, len(n.y.rates))
	for i := range ids {
		ids[i] = sizedLog(i)
	}
	n.logs, err = n.e.CreateLogs(ids, n.limits(sizedAge-time.Hour, -1))
	must(n.t, err)
	for i, l := range n.logs {
		if epoch, _ := l.LatestEpoch(); epoch != 0 || l.Ends().Next < n.y.meta(i).Next {
			n.t.Fatalf("log %d has epoch %d and %+v", i, epoch, l.Ends())
		}
	}
}

// limits returns a configuration with Kafka's default segments.
func (n *sizedNode) limits(age time.Duration, bytes int64) LogConfig {
	return LogConfig{Delete: true, RetentionTime: age, RetentionBytes: bytes, SegmentBytes: 1 << 30, SegmentTime: sizedAge}
}

func (n *sizedNode) restart() {
	n.stop()
	n.start()
}

// crash stops the engine with almost as many unsealed bytes as it accepts.
func (n *sizedNode) crash() {
	e, blocked := n.e, make(chan struct{})
	go func() { _ = e.seal.runJob(func() error { close(blocked); <-e.failedNow; return nil }) }()
	<-blocked
	var written sync.WaitGroup
	for i := range int(e.opts.FileBytes * 15 / 8 / sizedBatchBytes) {
		written.Add(1)
		n.append(n.logs[i%len(n.logs)], written.Done)
	}
	written.Wait()
	flush(n.t, e)
	e.fail(errors.New("crash"))
	_ = e.Close()
	must(n.t, e.opts.Directory.Close())
	n.e = nil
	n.logs = nil
}

func (n *sizedNode) append(l *Log, done func()) {
	_, err := l.Append(Append{Data: append([]byte(nil), n.y.template...), LogAppendTime: true, Now: kafkaproto.Timestamp(n.clock.Now().UnixMilli()), Done: func(error) { done() }})
	must(n.t, err)
}

func usage() (cpu time.Duration, read int64) {
	const blockBytes = 512
	var u syscall.Rusage
	_ = syscall.Getrusage(syscall.RUSAGE_SELF, &u)
	return time.Duration(u.Utime.Nano() + u.Stime.Nano()), int64(u.Inblock) * blockBytes
}

// every calls f periodically on another goroutine, until stop is called.
func every(interval time.Duration, f func()) (stop func()) {
	var running sync.WaitGroup
	stopped := make(chan struct{})
	running.Go(func() {
		ticker := time.NewTicker(interval)
		defer ticker.Stop()
		for {
			select {
			case <-stopped:
				return
			case <-ticker.C:
				f()
			}
		}
	})
	return func() {
		close(stopped)
		running.Wait()
	}
}

// measure runs f with an empty page cache.
func (n *sizedNode) measure(f func()) (c sizedCost) {
	if n.disk.filled {
		must(n.t, evict(n.dir))
	}
	n.note = ""
	n.disk.reset()
	runtime.GC()
	sampleHeap := func() {
		sample := []metrics.Sample{{Name: "/memory/classes/heap/objects:bytes"}}
		metrics.Read(sample)
		c.heap = max(c.heap, sample[0].Value.Uint64())
	}
	stop := every(50*time.Millisecond, sampleHeap)
	if n.e != nil {
		runsRead(n.e.index).Store(0)
	}
	began := time.Now()
	cpuBefore, readBefore := usage()
	f()
	cpu, read := usage()
	stop()
	sampleHeap()
	c.took = time.Since(began)
	c.runs = runsRead(n.e.index).Load()
	c.cpu = cpu - cpuBefore
	c.kernelRead = read - readBefore
	c.volumeCounts, c.descriptors = n.disk.reset()
	return c
}

// sizedRow is an operation to measure. Each row starts from a running engine, and must leave one.
type sizedRow struct {
	name         string
	prepare, run func(*sizedNode)
}

// upgradeRows give a directory the summaries that the generated index lacks.
var upgradeRows = []sizedRow{
	{"first DescribeLogDirs after an upgrade", func(n *sizedNode) { n.install(); n.start() }, (*sizedNode).describe},
	{"derive the summaries", func(*sizedNode) {}, (*sizedNode).summarize},
	{"first retention check after an upgrade", func(*sizedNode) {}, (*sizedNode).retainNothing},
}

var sizedRows = []sizedRow{
	{"clean start", (*sizedNode).stop, (*sizedNode).start},
	{"first retention check by time", (*sizedNode).restart, (*sizedNode).retainNothing},
	{"next retention check by time", (*sizedNode).retainNothing, (*sizedNode).retainNothing},
	{"first retention check by size", (*sizedNode).limitSizes, (*sizedNode).retainNothing},
	{"next retention check by size", (*sizedNode).retainNothing, (*sizedNode).retainNothing},
	{"DescribeLogDirs", (*sizedNode).restart, (*sizedNode).describe},
	{"seek by time", (*sizedNode).restart, (*sizedNode).seek},
	{"seek the largest timestamp", (*sizedNode).restart, (*sizedNode).seekLargest},
	{"first upload", (*sizedNode).restart, (*sizedNode).upload},
	{"idle hour", (*sizedNode).restart, (*sizedNode).idle},
	{"start after a crash", (*sizedNode).crash, (*sizedNode).start},
	{"delete half the partitions", (*sizedNode).restart, (*sizedNode).deleteHalf},
	{"halve the retention", (*sizedNode).reinstall, (*sizedNode).halveRetention},
	{"index rebuild", (*sizedNode).loseIndex, (*sizedNode).start},
}

func (n *sizedNode) summarize() { finishUpkeep(n.t, n.e) }

func (n *sizedNode) reinstall() {
	for _, row := range upgradeRows {
		row.prepare(n)
		row.run(n)
	}
	n.restart()
}

func (n *sizedNode) loseIndex() {
	n.install()
	must(n.t, os.RemoveAll(filepath.Join(n.dir, index.DirName)))
	for _, f := range n.y.files { // only a rebuild reads the trailers, and they take real blocks
		if f.Kind == format.FileSorted {
			h, err := os.OpenFile(filepath.Join(n.dir, walDir, f.Name()), os.O_WRONLY, 0)
			must(n.t, err)
			_, err = h.WriteAt(n.y.trailer(f), f.End)
			must(n.t, errors.Join(err, h.Close()))
		}
	}
}

// limitSizes makes the first batches of each log due, but not its first segment.
func (n *sizedNode) limitSizes() {
	n.restart()
	for i, l := range n.logs {
		l.SetConfig(n.limits(-1, (n.y.batches(i)-2)*sizedBatchBytes))
	}
}

func (n *sizedNode) retainNothing() {
	n.e.maintenance.retain(n.clock.Now())
	if moved := n.retained.Load(); moved > 0 {
		n.t.Fatalf("retention has moved the start of %d logs", moved)
	}
}

func (n *sizedNode) describe() {
	for i, l := range n.logs {
		if size, want := l.Size(), n.y.batches(i)*sizedBatchBytes; size != want {
			n.t.Fatalf("log %d has %d bytes, want %d", i, size, want)
		}
	}
}

func (n *sizedNode) seek() {
	for i, l := range n.logs {
		batch := n.y.batches(i) * 9 / 10
		found, _, err := l.FindTimestamp(kafkaproto.Timestamp(n.y.timeOf(i, batch)), l.HighWatermark())
		if err != nil || found.Offset != offset(batch*sizedBatchRecords) {
			n.t.Fatalf("log %d: found %+v, want batch %d: %v", i, found, batch, err)
		}
	}
}

func (n *sizedNode) seekLargest() {
	for i, l := range n.logs {
		found, _, err := l.FindMaxTimestamp(l.HighWatermark())
		if err != nil || found.Offset != l.HighWatermark()-sizedBatchRecords {
			n.t.Fatalf("log %d: found %+v: %v", i, found, err)
		}
	}
}

// upload makes the calls of tiered storage: it measures the backlog of all logs, and reads the first segment of one in a hundred.
func (n *sizedNode) upload() {
	const partBytes = 4 << 20
	buf, total := make([]byte, partBytes), 0
	for i, l := range n.logs {
		end, _, closed, err := Carry(l).SegmentEnd(0, new(Bookmark))
		must(n.t, err)
		if size := Carry(l).SizeFrom(0); size != n.y.batches(i)*sizedBatchBytes {
			n.t.Fatalf("log %d has %d bytes to upload", i, size)
		}
		var cursor Cursor
		for from := offset(0); closed && i%100 == 0 && from < end; {
			r, err := l.Read(ReadRequest{From: from, UpTo: end, MaxBytes: partBytes, Cursor: &cursor})
			must(n.t, err)
			r.Background()
			n.disk.skipPayload.Store(true)
			for _, s := range r.spans {
				must(n.t, diskio.ReadFull(s.File, buf[:s.Len], s.Pos))
			}
			n.disk.skipPayload.Store(false)
			total += r.Bytes
			from = r.Next
			r.Release()
		}
	}
	n.note = fmt.Sprintf("%.1f GB of records", float64(total)/1e9)
}

// idle also collects the statistics for health and metrics every ten seconds.
func (n *sizedNode) idle() {
	if !n.y.sorted {
		n.note = "skipped: the files would be sorted"
		return
	}
	for _, l := range n.logs {
		l.SetConfig(n.limits(sizedAge, -1))
	}
	const timers = 2 // of maintenance and the rewriter
	for second := range 3600 {
		for n.clock.Pending() < timers {
			time.Sleep(20 * time.Microsecond)
		}
		n.clock.Advance(time.Second)
		if second%10 == 0 {
			n.e.Stats()
		}
	}
	n.retainNothing()
}

func (n *sizedNode) deleteHalf() {
	var ids []tp
	bytes := int64(0)
	for i := 1; i < len(n.logs); i += 2 {
		ids = append(ids, sizedLog(i))
		bytes += n.y.batches(i) * sizedBatchBytes
	}
	n.removeBesideProducer(func() int64 {
		must(n.t, n.e.DeleteLogs(ids...))
		return bytes
	})
}

func (n *sizedNode) halveRetention() {
	n.removeBesideProducer(func() (bytes int64) {
		limits := n.limits(sizedAge/2, -1)
		limits.SegmentTime = sizedAge / 8 // so that small logs lose records too
		for _, l := range n.logs {
			l.SetConfig(limits)
		}
		n.e.maintenance.retain(n.clock.Now())
		n.retained.Store(0)
		for _, l := range n.logs {
			bytes += int64(l.Ends().Start) / sizedBatchRecords * sizedBatchBytes
		}
		return bytes
	})
}

// removeBesideProducer calls remove, and waits until the index has lost the bytes that it returns. Meanwhile the clock runs, the volume is as
// slow as its model, and a producer writes 20 MB/s to the logs with even numbers.
func (n *sizedNode) removeBesideProducer(remove func() int64) {
	const interval = 20 * time.Millisecond
	n.disk.throttled.Store(true)
	defer n.disk.throttled.Store(false)
	defer every(interval, func() { n.clock.Advance(interval) })()
	var appendDelay, sealerDelay time.Duration
	var appended atomic.Int64
	stopProducer := every(interval, func() {
		began := time.Now()
		var written sync.WaitGroup
		for range max(int(20e6*interval.Seconds())/sizedBatchBytes*len(n.logs)/fullSizeLogs, 1) {
			written.Add(1)
			n.append(n.logs[int(appended.Add(1))*2%len(n.logs)], written.Done)
		}
		written.Wait()
		flush(n.t, n.e)
		appendDelay = max(appendDelay, time.Since(began))
	})
	stopProbe := every(interval, func() {
		began := time.Now()
		if sealed, lagging := n.e.seal.progress(); lagging {
			_ = n.e.seal.wait(sealed + 1)
			sealerDelay = max(sealerDelay, time.Since(began))
		}
	})
	size := n.e.Stats().Size
	bytes := remove()
	// The frames that contain the new log start offsets stay.
	for slack := int64(len(n.logs)) * sortedFrameBytes; n.e.Stats().Size-appended.Load()*sizedBatchBytes > size-bytes+slack; {
		must(n.t, n.e.Failed())
		time.Sleep(5 * interval)
	}
	stopProducer()
	stopProbe()
	n.note = fmt.Sprintf("%.0f GB; longest append %d ms, longest seal %d ms", float64(bytes)/1e9, appendDelay.Milliseconds(), sealerDelay.Milliseconds())
}

// BenchmarkSize prints a table for each size. Run it with `make bench-size`.
func BenchmarkSize(b *testing.B) {
	selected, root := regexp.MustCompile(*flagSizeRows), *flagSizeDir
	if root == "" {
		root = b.TempDir()
	}
	for size := range strings.SplitSeq(*flagSizes, ",") {
		gigabytes, err := strconv.ParseInt(size, 10, 64)
		must(b, err)
		n := newSizedNode(b, root, gigabytes*1e9, fullSizeLogs, !*flagSizeUnsorted, *flagSizeFilled)
		fmt.Printf("\n%d GB in %d files and %d runs\n\n", gigabytes, len(n.y.files), n.y.runs)
		fmt.Println("| Operation | CPU, ms | Heap, MB | Descriptors | Runs read | Read, MB | Written, MB | I/O operations | Disk time, s | Elapsed here, s | Note |")
		fmt.Println("|---|---|---|---|---|---|---|---|---|---|---|")
		for i, row := range slices.Concat(upgradeRows, sizedRows) {
			if i >= len(upgradeRows) && !selected.MatchString(row.name) {
				continue
			}
			row.prepare(n)
			c := n.measure(func() { row.run(n) })
			if n.disk.filled {
				n.note = fmt.Sprintf("the kernel read %.1f MB. %s", float64(c.kernelRead)/1e6, n.note)
			}
			fmt.Printf("| %s | %d | %d | %d | %d | %.1f | %.1f | %d | %.1f | %.1f | %s |\n", row.name, c.cpu.Milliseconds(), c.heap/1e6, c.descriptors, c.runs,
				float64(c.read)/1e6, float64(c.written)/1e6, c.operations, c.duration().Seconds(), c.took.Seconds(), n.note)
		}
		n.remove()
	}
}

// The computed files must be valid, and the generated index must be the one that the engine derives from them.
func TestGeneratedDirectoryEqualsItsRebuild(t *testing.T) {
	t.Parallel()
	for _, sorted := range []bool{true, false} {
		n := newSizedNode(t, t.TempDir(), 50e6, 20, sorted, false)
		keys := func() (all []string) {
			for _, kind := range []byte{indexkey.Entry, indexkey.Run} {
				must(t, scanRaw(n.e.index, []byte{kind}, []byte{kind + 1}, func(k, v []byte) (bool, error) {
					all = append(all, string(k)+string(v))
					return true, nil
				}))
			}
			return all
		}
		n.reinstall()
		generated := keys()
		n.loseIndex()
		n.start()
		if rebuilt := keys(); len(generated) < 500 || strings.Join(rebuilt, "") != strings.Join(generated, "") {
			t.Errorf("sorted %v: %d keys were generated, and differ from the %d rebuilt ones", sorted, len(generated), len(rebuilt))
		}
	}
}

// The rows check their own results. Sections are short here, so that each log has dozens.
func TestOperationsReadAFewSectionsOfEachLog(t *testing.T) {
	needsPlainBuild(t) // assertions read all runs after each change
	t.Parallel()
	const logs, sectionRuns = 10, 8
	n := newSizedNode(t, t.TempDir(), 600e6, logs, true, false)
	n.indexLimits = index.Limits{SectionRuns: sectionRuns, ChangeRuns: 200}
	n.reinstall()
	sections := map[string]int64{
		"clean start": 0, "first retention check by time": 0, "next retention check by time": 0, "first retention check by size": 0,
		"next retention check by size": 0, "DescribeLogDirs": 0, "seek by time": 2, "seek the largest timestamp": 2, "first upload": 3,
		"start after a crash": 0, "delete half the partitions": n.y.runs / logs / sectionRuns,
	}
	for _, row := range sizedRows {
		limit, selected := sections[row.name]
		if !selected {
			continue
		}
		delete(sections, row.name)
		row.prepare(n)
		c := n.measure(func() { row.run(n) })
		if c.runs > logs*limit*sectionRuns || c.descriptors > len(n.y.files)/4 {
			t.Errorf("%s has read %d of %d runs, with %d descriptors for %d files", row.name, c.runs, n.y.runs, c.descriptors, len(n.y.files))
		}
	}
	if len(sections) > 0 {
		t.Errorf("these rows do not exist: %v", sections)
	}
}
