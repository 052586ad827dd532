package compat

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"math/rand/v2"
	"path/filepath"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kgo"
)

// Bounds of TestSoakOnASmallDisk. They hold after every cycle, so a leak fails a long run.
const (
	diskSoakBytes     = 256 << 20
	diskSoakRestBytes = diskSoakBytes / 2
	diskSoakBudget    = 512 << 20
	diskSoakFiles     = 200
	diskSoakTimeout   = 2 * time.Minute
	diskSoakLaggards  = 20
)

// TestSoakOnASmallDisk fills a small file system repeatedly, while topics with different retention, compaction and transactions share
// its WAL files and consumers stall. The node is killed while the disk is full or while it reclaims space. It must become writable
// again without help and lose no acknowledged record. Without DURATION it runs one cycle for each way of deleting data.
func TestSoakOnASmallDisk(t *testing.T) {
	notKafka(t)
	parallel(t)
	s := &diskSoak{t: t, disk: smallDisk(t, "tmpfs", diskSoakBytes), rng: rand.New(rand.NewPCG(runSeed(t, soakSeed), 0))}
	s.b = newBroker(t, "--set", fmt.Sprint("node.memory.bytes=", diskSoakBudget), "--set", "log.wal.file.bytes=4194304",
		"--set", "log.wal.recycle.bytes=16777216", "--set", "log.retention.check.interval.ms=500", "--set", "log.cleaner.backoff.ms=500",
		"--set", "offsets.topic.num.partitions=2", "--set", "transaction.state.log.num.partitions=2")
	s.b.dir = filepath.Join(s.disk, "data")
	s.b.start()
	s.admin = kadm.NewClient(openClient(t, s.b, backSoon...))
	for topic, configs := range map[string][]string{
		"kept":          {"retention.ms", "-1"},
		"expiring":      {"retention.bytes", "1048576", "segment.bytes", "1048576"},
		"compacted":     {"cleanup.policy", "compact", "segment.ms", "1000", "min.cleanable.dirty.ratio", "0.1"},
		"transactional": nil,
	} {
		createTopic(t, s.b, topic, 1, configs...)
		w := &soakWriter{addr: s.b.addr, topic: topic, acked: map[string]*kgo.Record{}}
		t.Cleanup(w.close)
		s.retry("first write to "+topic, w.commit)
		s.writers = append(s.writers, w)
	}
	s.commitOffset(0)
	end := time.Now().Add(runTime(t, 0))
	for cycle := 0; !t.Failed() && (cycle < 3 || time.Now().Before(end)); cycle++ {
		s.cycle(cycle)
		s.check(cycle)
	}
	s.b.verify()
}

type diskSoak struct {
	t       *testing.T
	disk    string
	rng     *rand.Rand
	b       *broker
	admin   *kadm.Client
	writers []*soakWriter
}

func (s *diskSoak) retry(what string, try func(context.Context) error) {
	s.t.Helper()
	ctx, cancel := context.WithTimeout(s.t.Context(), diskSoakTimeout)
	defer cancel()
	for err := try(ctx); err != nil; err = try(ctx) {
		if time.Sleep(50 * time.Millisecond); ctx.Err() != nil {
			s.t.Fatalf("%s: %v", what, err)
		}
	}
}

func (s *diskSoak) commitOffset(offset int) {
	s.retry("commit an offset", func(ctx context.Context) error {
		var offsets kadm.Offsets
		offsets.AddOffset("kept", 0, int64(offset), -1)
		return s.admin.CommitAllOffsets(ctx, "group", offsets)
	})
}

// cycle fills the disk and frees it again under load.
func (s *diskSoak) cycle(n int) {
	var stop atomic.Bool
	var writing sync.WaitGroup
	defer writing.Wait()
	defer stop.Store(true)
	for _, w := range s.writers {
		writing.Go(func() { w.run(s.t.Context(), &stop) })
	}
	bulk := fmt.Sprint("bulk-", n)
	createTopic(s.t, s.b, bulk, 1)
	producer := openWire(s.t, s.b.addr)
	defer producer.close()
	batches := fillUp(s.t, producer, bulk, recordBatch(randomBytes(100_000)))
	for range diskSoakLaggards {
		laggard := openWire(s.t, s.b.addr)
		defer laggard.close()
		req := fetchRequest(bulk, 0, int64(s.rng.IntN(batches/10+1)))
		req.Topics[0].Partitions[0].PartitionMaxBytes = 8 << 20 // more than the sockets take
		if _, err := laggard.send(req); err != nil {
			s.t.Fatal(err)
		}
	}
	s.commitOffset(n + 1)
	kill := n
	if n >= 2 {
		kill = s.rng.IntN(8) // most processes live for several cycles
	}
	if kill == 0 {
		s.restart()
	}
	s.retry("delete the data of "+bulk, func(ctx context.Context) error { return s.deleteData(ctx, bulk, n) })
	if kill == 1 {
		time.Sleep(time.Duration(s.rng.IntN(1500)) * time.Millisecond) // anywhere in the deletion
		s.restart()
	}
	s.retry("reclaim disk space", func(context.Context) error {
		if used := s.usedBytes(); used > diskSoakRestBytes {
			return fmt.Errorf("%d MiB are in use", used>>20)
		}
		return nil
	})
}

func (s *diskSoak) restart() {
	s.checkResources("before kill -9")
	s.b.kill9()
	s.b.start()
}

func (s *diskSoak) deleteData(ctx context.Context, topic string, cycle int) error {
	switch cycle % 3 {
	case 0:
		_, err := s.admin.DeleteTopic(ctx, topic)
		if errors.Is(err, kerr.UnknownTopicOrPartition) { // an earlier attempt succeeded
			return nil
		}
		return err
	case 1:
		results, err := s.admin.AlterTopicConfigs(ctx, []kadm.AlterConfig{{Name: "retention.ms", Value: kadm.StringPtr("1")}}, topic)
		if err != nil {
			return err
		}
		return results[0].Err
	}
	return s.deleteRecords(ctx, topic, -1)
}

func (s *diskSoak) deleteRecords(ctx context.Context, topic string, before int64) error {
	var offsets kadm.Offsets
	offsets.AddOffset(topic, 0, before, -1)
	results, err := s.admin.DeleteRecords(ctx, offsets)
	return errors.Join(err, results.Error())
}

func (s *diskSoak) usedBytes() int64 {
	free, err := freeBytes(s.disk)
	if err != nil {
		s.t.Fatal(err)
	}
	return diskSoakBytes - free
}

func (s *diskSoak) checkResources(when string) {
	peak := memory(s.t, s.b.pid(), "VmHWM")
	files := openFiles(s.t, s.b.pid())
	s.t.Logf("%s: peak memory %d MiB, %d descriptors, %d MiB on disk", when, peak>>20, files, s.usedBytes()>>20)
	if peak > diskSoakBudget || files > diskSoakFiles {
		s.t.Errorf("want at most %d MiB and %d descriptors", diskSoakBudget>>20, diskSoakFiles)
	}
}

// check verifies that all topics are writable and complete. The writers are stopped.
func (s *diskSoak) check(cycle int) {
	for _, w := range s.writers {
		s.retry("write to "+w.topic, w.commit)
		const window = 3000 // offsets; bounds the live data, and is less than retention.bytes keeps
		if start := w.last - window; start > 0 && w.topic != "compacted" {
			maps.DeleteFunc(w.acked, func(_ string, r *kgo.Record) bool { return r.Offset < start })
			if w.topic != "expiring" {
				s.retry("trim "+w.topic, func(ctx context.Context) error { return s.deleteRecords(ctx, w.topic, start) })
			}
		}
		if err := w.verify(s.t.Context()); err != nil {
			s.t.Errorf("cycle %d, topic %s: %v", cycle, w.topic, err)
		}
	}
	s.retry("fetch the committed offset", func(ctx context.Context) error {
		offsets, err := s.admin.FetchOffsets(ctx, "group")
		if got, _ := offsets.Lookup("kept", 0); err == nil && got.At != int64(cycle+1) {
			return fmt.Errorf("got %d, want %d", got.At, cycle+1)
		}
		return err
	})
	s.checkResources(fmt.Sprint("cycle ", cycle))
}

// soakWriter writes one record at a time to a topic with one partition.
type soakWriter struct {
	addr   string
	topic  string
	client *kgo.Client // nil after an error
	count  int
	acked  map[string]*kgo.Record // the last acknowledged record of each key
	last   int64                  // the last acknowledged offset
}

func (w *soakWriter) close() {
	if w.client != nil {
		w.client.Close()
		w.client = nil
	}
}

func (w *soakWriter) run(ctx context.Context, stop *atomic.Bool) {
	for !stop.Load() {
		pause := 5 * time.Millisecond
		if w.write(ctx, w.topic == "transactional" && w.count%3 == 0) != nil { // the disk is full, or the node is down
			pause = 100 * time.Millisecond
		}
		time.Sleep(pause)
	}
}

func (w *soakWriter) commit(ctx context.Context) error { return w.write(ctx, false) }

func (w *soakWriter) write(ctx context.Context, abort bool) error {
	w.count++
	key := w.count
	if w.topic == "compacted" {
		key %= 50
	}
	r := &kgo.Record{Topic: w.topic, Key: fmt.Append(nil, key), Value: fmt.Appendf(nil, "abort=%v %0200d", abort, w.count)}
	if err := w.produce(ctx, r, abort); err != nil {
		w.close()
		return err
	}
	if !abort {
		w.acked[string(r.Key)] = r
		w.last = r.Offset
	}
	return nil
}

func (w *soakWriter) produce(ctx context.Context, r *kgo.Record, abort bool) (err error) {
	transactional := w.topic == "transactional"
	if w.client == nil {
		opts := append([]kgo.Opt{kgo.SeedBrokers(w.addr), kgo.ProducerLinger(0), kgo.ProducerBatchCompression(kgo.NoCompression())}, backSoon...)
		if transactional {
			opts = append(opts, kgo.TransactionalID("soak"))
		}
		if w.client, err = kgo.NewClient(opts...); err != nil {
			return err
		}
	}
	ctx, cancel := context.WithTimeout(ctx, diskSoakTimeout/4)
	defer cancel()
	if transactional {
		if err := w.client.BeginTransaction(); err != nil {
			return err
		}
	}
	done := make(chan error, 1)
	w.client.Produce(ctx, r, func(_ *kgo.Record, err error) { done <- err })
	select {
	case err = <-done:
	case <-ctx.Done(): // an idempotent producer does not give up a batch in flight
		err = ctx.Err()
	}
	if err != nil || !transactional {
		return err
	}
	return w.client.EndTransaction(ctx, kgo.TransactionEndTry(!abort))
}

// verify reads the topic. Each acknowledged record must be at its offset, unless compaction has kept a later value of its key.
func (w *soakWriter) verify(ctx context.Context) error {
	ctx, cancel := context.WithTimeout(ctx, diskSoakTimeout)
	defer cancel()
	client, err := kgo.NewClient(kgo.SeedBrokers(w.addr), kgo.ConsumeTopics(w.topic), kgo.FetchIsolationLevel(kgo.ReadCommitted()),
		kgo.ConsumeResetOffset(kgo.NewOffset().AtStart()))
	if err != nil {
		return err
	}
	defer client.Close()
	missing := maps.Clone(w.acked)
	for offset := int64(-1); offset < w.last; {
		fetches := client.PollFetches(ctx)
		if ctx.Err() != nil {
			return fmt.Errorf("read to offset %d of %d: %w", offset, w.last, ctx.Err())
		}
		for _, r := range fetches.Records() {
			offset = r.Offset
			if strings.HasPrefix(string(r.Value), "abort=true") {
				return fmt.Errorf("aborted record at offset %d is visible", offset)
			}
			want := missing[string(r.Key)]
			if want != nil && (offset == want.Offset && string(r.Value) == string(want.Value) || offset > want.Offset && w.topic == "compacted") {
				delete(missing, string(r.Key))
			}
		}
	}
	var lost []error
	for key, r := range missing {
		lost = append(lost, fmt.Errorf("acknowledged record %s at offset %d is missing", key, r.Offset))
	}
	return errors.Join(lost[:min(len(lost), 10)]...)
}
