package clustertest

import (
	"context"
	"errors"
	"os"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kgo"

	"github.com/streambus/streambus/backup"
	"github.com/streambus/streambus/controller"
	"github.com/streambus/streambus/internal/system/env"
	"github.com/streambus/streambus/internal/testing/bubble"
	"github.com/streambus/streambus/internal/testing/steppedclock"
	"github.com/streambus/streambus/kafkaproto"
	"github.com/streambus/streambus/objstore"
)

// An abort marker and a tombstone are written and expire between two rounds of the backup, as during an outage of the object store.
func TestBackupOvertakenByCompaction(t *testing.T) {
	t.Parallel()
	bubble.Test(t, func(t *testing.T) {
		check := func(err error) {
			t.Helper()
			if err != nil {
				t.Fatal(err)
			}
		}
		ctx := t.Context()
		n := startNode(t, env.NewMem(), "transaction.state.log.num.partitions=1")
		_, err := adminOf(t, n).CreateTopic(ctx, 1, 1, map[string]*string{
			"cleanup.policy": text("compact"), "segment.ms": text("1"), "delete.retention.ms": text("0"), "min.cleanable.dirty.ratio": text("0"),
		}, "table")
		check(err)
		store := objstore.NewMem(env.System().Clock).Store("", objstore.Options{Env: env.System(), Attempts: 1})
		var stop context.CancelFunc
		writer := backup.NewWriter(backup.Options{
			Env: env.System(), Store: store, NodeID: n.ID, Partitions: n.Partitions, Image: n.Quorum().Image, Leads: func() bool { return true },
			Interval: 50 * time.Millisecond, Whole: time.Hour, Keep: time.Hour, Events: backup.Events{Done: func(time.Time, int64) { stop() }},
		})
		round := func() {
			limited, cancel := context.WithTimeout(ctx, time.Minute)
			defer cancel()
			stop = cancel
			writer.Run(limited)
		}
		write := func(c *kgo.Client, key string, value []byte) {
			check(c.ProduceSync(ctx, &kgo.Record{Topic: "table", Key: []byte(key), Value: value}).FirstErr())
		}
		plain := client(t, n)
		txn := client(t, n, kgo.TransactionalID("x"))
		write(plain, "deleted", []byte("v"))
		check(txn.BeginTransaction())
		write(txn, "aborted", []byte("v"))
		round()

		check(txn.EndTransaction(ctx, kgo.TryAbort))
		write(plain, "deleted", nil)
		check(txn.BeginTransaction())
		write(txn, "kept", []byte("v"))
		check(txn.EndTransaction(ctx, kgo.TryCommit))
		p := leader(t, n, "table", 0)
		l, _ := p.Dir().Engine.Log(p.ID())
		await(t, "the abort marker expires", []*Node{n}, func(*controller.Image) bool {
			write(plain, "kept", []byte("v"))
			check(p.Dir().Engine.Clean())
			aborted, err := l.Aborted(0, l.Ends().Written)
			return err == nil && len(aborted) == 0
		})
		time.Sleep(2 * time.Minute) // without backup.enable, a round right after the compaction has a gap
		round()

		catalog, err := backup.Open(ctx, store, backup.Selection{Cluster: n.Quorum().Image().ClusterID()}, nil)
		check(err)
		point, err := catalog.Point(ctx, time.Time{})
		check(err)
		topic, err := catalog.Topic(point, "table")
		check(err)
		var keys []string
		check(topic.Read(ctx, env.System(), t.TempDir(), func(_ int32, r kafkaproto.Record) error {
			if r.Value != nil {
				keys = append(keys, string(r.Key))
			}
			return nil
		}))
		if !slices.Equal(slices.Compact(keys), []string{"kept"}) {
			t.Errorf("restored keys %q, want only kept", keys)
		}
	})
}

func TestBackupReplacesExpiredFullCopy(t *testing.T) {
	t.Parallel()
	bubble.Test(t, func(t *testing.T) {
		ctx := t.Context()
		n, o := startOnCall(t, env.NewMem())
		o.must("POST /v1/topics/orders/records", "old")
		bucket := objstore.NewMem(env.System().Clock)
		store := bucket.Store("", objstore.Options{Env: env.System(), Attempts: 1})
		var failures []error
		writer := backup.NewWriter(backup.Options{
			Env: env.System(), Store: store, NodeID: n.ID, Partitions: n.Partitions, Image: n.Quorum().Image, Leads: func() bool { return true },
			Interval: time.Minute, Whole: time.Hour, Keep: time.Hour, Events: backup.Events{Failed: func(err error) { failures = append(failures, err) }},
		})
		run := func(d time.Duration) {
			limited, cancel := context.WithTimeout(ctx, d+time.Second)
			defer cancel()
			writer.Run(limited)
		}
		run(3 * time.Minute)
		o.check(errors.Join(failures...))
		chunks := slices.DeleteFunc(bucket.Names(""), func(name string) bool { return !strings.Contains(name, "/backup/data/") })
		o.check(store.Delete(ctx, slices.Min(chunks)))
		run(6 * time.Minute)

		catalog, err := backup.Open(ctx, store, backup.Selection{Cluster: n.Quorum().Image().ClusterID()}, nil)
		o.check(err)
		point, err := catalog.Point(ctx, time.Time{})
		o.check(err)
		topic, err := catalog.Topic(point, "orders")
		o.check(err)
		restored := 0
		o.check(topic.Read(ctx, env.System(), t.TempDir(), func(int32, kafkaproto.Record) error { restored++; return nil }))
		if restored != 1 || len(failures) != 1 {
			t.Errorf("restored %d records, with the failures %v; want one of each", restored, failures)
		}
	})
}

func TestNewestRestorePointHasAllRecordsAfterClockSteps(t *testing.T) {
	t.Parallel()
	bubble.Test(t, func(t *testing.T) {
		b := &backupTest{T: t}
		disk := env.NewMem()
		var clock steppedclock.Clock
		b.store = objstore.NewMem(env.System().Clock).Store("", objstore.Options{Env: env.System(), Attempts: 1})
		start := func() {
			b.node = startNode(t, disk)
			b.client = client(t, b.node, kgo.ProducerBatchCompression(kgo.NoCompression()))
			b.writer = nil
			b.options = backup.Options{
				Env: env.System(), Store: b.store, NodeID: 1, Partitions: b.node.Partitions, Image: b.node.Quorum().Image, Leads: func() bool { return true },
				Interval: time.Second, Whole: 1000 * 24 * time.Hour, Keep: time.Hour,
				Events: backup.Events{Done: func(at time.Time, bytes int64) { b.done(at, bytes) }},
			}
			b.options.Env.Clock = &clock
		}
		start()
		b.produceLarge("t", "a")
		first, full := b.round()
		want := "a"
		for i, step := range []time.Duration{6 * time.Hour, -6 * time.Hour, -400 * 24 * time.Hour, 400 * 24 * time.Hour, time.Minute, -time.Hour} {
			clock.Step(step)
			if i%3 == 2 {
				stopNode(t, b.node)
				start()
			}
			produce(t, b.client, "t", "x")
			want += "x"
			at, size := b.round()
			if size > full/2 {
				t.Errorf("the round after a step of %v has %d bytes of %d", step, size, full)
			}
			b.expectBackup("t", time.Time{}, want)
			b.expectBackup("t", at, want)
			b.expectBackup("t", first, "a")
		}
		b.expectVerified()
	})
}

func TestBackupNeedsAKeyOrOmitsCredentials(t *testing.T) {
	t.Parallel()
	for setting, want := range map[string]string{
		"backup.omit.credentials=false": "set backup.key.file to the same secret on all nodes, or set backup.omit.credentials=true",
		"backup.key.file=key":           "remove backup.key.file",
	} {
		_, err := tryNode(t, env.NewMem(), "backup.enable=true", "remote.log.storage.url=file://"+t.TempDir(), "backup.omit.credentials=true", setting)
		if err == nil || !strings.Contains(err.Error(), want) {
			t.Errorf("with %s, the start returns %v", setting, err)
		}
	}
}

func TestBackupContinuesAfterItsDirectoryWasAbsent(t *testing.T) {
	b := newBackupTest(t)
	b.start(env.NewMem())
	dir := t.TempDir() + "/store" // only the test's writer uses it
	b.check(os.Mkdir(dir, 0o700))
	var err error
	b.store, err = objstore.Open("file://"+dir, objstore.Options{Env: env.System(), Attempts: 1})
	b.check(err)
	b.options.Store = b.store
	b.options.Env.FS = env.NewOSFS()
	b.options.StateDir = t.TempDir()
	failed := func(error) {}
	b.options.Events.Failed = func(err error) { failed(err) }
	awaitFailure := func(want string) {
		t.Helper()
		ctx, cancel := context.WithCancel(t.Context())
		defer cancel()
		b.done = func(time.Time, int64) {
			t.Error("a round has succeeded without the store")
			cancel()
		}
		failed = func(err error) {
			if strings.Contains(err.Error(), want) {
				cancel()
			}
		}
		b.writer.Run(ctx)
		failed = func(error) {}
	}
	b.produceLarge("t", "a")
	_, full := b.round()

	b.check(os.Rename(dir, dir+".away"))
	produce(t, b.client, "t", "b")
	awaitFailure("check that the directory exists")
	b.check(os.Mkdir(dir, 0o700))
	awaitFailure("mount the directory")
	running := b.writer
	b.writer = backup.NewWriter(b.options) // as after a reboot
	awaitFailure("mount the directory")
	b.writer = running
	b.check(errors.Join(os.RemoveAll(dir), os.Rename(dir+".away", dir)))
	if _, size := b.round(); size > full/2 {
		t.Errorf("the next round has %d bytes, and the full copy had %d", size, full)
	}
	b.expectBackup("t", time.Time{}, "ab")

	// The remedy for a directory that was emptied on purpose.
	b.check(errors.Join(os.RemoveAll(dir), os.MkdirAll(dir+"/backups", 0o700), os.WriteFile(dir+"/backups/"+b.node.Quorum().Image().ClusterID(), nil, 0o600)))
	b.round()
	b.expectBackup("t", time.Time{}, "ab")
}
