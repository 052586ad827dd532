package coordinator

import (
	"fmt"
	"math/rand/v2"
	"sync"
	"sync/atomic"
	"syscall"
	"testing"
	"testing/synctest"
	"time"

	"github.com/cockroachdb/pebble/v2/vfs"

	"github.com/streambus/streambus/controller"
	"github.com/streambus/streambus/internal/machine"
	"github.com/streambus/streambus/internal/system/env"
	"github.com/streambus/streambus/internal/testing/testwait"
	"github.com/streambus/streambus/kafkaproto"
	"github.com/streambus/streambus/partition"
)

var errNoSpace = error(syscall.ENOSPC)

func TestReplyWaitsForHighWatermark(t *testing.T) {
	testwait.Bubble(t, func(t *testing.T) {
		n := startNode(t, nil)
		n.topic(1)
		n.submit(0, set{"a", "1"}).ok(int64(0))
		release := n.holdSyncs()
		write := n.submit(0, set{"a", "2"})
		read := n.submit(0, get("a")) // reads uncommitted state
		p := n.part(0)
		testwait.Idle(t, "the record is written", func() bool { return p.Status().Written == 2 })
		write.pending()
		read.pending()
		release()
		write.ok(int64(1))
		read.ok("2")
		n.submit(0, get("a")).ok("2")
	})
}

func TestReadOfCommittedStateRepliesImmediately(t *testing.T) {
	testwait.Bubble(t, func(t *testing.T) {
		n := startNode(t, nil)
		n.topic(1)
		n.submit(0, set{"a", "1"}).ok(int64(0))
		n.holdSyncs()
		n.submit(0, get("a")).ok("1")
	})
}

func TestWithoutTheTopicThereIsNoCoordinator(t *testing.T) {
	testwait.Bubble(t, func(t *testing.T) {
		n := startNode(t, nil)
		n.submit(0, get("a")).fails(kafkaproto.ErrCoordinatorNotAvailable)
		if _, ok := n.host.Partitions(); ok {
			t.Error("a topic that does not exist has partitions")
		}
		n.topic(3)
		if count, ok := n.host.Partitions(); count != 3 || !ok {
			t.Errorf("the topic has %d partitions, want 3", count)
		}
		n.submit(3, get("a")).fails(kafkaproto.ErrCoordinatorNotAvailable)
		n.submit(-1, get("a")).fails(kafkaproto.ErrCoordinatorNotAvailable)
		n.submit(2, get("a")).ok("")
		id, _ := n.img.Topic(topicName)
		n.applyEvents(&controller.TopicDeleted{ID: id.ID})
		n.submit(2, get("a")).fails(kafkaproto.ErrCoordinatorNotAvailable)
	})
}

func TestAMachineIsLoadedFromItsLog(t *testing.T) {
	testwait.Bubble(t, func(t *testing.T) {
		n := startNode(t, nil)
		n.topic(2)
		for i := range 100 {
			n.submit(0, set{fmt.Sprint(i), "x"}).ok(int64(i))
		}
		n.submit(1, two{"k", "y"}).ok(int64(1))
		n.restart(n.mem.CrashClone(vfs.CrashCloneCfg{}))
		if got := n.request(0, count{}); got != 100 {
			t.Errorf("%v records were replayed, want 100", got)
		}
		if got := n.request(1, get("k2")); got != "y" {
			t.Errorf("k2 is %q, want y", got)
		}
		if got := n.request(0, set{"100", "x"}); got != int64(100) {
			t.Errorf("the next record has offset %v, want 100", got)
		}
	})
}

func TestMachineSeesLatestPublishedValue(t *testing.T) {
	testwait.Bubble(t, func(t *testing.T) {
		n := startNode(t, nil)
		n.host.Publish(news("old"))
		n.host.Publish(news("first"))
		n.topic(2)
		n.submit(0, getPublished{}).ok("[first] 1")
		n.host.Publish(news("second"))
		n.host.Publish(news("third"))
		n.submit(0, getPublished{}).ok("[first third] 1")
		n.submit(0, getPublished{}).ok("[first third] 1")
		n.submit(0, crash{}).fails(kafkaproto.ErrUnknownServerError)
		if got := n.request(0, getPublished{}); got != "[third] 1" {
			t.Errorf("the machine that was loaded anew knows %v", got)
		}
		n.submit(1, getPublished{}).ok("[first third] 1")
	})
}

func TestRecordsOfOneIterationAreAppendedTogether(t *testing.T) {
	testwait.Bubble(t, func(t *testing.T) {
		var batches, steps atomic.Int64
		n := startNode(t, nil)
		n.host.o.Events.Appended = func(_ int32, _, s int) { batches.Add(1); steps.Add(int64(s)) }
		n.topic(1)
		s := n.host.view.Load().shards[0]
		s.mu.Lock()
		s.running = true // claim the loop, so that inputs accumulate
		s.mu.Unlock()
		var replies []*reply
		for i := range 50 {
			replies = append(replies, n.submit(0, set{fmt.Sprint(i), "x"}))
		}
		s.run(handedOver)
		for i, r := range replies {
			r.ok(int64(i))
		}
		if batches.Load() != 1 || steps.Load() != 50 {
			t.Errorf("%d steps were appended in %d batches, want 50 in 1", steps.Load(), batches.Load())
		}
	})
}

func TestLoadRestoresTransactions(t *testing.T) {
	testwait.Bubble(t, func(t *testing.T) {
		n := startNode(t, nil)
		n.topic(1)
		open, done, undone := machine.Producer{ID: 1}, machine.Producer{ID: 2, Epoch: 3}, machine.Producer{ID: 4}
		for i, p := range []machine.Producer{open, done, undone} {
			n.submit(0, inTxn{p, fmt.Sprint("txn", i), "x"}).ok("pending")
		}
		n.submit(0, set{"plain", "x"}).ok(int64(3))
		for _, m := range []struct {
			p      machine.Producer
			commit bool
		}{{done, true}, {undone, false}} {
			done := make(chan error, 1)
			n.host.AppendMarker(0, markerOf(m.p, 7, m.commit), func(err error) { done <- err })
			n.must(<-done)
		}
		look := func() {
			t.Helper()
			for key, want := range map[string]string{"txn0": "", "txn1": "x", "txn2": "", "plain": "x"} {
				if got := n.request(0, get(key)); got != want {
					t.Errorf("%s is %q, want %q", key, got, want)
				}
			}
		}
		look()
		n.restart(n.mem.CrashClone(vfs.CrashCloneCfg{}))
		look()
		markerErr := make(chan error, 1)
		n.host.AppendMarker(0, markerOf(open, 8, true), func(err error) { markerErr <- err })
		n.must(<-markerErr)
		if got := n.request(0, get("txn0")); got != "x" {
			t.Errorf("txn0 is %q after its commit, want x", got)
		}
		markerErr = make(chan error, 1)
		n.host.AppendMarker(0, markerOf(done, 6, true), func(err error) { markerErr <- err }) // from an older coordinator
		if err := <-markerErr; kafkaproto.Code(err) != kafkaproto.ErrTransactionCoordinatorFenced.Num {
			t.Errorf("a marker of an old coordinator: %v, want TRANSACTION_COORDINATOR_FENCED", err)
		}
		if len(n.failed()) > 0 {
			t.Errorf("a refused marker made the shard fail: %v", n.failed())
		}
	})
}

func TestRejectedAppendReloadsMachine(t *testing.T) {
	testwait.Bubble(t, func(t *testing.T) {
		n := startNode(t, nil)
		n.topic(1)
		n.submit(0, set{"a", "1"}).ok(int64(0))
		pending := n.submit(0, wait("bell"))
		n.applyEvents(n.changed(func(p *controller.Partition) { // the ISR has one replica, and the minimum is two
			p.LeaderEpoch--
			p.Replicas = []int32{1, 2}
		})...)
		n.applyEvents(&controller.ConfigChanged{Resource: controller.ConfigResource{Kind: controller.TopicConfig, Name: topicName},
			Key: "min.insync.replicas", Value: ptr("2")})
		n.submit(0, set{"a", "2"}).fails(kafkaproto.ErrCoordinatorNotAvailable)
		pending.fails(kafkaproto.ErrNotCoordinator)
		if got := n.request(0, get("a")); got != "1" {
			t.Errorf("a is %v after the append failed, want 1", got)
		}
		if len(n.failed()) != 1 || n.loaded() != "0:0 0:1" {
			t.Errorf("failures %v, loads %q", n.failed(), n.loaded())
		}
	})
}

func ptr(s string) *string { return &s }

func TestFullDiskFailsUnwrittenRecords(t *testing.T) {
	testwait.Bubble(t, func(t *testing.T) {
		n := startNode(t, nil)
		n.topic(1)
		n.submit(0, set{"a", "1"}).ok(int64(0))
		n.faults.Change(func(h *env.FaultHooks) {
			h.WriteVAt = func(string, int64, int) (int, error) { return 0, errNoSpace }
		})
		n.submit(0, set{"a", "2"}).fails(kafkaproto.ErrNotCoordinator)
		n.faults.Change(func(h *env.FaultHooks) { h.WriteVAt = nil })
		if got := n.request(0, get("a")); got != "1" {
			t.Errorf("a is %v after the write failed, want 1", got)
		}
	})
}

func TestForeignAppendReloadsMachine(t *testing.T) {
	testwait.Bubble(t, func(t *testing.T) {
		n := startNode(t, nil)
		n.topic(1)
		n.submit(0, set{"a", "1"}).ok(int64(0))
		b := kafkaproto.NewBuilder()
		b.Append(kafkaproto.Record{Key: []byte("a"), Value: []byte("foreign")})
		batch, err := b.Batch()
		n.must(err)
		done := make(chan partition.AppendResult, 1)
		n.part(0).Append(partition.AppendRequest{Records: batch, Acks: -1, Timeout: time.Minute, CurrentLeaderEpoch: -1, Client: true, Version: 9,
			Done: func(r partition.AppendResult) { done <- r }})
		n.must((<-done).Err)
		n.submit(0, set{"b", "2"}).fails(kafkaproto.ErrNotCoordinator)
		if got := n.request(0, get("a")); got != "foreign" {
			t.Errorf("a is %v, want what was written past the machine", got)
		}
		if got := n.request(0, set{"c", "3"}); got != int64(3) { // the record of b is in the log
			t.Errorf("the next offset is %v, want 3", got)
		}
	})
}

func TestLostLeadershipFailsPendingRequests(t *testing.T) {
	testwait.Bubble(t, func(t *testing.T) {
		n := startNode(t, nil)
		n.topic(1)
		joined := n.submit(0, wait("bell"))
		release := n.holdSyncs()
		parked := n.submit(0, set{"a", "1"})
		n.lead(2)
		parked.fails(kafkaproto.ErrNotCoordinator)
		joined.fails(kafkaproto.ErrNotCoordinator)
		n.submit(0, get("a")).fails(kafkaproto.ErrNotCoordinator)
		release()
		n.lead(1)
		if got := n.request(0, get("a")); got != "1" {
			t.Errorf("a is %q, want 1: the record was in the log", got)
		}
		parked.pending()
	})
}

func TestANewLeaderEpochIsANewShard(t *testing.T) {
	testwait.Bubble(t, func(t *testing.T) {
		n := startNode(t, nil)
		n.topic(1)
		n.submit(0, set{"a", "1"}).ok(int64(0))
		joined := n.submit(0, wait("bell"))
		n.lead(1)
		joined.fails(kafkaproto.ErrNotCoordinator)
		if got := n.request(0, get("a")); got != "1" {
			t.Errorf("a is %q, want 1", got)
		}
		n.mu.Lock()
		defer n.mu.Unlock()
		if len(n.machines) != 2 || n.machines[1].leads != 1 {
			t.Errorf("%d machines were made, want 2, each told once that it leads", len(n.machines))
		}
	})
}

func TestTimersFireOnTheClock(t *testing.T) {
	testwait.Bubble(t, func(t *testing.T) {
		n := startNode(t, nil)
		n.topic(1)
		at := func(d time.Duration) time.Time { return n.clock.Now().Add(d) }
		n.submit(0, timed{"late", at(10 * time.Second)}).ok("set")
		n.submit(0, timed{"early", at(time.Second)}).ok("set")
		n.submit(0, timed{"moved", at(time.Second)}).ok("set")
		n.submit(0, timed{"moved", at(5 * time.Second)}).ok("set")
		n.submit(0, timed{"gone", at(time.Second)}).ok("set")
		n.submit(0, timed{"gone", time.Time{}}).ok("set")
		for _, step := range []struct {
			d    time.Duration
			want string
		}{{999 * time.Millisecond, ""}, {time.Millisecond, "early "}, {4 * time.Second, "early moved "}, {5 * time.Second, "early moved late "}} {
			n.advance(step.d)
			n.submit(0, get("fired")).ok(step.want)
		}
		s := n.host.view.Load().shards[0]
		testwait.Idle(t, "no timer is left", func() bool {
			s.mu.Lock()
			defer s.mu.Unlock()
			return !s.running && s.alarm.at.IsZero() && len(s.timers.heap) == 0 && len(s.timers.byKey) == 0
		})
	})
}

func TestUncommittedReplyTimesOut(t *testing.T) {
	testwait.Bubble(t, func(t *testing.T) {
		n := startNode(t, func(n *node) { n.options.CommitTimeout = 3 * time.Second })
		n.topic(1)
		release := n.holdSyncs()
		first := n.submit(0, set{"a", "1"})
		n.parked(0, 1)
		n.advance(2 * time.Second)
		second := n.submit(0, set{"a", "2"})
		n.parked(0, 2)
		n.advance(time.Second)
		first.fails(kafkaproto.ErrCoordinatorNotAvailable)
		second.pending()
		n.parked(0, 1)
		n.advance(2 * time.Second)
		second.fails(kafkaproto.ErrCoordinatorNotAvailable)
		release()
		n.submit(0, set{"a", "3"}).ok(int64(2))
		if len(n.failed()) > 0 {
			t.Errorf("a timeout made the shard fail: %v", n.failed())
		}
	})
}

func TestTheQueueHasALimit(t *testing.T) {
	testwait.Bubble(t, func(t *testing.T) {
		n := startNode(t, func(n *node) { n.options.QueueLimit = 3 })
		n.topic(1)
		var waiting []*reply
		for range 3 {
			waiting = append(waiting, n.submit(0, wait("bell")))
		}
		n.submit(0, get("a")).fails(kafkaproto.ErrCoordinatorNotAvailable)
		n.host.Broadcast(forget("a")) // a notification is still accepted
		n.lead(1)
		for _, w := range waiting {
			w.fails(kafkaproto.ErrNotCoordinator)
		}
		if got := n.request(0, get("a")); got != "" {
			t.Errorf("a is %v", got)
		}
	})
}

func TestQueuedRequestsDoNotDisplaceANotification(t *testing.T) {
	testwait.Bubble(t, func(t *testing.T) {
		n := startNode(t, func(n *node) { n.options.QueueLimit = 3 })
		n.topic(1)
		n.submit(0, set{"a", "1"}).ok(int64(0))
		synctest.Wait()
		s := n.host.view.Load().shards[0]
		s.mu.Lock()
		s.claimLoop() // as if a step were running, so that inputs stay queued
		s.mu.Unlock()
		for range 3 {
			n.submit(0, get("a"))
		}
		n.host.Broadcast(forget("a"))
		s.run(handedOver)
		synctest.Wait()
		if got := n.request(0, get("a")); got != "" {
			t.Errorf("a is %v, so the notification was dropped", got)
		}
	})
}

func TestMachinePanicReloadsMachine(t *testing.T) {
	testwait.Bubble(t, func(t *testing.T) {
		n := startNode(t, nil)
		n.topic(2)
		n.submit(0, set{"a", "1"}).ok(int64(0))
		joined := n.submit(0, wait("bell"))
		n.submit(0, crash{}).fails(kafkaproto.ErrUnknownServerError)
		joined.fails(kafkaproto.ErrNotCoordinator)
		n.submit(1, get("a")).ok("")
		if got := n.request(0, get("a")); got != "1" {
			t.Errorf("a is %v after the panic, want 1", got)
		}
	})
}

func TestFailedLoadIsRetriedWithBackoff(t *testing.T) {
	testwait.Bubble(t, func(t *testing.T) {
		n := startNode(t, nil)
		n.topic(1)
		n.submit(0, set{"bad", "1"}).fails(kafkaproto.ErrUnknownServerError) // Replay rejects it before it is written
		if got := n.request(0, count{}); got != 0 {
			t.Fatalf("%v records were replayed, want none", got)
		}
		for i := range 40 {
			n.submit(0, set{fmt.Sprint(i), "x"}).ok(int64(i))
		}
		n.faults.Change(func(h *env.FaultHooks) { h.ReadAt = func(string, int64) error { return errNoSpace } })
		n.lead(1)
		testwait.Idle(t, "the load has failed, and so has an immediate retry", func() bool { return len(n.failed()) == 3 })
		n.advance(time.Second)
		testwait.Idle(t, "the next retry has failed", func() bool { return len(n.failed()) == 4 })
		a := n.submit(0, get("1")).wait()
		if c := kafkaproto.Code(a.err); c != kafkaproto.ErrNotCoordinator.Num && c != kafkaproto.ErrCoordinatorLoadInProgress.Num {
			t.Errorf("answered %v, %v while the load fails", a.value, a.err)
		}
		n.faults.Change(func(h *env.FaultHooks) { h.ReadAt = nil })
		n.advance(time.Second)
		testwait.Idle(t, "the shard is loaded", func() bool {
			a := n.submit(0, get("1")).wait()
			return a.err == nil && a.value == "x"
		})
	})
}

func TestEachQueriesEveryShard(t *testing.T) {
	testwait.Bubble(t, func(t *testing.T) {
		n := startNode(t, nil)
		request := func(in any) ([]any, error) {
			ch := make(chan result, 1)
			n.host.Each(in, func(values []any, err error) { ch <- result{values, err} })
			a := <-ch
			values, _ := a.value.([]any)
			return values, a.err
		}
		if values, err := request(count{}); len(values) != 0 || err != nil {
			t.Errorf("without a topic: %v, %v", values, err)
		}
		n.topic(3)
		n.submit(1, two{"a", "1"}).ok(int64(1))
		if values, err := request(count{}); err != nil || fmt.Sprint(values) != "[0 2 0]" {
			t.Errorf("answers are %v, %v, want [0 2 0]", values, err)
		}
		n.host.loads <- struct{}{} // block all loads
		for range cap(n.host.loads) - 1 {
			n.host.loads <- struct{}{}
		}
		n.lead(1)
		if _, err := request(count{}); kafkaproto.Code(err) != kafkaproto.ErrCoordinatorLoadInProgress.Num {
			t.Errorf("while one is being loaded: %v", err)
		}
		n.host.Broadcast(forget("a1"))
		for range cap(n.host.loads) {
			<-n.host.loads
		}
		if got := n.request(1, get("a1")); got != "" {
			t.Errorf("a1 is %q: what was told during the load is lost", got)
		}
	})
}

func TestConcurrentSubmits(t *testing.T) {
	testwait.Bubble(t, func(t *testing.T) {
		n := startNode(t, func(n *node) { n.clock = nil })
		n.topic(4)
		const workers, each = 16, 200
		var wg sync.WaitGroup
		var got [4]atomic.Int64
		for w := range workers {
			wg.Go(func() {
				for i := range each {
					p := int32((w + i) % 4)
					if a := n.submit(p, set{fmt.Sprintf("%d/%d", w, i), "x"}).wait(); a.err != nil {
						t.Errorf("worker %d: %v", w, a.err)
						return
					}
					got[p].Add(1)
					if i%50 == 0 {
						n.submit(p, call("bell")).wait()
						n.submit(p, timed{fmt.Sprint(w), time.Now()}).wait()
					}
				}
			})
		}
		wg.Wait()
		for p := range got {
			if c := n.request(int32(p), count{}); c != int(got[p].Load()) {
				t.Errorf("partition %d has replayed %v records, %d were acknowledged", p, c, got[p].Load())
			}
		}
		if len(n.failed()) > 0 {
			t.Errorf("failures: %v", n.failed())
		}
	})
}

// Leader epochs change during concurrent submits. Every request gets exactly one reply, and acknowledged records
// survive.
//
// There is no synctest bubble: its time passes only when all goroutines are blocked, and the elections must interrupt
// work in progress.
func TestNothingAcknowledgedIsLostWhenLeadershipMoves(t *testing.T) {
	n := startNode(t, func(n *node) { n.clock = nil })
	n.topic(2)
	stop := make(chan struct{})
	var wg sync.WaitGroup
	var mu sync.Mutex
	acked := map[int32]map[string]bool{0: {}, 1: {}}
	for w := range 4 {
		wg.Go(func() {
			for i := 0; ; i++ {
				select {
				case <-stop:
					return
				default:
				}
				p, key := int32(i%2), fmt.Sprintf("%d/%d", w, i)
				if a := n.submit(p, set{key, "x"}).wait(); a.err == nil {
					mu.Lock()
					acked[p][key] = true
					mu.Unlock()
				} else {
					time.Sleep(50 * time.Microsecond)
				}
			}
		})
	}
	anyAcked := func() bool {
		mu.Lock()
		defer mu.Unlock()
		return len(acked[0])+len(acked[1]) > 0
	}
	testwait.Until(t, "a write is acknowledged", anyAcked)
	for i := range 30 {
		time.Sleep(2 * time.Millisecond)
		n.lead(int32(1 + i%3/2)) // 1, 1, 2
	}
	n.lead(1)
	close(stop)
	wg.Wait()
	total := 0
	for p, keys := range acked {
		total += len(keys)
		for key := range keys {
			if n.request(p, get(key)) != "x" {
				t.Errorf("partition %d has lost %s", p, key)
			}
		}
	}
	if total == 0 {
		t.Error("nothing was acknowledged at all")
	}
	for p := range int32(2) {
		if s := n.host.view.Load().shards[p]; s.inFlight.Load() != 0 {
			t.Errorf("%d inputs are held though all are answered", s.inFlight.Load())
		}
	}
}

// Power fails under load, and an arbitrary part of the unsynced data survives.
//
// There is no synctest bubble: its time passes only when all goroutines are blocked, and the crashes must interrupt
// work in progress.
func TestNothingAcknowledgedIsLostOnPowerFailure(t *testing.T) {
	n := startNode(t, func(n *node) { n.clock = nil })
	n.topic(2)
	rng := rand.New(rand.NewPCG(1, 2))
	stop := make(chan struct{})
	var wg sync.WaitGroup
	var mu sync.Mutex
	acked := map[string]bool{}
	for w := range 4 {
		wg.Go(func() {
			for i := 0; ; i++ {
				select {
				case <-stop:
					return
				default:
				}
				key := fmt.Sprintf("%d/%d", w, i)
				if a := n.submit(int32(w%2), set{key, "x"}).wait(); a.err == nil {
					mu.Lock()
					acked[key] = true
					mu.Unlock()
				}
			}
		})
	}
	type crashed struct {
		fs    *env.MemFS
		acked map[string]bool
	}
	var crashes []crashed
	for range 5 {
		time.Sleep(5 * time.Millisecond)
		mu.Lock()
		c := crashed{acked: map[string]bool{}}
		for k := range acked {
			c.acked[k] = true
		}
		mu.Unlock()
		c.fs = n.mem.CrashClone(vfs.CrashCloneCfg{UnsyncedDataPercent: rng.IntN(101), RNG: rng})
		crashes = append(crashes, c)
	}
	close(stop)
	wg.Wait()
	for i, c := range crashes {
		n.restart(c.fs)
		for key := range c.acked {
			var w int
			_, err := fmt.Sscanf(key, "%d/", &w)
			n.must(err)
			if n.request(int32(w%2), get(key)) != "x" {
				t.Errorf("crash %d: %s, which was acknowledged, is gone", i, key)
			}
		}
	}
}

func TestCloseFailsRequestsAndUnloadsShards(t *testing.T) {
	testwait.Bubble(t, func(t *testing.T) {
		n := startNode(t, nil)
		n.topic(2)
		joined := n.submit(0, wait("bell"))
		n.holdSyncs()
		parked := n.submit(1, set{"a", "1"})
		n.host.Close()
		joined.fails(kafkaproto.ErrNotCoordinator)
		parked.fails(kafkaproto.ErrNotCoordinator)
		n.submit(0, get("a")).fails(kafkaproto.ErrCoordinatorNotAvailable)
		n.host.Apply(n.img, controller.Changes{All: true})
		n.submit(0, get("a")).fails(kafkaproto.ErrCoordinatorNotAvailable)
	})
}

func TestCallbackPanicIsContained(t *testing.T) {
	testwait.Bubble(t, func(t *testing.T) {
		n := startNode(t, nil)
		n.topic(1)
		n.host.Submit(0, set{"a", "1"}, func(any, error) { panic("a bug of a handler") }) // called on the engine's goroutine
		testwait.Idle(t, "the record is committed", func() bool { return n.part(0).Status().HighWatermark == 1 })
		n.host.Submit(0, get("a"), func(any, error) { panic("another") })
		n.submit(0, get("a")).ok("1")
		if len(n.failed()) > 0 {
			t.Errorf("the shard failed: %v", n.failed())
		}
	})
}

// The records of one step form one batch, compressed with the configured codec.
//
// There is no synctest bubble: pooled zstd coders contain channels, which two bubbles must not share.
func TestBatchesAreCompressedAsConfigured(t *testing.T) {
	n := startNode(t, func(n *node) { n.options.Codec = kafkaproto.CodecZstd })
	n.topic(1)
	n.submit(0, two{"a", "1"}).ok(int64(1))
	read, err := n.part(0).ReadLog(0, 0, 1<<20, nil)
	n.must(err)
	defer read.Release()
	buf, err := read.Append(nil)
	n.must(err)
	b, rest, err := kafkaproto.NextBatch(buf)
	n.must(err)
	if len(rest) > 0 || b.Codec() != kafkaproto.CodecZstd || b.NumRecords() != 2 || b.ProducerID() != -1 || b.IsTransactional() {
		t.Errorf("the batch has codec %v and %d records, and %d bytes follow", b.Codec(), b.NumRecords(), len(rest))
	}
	n.restart(n.mem)
	if got := n.request(0, get("a2")); got != "1" {
		t.Errorf("a2 is %v after a restart, want 1", got)
	}
}

// An iteration that produces more than one batch makes several appends, and every request gets its reply.
func TestLargeIterationMakesSeveralAppends(t *testing.T) {
	testwait.Bubble(t, func(t *testing.T) {
		n := startNode(t, nil)
		n.topic(1)
		s := n.host.view.Load().shards[0]
		s.mu.Lock()
		s.running = true
		s.mu.Unlock()
		value := string(make([]byte, 100<<10))
		var replies []*reply
		for i := range 20 {
			replies = append(replies, n.submit(0, set{fmt.Sprint(i), value}))
		}
		s.run(handedOver)
		for i, r := range replies {
			r.ok(int64(i))
		}
		n.submit(0, set{"huge", string(make([]byte, 3<<20))}).ok(int64(20))
		n.restart(n.mem)
		if got := n.request(0, count{}); got != 21 {
			t.Errorf("%v records after a restart, want 21", got)
		}
	})
}

// Records that were appended before a machine failed are still committed and then acknowledged.
func TestParkedRepliesOutliveTheirMachine(t *testing.T) {
	testwait.Bubble(t, func(t *testing.T) {
		n := startNode(t, nil)
		n.topic(1)
		n.submit(0, set{"first", ""}).ok(int64(0)) // the log has written the partition's own beginning, too, and its writer is free
		release := n.holdSyncs()
		parked := n.submit(0, set{"a", "1"})
		n.submit(0, crash{}).fails(kafkaproto.ErrUnknownServerError)
		n.advance(writtenPollInterval)
		testwait.Idle(t, "the machine is loaded anew", func() bool { return n.loaded() == "0:0 0:2" })
		parked.pending()
		read := n.submit(0, get("a"))
		release()
		parked.ok(int64(1))
		read.ok("1")
	})
}

// On a full disk, writes are rejected and the machine keeps serving requests that write nothing.
func TestFullDiskRejectsWritesAndKeepsMachine(t *testing.T) {
	testwait.Bubble(t, func(t *testing.T) {
		n := startNode(t, func(n *node) {
			n.options.Writes = func(input any) bool { _, ok := input.(set); return ok }
		})
		n.topic(1)
		n.submit(0, set{"a", "1"}).ok(int64(0))
		n.mem.SetUsage(0, 1<<30)
		n.advance(time.Second)
		testwait.Idle(t, "the disk is full", n.engine.Full)
		for range 3 {
			n.submit(0, set{"a", "2"}).fails(kafkaproto.ErrNotCoordinator)
			n.submit(0, get("a")).ok("1")
		}
		if failed := n.failed(); len(failed) > 0 {
			t.Errorf("the machine was dropped: %v", failed)
		}
		n.mem.SetUsage(1<<30, 1<<30)
		n.advance(time.Second)
		testwait.Idle(t, "there is room", func() bool { return !n.engine.Full() })
		n.submit(0, set{"a", "3"}).ok(int64(1))
	})
}
