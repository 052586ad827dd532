package clustertest

import (
	"context"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kgo"

	"github.com/streambus/streambus/backup"
	"github.com/streambus/streambus/internal/health"
	"github.com/streambus/streambus/internal/system/env"
	"github.com/streambus/streambus/internal/testing/bubble"
	"github.com/streambus/streambus/kafkaproto"
	"github.com/streambus/streambus/log"
	"github.com/streambus/streambus/objstore"
)

// heldBackup is a node whose backup, which the test runs, has a round every ten seconds.
type heldBackup struct {
	*backupTest
	fault atomic.Pointer[objstore.Fault] // of every request

	mu       sync.Mutex
	points   []time.Time
	failures []error
}

const heldInterval = 10 * time.Second

func startHeldBackup(t *testing.T) *heldBackup {
	b := &heldBackup{backupTest: &backupTest{T: t, dir: t.TempDir()}}
	b.start(env.NewMem(), "log.retention.check.interval.ms=1000")
	bucket := objstore.NewMem(env.System().Clock)
	b.fault.Store(new(objstore.Fault))
	bucket.SetFaults(func(string, string) objstore.Fault { return *b.fault.Load() })
	b.store = bucket.Store("", objstore.Options{Env: env.System(), Attempts: 4, Patience: time.Hour}) // as many attempts as a node makes
	b.options.Store = b.store
	b.options.Interval = heldInterval
	b.options.Events = backup.Events{
		Done: func(at time.Time, _ int64) {
			b.mu.Lock()
			defer b.mu.Unlock()
			b.points = append(b.points, at)
		},
		Failed: func(err error) {
			b.mu.Lock()
			defer b.mu.Unlock()
			b.failures = append(b.failures, err)
		},
	}
	ctx, cancel := context.WithCancel(t.Context())
	var running sync.WaitGroup
	running.Go(func() { backup.NewWriter(b.options).Run(ctx) })
	t.Cleanup(func() {
		cancel()
		running.Wait()
	})
	return b
}

// create returns the log of a new topic with one partition.
func (b *heldBackup) create(topic string, configs map[string]*string) *log.Log {
	_, err := kadm.NewClient(b.client).CreateTopic(b.Context(), 1, 1, configs, topic)
	b.check(err)
	p := leader(b, b.node, topic, 0)
	l, _ := p.Dir().Engine.Log(p.ID())
	return l
}

// beforeRound waits until one round has ended, and the next is due in a second. It returns that time.
func (b *heldBackup) beforeRound() time.Time {
	due := time.Now().Truncate(heldInterval).Add(2 * heldInterval)
	time.Sleep(time.Until(due) - time.Second)
	return due
}

// delayRound makes the first request of the round that is due take a while.
func (b *heldBackup) delayRound(due time.Time, delay time.Duration) {
	b.fault.Store(&objstore.Fault{Delay: delay})
	time.Sleep(time.Until(due) + time.Millisecond)
	b.fault.Store(new(objstore.Fault))
}

func (b *heldBackup) lastPoint() time.Time {
	b.mu.Lock()
	defer b.mu.Unlock()
	return b.points[len(b.points)-1]
}

// expectRejectedRound waits for the next restore point, and expects that the round at a time is none.
func (b *heldBackup) expectRejectedRound(topic string, at time.Time) {
	b.Helper()
	time.Sleep(2 * heldInterval)
	catalog, err := backup.Open(b.Context(), b.store, backup.Selection{}, nil)
	b.check(err)
	point, err := catalog.Point(b.Context(), at)
	b.check(err)
	restored, err := catalog.Topic(point, topic)
	b.check(err)
	b.check(restored.Plan(b.Context()))
	if !restored.At.Equal(at.Add(-heldInterval)) || !b.lastPoint().After(at) {
		b.Errorf("a restore to %s gets %s, and the newest point is %s", at, restored.At, b.lastPoint())
	}
	b.mu.Lock()
	defer b.mu.Unlock()
	if len(b.failures) != 1 || !strings.Contains(b.failures[0].Error(), "has not waited") {
		b.Errorf("the failures are %v", b.failures)
	}
}

func TestDeleteRecordsWaitsForARoundOnlyBriefly(t *testing.T) {
	t.Parallel()
	bubble.Test(t, func(t *testing.T) {
		b := startHeldBackup(t)
		b.create("t", nil)
		due := b.beforeRound()
		produce(b, b.client, "t", "a", "b")
		b.delayRound(due, 5*time.Second)
		b.deleteRecords("t", 1)
		time.Sleep(time.Second)
		b.expectBackup("t", due, "ab")

		due = b.beforeRound()
		produce(b, b.client, "t", "c", "d")
		b.delayRound(due, 20*time.Second)
		b.deleteRecords("t", 3)
		if waited := time.Since(due); waited > 11*time.Second {
			t.Errorf("the deletion has waited for %s", waited)
		}
		time.Sleep(10 * time.Second)
		b.expectRejectedRound("t", due)
		b.expectBackup("t", time.Time{}, "d")
	})
}

// Rounds read the logs after 8.5 s, when the next one is about to be due.
func TestPartitionsOfADeleteRecordsShareItsWait(t *testing.T) {
	t.Parallel()
	bubble.Test(t, func(t *testing.T) {
		b := startHeldBackup(t)
		offsets := kadm.Offsets{}
		for _, topic := range []string{"a", "b", "c"} {
			b.create(topic, nil)
			produce(b, b.client, topic, "x")
			offsets.AddOffset(topic, 0, 1, -1)
		}
		due := b.beforeRound()
		b.delayRound(due, 8500*time.Millisecond)
		_, err := kadm.NewClient(b.client).DeleteRecords(t.Context(), offsets)
		b.check(err)
		if waited := time.Since(due); waited < 8*time.Second || waited >= heldInterval {
			t.Errorf("the deletion has waited for %s", waited)
		}
	})
}

// A round's goroutine may begin some milliseconds after it is due.
func TestDeleteRecordsLetsADueRoundBegin(t *testing.T) {
	t.Parallel()
	bubble.Test(t, func(t *testing.T) {
		b := &backupTest{T: t}
		b.node = startNode(t, env.NewMem(), "backup.enable=true", "backup.omit.credentials=true", "remote.log.storage.url=file://"+t.TempDir())
		b.client = client(t, b.node)
		produce(b, b.client, "t", "a", "b")
		due := time.Now().Truncate(heldInterval).Add(2 * heldInterval)
		for i, after := range []time.Duration{5 * time.Millisecond, 5 * time.Second} {
			time.Sleep(time.Until(due.Add(after)))
			b.deleteRecords("t", int64(i+1))
			if got, want := time.Since(due), max(after, 500*time.Millisecond); got != want {
				t.Errorf("a deletion %s after the round was due ends after %s, want %s", after, got, want)
			}
		}
	})
}

func TestCompactionAndRetentionWaitForARoundForFiveMinutes(t *testing.T) {
	t.Parallel()
	bubble.Test(t, func(t *testing.T) {
		b := startHeldBackup(t)
		table := b.create("table", map[string]*string{"cleanup.policy": text("compact"), "segment.ms": text("1"), "min.cleanable.dirty.ratio": text("0")})
		events := b.create("events", map[string]*string{"retention.ms": text("5000"), "segment.ms": text("1")})
		update := func() {
			b.check(b.client.ProduceSync(t.Context(), &kgo.Record{Topic: "table", Key: []byte("k"), Value: []byte("v")}).FirstErr())
		}
		// run updates the key until a time, and returns how far the two logs are cleaned.
		run := func(until time.Time) (compacted, deleted kafkaproto.Offset) {
			for time.Now().Before(until) {
				time.Sleep(10 * time.Second)
				update()
			}
			compacted, err := table.CleanedEnd(0, table.Ends().Written)
			b.check(err)
			return compacted, events.Ends().Start
		}
		due := b.beforeRound()
		update()
		produce(b, b.client, "events", "a")
		b.delayRound(due, 7*time.Minute)
		compacted, deleted := run(due.Add(health.MaxBackupDelay - 20*time.Second))
		if compacted > 0 || deleted > 0 {
			t.Errorf("before the round has read them, the logs are compacted up to %d, and deleted up to %d", compacted, deleted)
		}
		compacted, deleted = run(due.Add(7 * time.Minute))
		if compacted == 0 || deleted == 0 {
			t.Errorf("after the hold has expired, the logs are compacted up to %d, and deleted up to %d", compacted, deleted)
		}
		b.expectRejectedRound("table", due)
	})
}

func TestRestorePointFollowsAnOutageWithinAnInterval(t *testing.T) {
	t.Parallel()
	for name, fault := range map[string]objstore.Fault{"a hang": {Delay: 73 * time.Second}, "errors": {Status: 503}} {
		bubble.Run(t, name, func(t *testing.T) {
			b := startHeldBackup(t)
			events := b.create("events", map[string]*string{"retention.ms": text("5000"), "segment.ms": text("1")})
			for range 8 { // at each phase of the longest step
				due := b.beforeRound()
				produce(b, b.client, "events", "a")
				b.fault.Store(&fault)
				time.Sleep(time.Until(due) + 72*time.Second)
				b.fault.Store(new(objstore.Fault))
				if ends := events.Ends(); fault.Status != 0 && ends.Start != ends.Next {
					t.Error("retention waits for rounds that fail")
				}
				back := time.Now()
				time.Sleep(heldInterval)
				if b.lastPoint().Before(back) {
					t.Fatalf("the store is back since %s, and the newest restore point is %s", back, b.lastPoint())
				}
				time.Sleep(heldInterval)
			}
		})
	}
}
