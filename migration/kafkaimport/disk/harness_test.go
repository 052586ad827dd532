package disk

import (
	"fmt"
	"maps"
	"slices"
	"strings"
	"sync/atomic"
	"syscall"
	"testing"

	"github.com/streambus/streambus/internal/config"
	"github.com/streambus/streambus/internal/system/env"
	"github.com/streambus/streambus/kafkaproto"
	"github.com/streambus/streambus/log"
	"github.com/streambus/streambus/migration/kafkaimport"
	kafka "github.com/streambus/streambus/migration/kafkaimport/kafkatest"
)

// Node 1 has its metadata in /k/a, and one partition in /k/b.
const orders = "/k/b/orders-0"

var ordersID = kafkaproto.TopicPartition{Topic: kafka.ID("orders")}

// whole is how describe shows that partition.
const whole = "0:a 1:b 2:c 4:e 5:f end=6 aborted=1-3 open=5"

func file(offset kafkaproto.Offset, suffix string) string {
	return orders + "/" + kafkaimport.FileName(offset, suffix)
}

func batch(offset kafkaproto.Offset, producer kafkaproto.ProducerID, value string) kafkaproto.Batch {
	return kafka.Batch(offset, 2, producer, []byte(value))
}

func metadata(more ...[]byte) [][]byte {
	return slices.Concat([][]byte{kafka.Feature("metadata.version", 21), kafka.Broker(1, 7, "/k/b")}, kafka.Topic("orders", 3, []int32{1}, []int32{1}), more)
}

func stoppedKafka() kafka.Files {
	abort := kafkaproto.ControlBatch(kafkaproto.ControlAbort, 7, 0, 0, kafka.Time)
	abort.SetBaseOffset(3)
	abort.SetPartitionLeaderEpoch(2)
	f := kafka.Files{
		orders + "/" + topicIDFile: kafkaimport.EncodeTopicID(ordersID.Topic), orders + "/" + epochsFile: []byte("0\n1\n2 0\n"),
		file(2, ".txnindex"): kafka.Fields(int16(0), int64(7), int64(1), int64(3), int64(4)),
		file(2, ".snapshot"): kafka.ProducerSnapshot(7, 1, 1), file(6, ".snapshot"): kafka.ProducerSnapshot(7, 5, 5),
	}
	f.AddDirectory("/k/a", 1)
	f.AddDirectory("/k/b", 1)
	f.AddMetadata("/k/a", metadata()...)
	f.AddSegment(orders, batch(0, -1, "a"), batch(1, 7, "b"))
	f.AddSegment(orders, batch(2, -1, "c"), abort)
	f.AddSegment(orders, batch(4, -1, "e"), batch(5, 7, "f"))
	return f
}

func check(t *testing.T, err error) {
	t.Helper()
	if err != nil {
		t.Fatal(err)
	}
}

func refused(t *testing.T, err error, why string) {
	t.Helper()
	if err == nil || !strings.Contains(err.Error(), why) || strings.Contains(err.Error(), "\n") {
		t.Fatalf("want one line with %q, got %v", why, err)
	}
}

func layoutWith(t *testing.T, files kafka.Files) (*Layout, *failingFS) {
	t.Helper()
	f := &failingFS{MemFS: env.NewMem()}
	check(t, files.Write(f))
	e := env.System()
	e.FS = f
	return &Layout{env: e, config: configWith(t), node: 1, broker: true, dirs: []string{"/k/a", "/k/b"}, metadataDir: "/k/a", controller: true}, f
}

func configWith(t *testing.T, settings ...string) *config.Config {
	t.Helper()
	c, _, err := config.Load(config.Sources{Set: settings})
	check(t, err)
	return c
}

// filesIn reads all below some directories, but for Kafka's locks.
func filesIn(f env.FS, dirs ...string) kafka.Files {
	all := kafka.Files{}
	for _, dir := range dirs {
		names, _ := f.List(dir)
		for _, name := range names {
			if path := dir + "/" + name; isDir(f, path) {
				maps.Copy(all, filesIn(f, path))
			} else if name != lockFile {
				all[path], _ = f.ReadFile(path)
			}
		}
	}
	return all
}

func sameFiles(t *testing.T, got, want kafka.Files) {
	t.Helper()
	if !maps.EqualFunc(got, want, slices.Equal) {
		t.Fatalf("files were changed: %q", slices.Sorted(maps.Keys(got)))
	}
}

// serve opens an import as a node does.
func serve(t *testing.T, l *Layout, use func(*Imported, *log.Log)) {
	t.Helper()
	im, err := l.Open()
	check(t, err)
	defer im.Close()
	d, err := log.OpenDirectory(l.env, im.Dirs[1], 1)
	check(t, err)
	defer d.Close()
	e, err := log.Open(log.Options{Directory: d, Env: l.env, FileBytes: 1 << 20})
	check(t, err)
	defer e.Close()
	partition, err := e.CreateLog(ordersID, log.LogConfig{})
	check(t, err)
	use(im, partition)
}

func describe(t *testing.T, l *log.Log) (text string) {
	t.Helper()
	in := &batchReader{log: l, end: l.Ends().Next}
	for b, err := in.peek(); b != nil || err != nil; b, err = in.peek() {
		check(t, err)
		check(t, kafkaproto.Records(b, func(r kafkaproto.Record) error {
			if !b.IsControl() {
				text += fmt.Sprintf("%d:%s ", r.Offset, r.Value)
			}
			return nil
		}))
		in.skip(b)
	}
	text += fmt.Sprint("end=", in.end)
	aborted, err := l.Aborted(l.Ends().Start, in.end)
	check(t, err)
	for _, a := range aborted {
		text += fmt.Sprintf(" aborted=%d-%d", a.First, a.Last)
	}
	if first, _, ok := l.FirstUnstable(); ok {
		text += fmt.Sprint(" open=", first)
	}
	return text
}

// imported imports, and describes the partition.
func imported(t *testing.T, l *Layout, o ImportOptions) (text string) {
	t.Helper()
	_, err := l.Import(o)
	check(t, err)
	serve(t, l, func(_ *Imported, partition *log.Log) { text = describe(t, partition) })
	return text
}

// failingFS fails all changes from one on, which leaves what a kill leaves. With full, files can still be removed.
type failingFS struct {
	*env.MemFS
	failAt, changes atomic.Int64 // failAt 0: never
	full            bool
	link            func(from, to string) error
}

func (f *failingFS) failFrom(n int64) {
	f.changes.Store(0)
	f.failAt.Store(n)
}

func (f *failingFS) change(do func() error) error {
	if at := f.failAt.Load(); at > 0 && f.changes.Add(1) >= at {
		return syscall.ENOSPC
	}
	return do()
}

func (f *failingFS) Create(name string) (file env.File, err error) {
	err = f.change(func() error { file, err = f.MemFS.Create(name); return err })
	return file, err
}

func (f *failingFS) WriteFileAtomic(name string, data []byte) error {
	return f.change(func() error { return f.MemFS.WriteFileAtomic(name, data) })
}

func (f *failingFS) MkdirAll(dir string) error {
	return f.change(func() error { return f.MemFS.MkdirAll(dir) })
}

func (f *failingFS) Rename(from, to string) error {
	return f.change(func() error { return f.MemFS.Rename(from, to) })
}

func (f *failingFS) Link(from, to string) error {
	if f.link != nil && f.link(from, to) != nil {
		return f.link(from, to)
	}
	return f.change(func() error { return f.MemFS.Link(from, to) })
}

func (f *failingFS) RemoveAll(name string) error {
	if f.full {
		return f.MemFS.RemoveAll(name)
	}
	return f.change(func() error { return f.MemFS.RemoveAll(name) })
}
