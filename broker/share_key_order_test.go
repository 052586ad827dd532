package broker

import (
	"fmt"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/streambus/streambus/controller"
	"github.com/streambus/streambus/coordinator/shares"
	"github.com/streambus/streambus/internal/extension/keyqueues"
	"github.com/streambus/streambus/internal/testing/bubble"
	"github.com/streambus/streambus/internal/testing/testwait"
	"github.com/streambus/streambus/kafkaproto"
)

const defaultLockTime = 30 * time.Second

// startOrdered starts a broker whose group g is ordered by key, with one batch in topic t.
func startOrdered(t *testing.T, values ...string) *testBroker {
	b := startSharing(t, 1)
	b.setGroup("g", "share.ordering.mode", "key")
	b.produceKeyed(values...)
	return b
}

// produceKeyed writes one batch. The key of a record is the first letter of its value, or null for "-".
func (b *testBroker) produceKeyed(values ...string) {
	b.t.Helper()
	batch := kafkaproto.NewBuilder()
	for _, v := range values {
		r := kafkaproto.Record{Timestamp: kafkaproto.Timestamp(time.Now().UnixMilli()), Value: []byte(v)}
		if v[0] != '-' {
			r.Key = r.Value[:1]
		}
		batch.Append(r)
	}
	data, err := batch.Batch()
	must(b.t, err)
	mustBeCode(b.t, "produce", roundTrip[*kmsg.ProduceResponse](b.dial(), produceRequest("t", 0, data)).Topics[0].Partitions[0].ErrorCode, nil)
}

// bumpLeaderEpoch has the controller start the next epoch of topic t's partition with the same leader.
func (b *testBroker) bumpLeaderEpoch() {
	q := b.quorum
	q.mu.Lock()
	defer q.mu.Unlock()
	before := q.Image()
	topic, _ := before.Topic("t")
	next, _ := before.Partition(kafkaproto.TopicPartition{Topic: topic.ID})
	changed := &controller.PartitionChanged{Topic: topic.ID, Partition: *next}
	changed.Partition.LeaderEpoch++
	changed.Partition.PartitionEpoch++
	must(b.t, q.commit([]controller.Event{changed}))
}

// awaitAfter checks that the member gets records only after a lock has expired that was taken at a time.
func (s *sharer) awaitAfter(locked time.Time, want string) {
	s.b.t.Helper()
	for time.Since(locked) < defaultLockTime-3*time.Second {
		s.wants(s.fetch(), "")
	}
	got := s.fetch()
	for got == "" && time.Since(locked) < defaultLockTime+3*time.Second {
		got = s.fetch()
	}
	if s.wants(got, want); time.Since(locked) < defaultLockTime {
		s.b.t.Errorf("delivered again after %v", time.Since(locked))
	}
}

func TestOrderedGroupDeliversOneRecordOfEachKey(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		b := startOrdered(t, "a1", "a2", "b1", "-1", "-2", "b2", "a3", "a4")
		anna := b.share("anna")
		anna.wants(anna.await(), "0: 0-0/1 2-4/1 [a1 b1 -1 -2]")
		anna.wants(anna.poll(), "")
		got := b.server.sharing.deliveries.KeyQueues(b.shareKey(), 1)
		if len(got.Queues) != 1 || got.State != keyqueues.Open ||
			got.Queues[0] != (keyqueues.Queue{Blocked: 3, Deliveries: 1, State: "locked", Member: "anna", Until: got.Queues[0].Until}) {
			t.Errorf("%+v", got)
		}
		anna.acknowledge(0, "2-311")
		anna.wants(anna.await(), "0: 0-0/2 5-5/1 [a1 b2]")
		anna.wants(anna.fetch("0:0-0:1"), "0: 1-1/1 [a2]")
	})
}

func TestOrderedGroupKeepsTheLocksOfALostSession(t *testing.T) {
	for name, end := range map[string]func(*sharer){
		"broken connection": func(s *sharer) { s.nc.Close() },
		"closed by a fetch": func(s *sharer) { s.epoch = lastShareEpoch; s.poll() },
	} {
		t.Run(name, func(t *testing.T) {
			bubble.Test(t, func(t *testing.T) {
				b := startOrdered(t, "a1", "a2")
				anna, bert := b.share("anna"), b.share("bert")
				locked := time.Now()
				anna.wants(anna.await(), "0: 0-0/1 [a1]")
				end(anna)
				time.Sleep(10 * time.Second) // without any session
				b.produceKeyed("b1")
				bert.wants(bert.await(), "0: 2-2/1 [b1]")
				bert.acknowledge(2, "1")
				bert.awaitAfter(locked, "0: 0-0/2 [a1]")
			})
		})
	}
}

func TestOrderedGroupReleasesTheRecordsOfAClosedConsumer(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		b := startOrdered(t, "a1", "b1", "a2", "b2")
		anna, bert := b.share("anna"), b.share("bert")
		anna.wants(anna.await(), "0: 0-1/1 [a1 b1]")
		anna.epoch = lastShareEpoch
		anna.acknowledge(0, "1")
		time.Sleep(time.Second)
		bert.wants(bert.fetch(), "0: 1-1/2 2-2/1 [b1 a2]")
	})
}

func TestNewLeaderOfAnOrderedGroupWaitsForLocks(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		b := startOrdered(t, "a1", "b1", "a2", "b2")
		anna := b.share("anna")
		anna.wants(anna.await(), "0: 0-1/1 [a1 b1]")
		anna.acknowledge(1, "1")
		b.server.sharing.deliveries.Close()
		locked := time.Now()
		anna.wants(anna.await(), "0: 3-3/1 [b2]")
		anna.acknowledge(3, "1")
		anna.awaitAfter(locked, "0: 0-0/2 [a1]")
	})
}

func TestOrderedGroupKeepsItsLocksInTheLeadersNextEpoch(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		b := startOrdered(t, "a1", "a2")
		anna := b.share("anna")
		anna.wants(anna.await(), "0: 0-0/1 [a1]")
		before, _ := b.partition("t", 0).Epoch()
		b.bumpLeaderEpoch()
		if after, err := b.partition("t", 0).Epoch(); after != before+1 || err != nil {
			t.Fatalf("epoch %d after %d: %v", after, before, err)
		}
		anna.wants(anna.fetch("0:0-0:1"), "0: 1-1/1 [a2]")
	})
}

func TestDeletedRecordKeepsItsKeyWhileItIsLocked(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		b := startOrdered(t, "a1", "a2")
		b.produceKeyed("a3")
		anna := b.share("anna")
		anna.wants(anna.await(), "0: 0-0/1 [a1]")
		_, err := b.partition("t", 0).DeleteRecords(2)
		must(t, err)
		anna.wants(anna.fetch(), "")
		anna.wants(anna.fetch("0:0-0:1"), "0: 2-2/1 [a3]")
	})
}

func TestNewLeaderWaitsForALockedRecordWhoseKeyIsGone(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		b := startOrdered(t, "a1")
		b.produceKeyed("a2")
		anna := b.share("anna")
		anna.wants(anna.await(), "0: 0-0/1 [a1]")
		_, err := b.partition("t", 0).DeleteRecords(1)
		must(t, err)
		b.server.sharing.deliveries.Close()
		anna.awaitAfter(time.Now(), "0: 1-1/1 [a2]")
	})
}

func TestBatchWithoutReadableKeysIsDeliveredInOffsetOrder(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		b := startWithUnreadable(t, 1, 0)
		b.setGroup("g", "share.ordering.mode", "key")
		b.produceKeyed("x1", "y1")
		anna := b.share("anna")
		for at := range int64(4) {
			anna.acquires(fmt.Sprintf("0: %d-%[1]d/1", at))
			anna.wants(anna.poll(), "")
			if got := b.server.sharing.deliveries.KeyQueues(b.shareKey(), 1); got.State != keyqueues.Barrier {
				t.Errorf("at %d: %+v", at, got)
			}
			anna.acknowledge(at, "1")
		}
		anna.acquires("0: 4-5/1")
	})
}

func TestLookAheadEndsAtItsLimit(t *testing.T) {
	for budget, limit := range map[int64]int{0: 1000, 60_000: 300, 1: 100} {
		bubble.Test(t, func(t *testing.T) {
			b := startOrdered(t, strings.Fields(strings.Repeat("hot ", limit)+"cold")...)
			deliveries := b.server.sharing.deliveries
			deliveries.KeyBytes = budget
			b.setGroup("g", "share.partition.max.record.locks", "100")
			anna := b.share("anna")
			for at := range int64(limit / 10) {
				anna.wants(anna.await(), fmt.Sprintf("0: %d-%[1]d/1 [hot]", at))
				anna.wants(anna.poll(), "")
				if got := deliveries.KeyQueues(b.shareKey(), 1); got.State != keyqueues.Full || got.Queues[0].Blocked != limit-int(at)-1 {
					t.Fatalf("a budget of %d, at %d: %+v", budget, at, got)
				}
				anna.acknowledge(at, "1")
			}
			if got := anna.await() + anna.poll(); !strings.Contains(got, "cold") {
				t.Errorf("a budget of %d: got %q", budget, got)
			}
		})
	}
}

func TestOrderedGroupDividesKeysAmongItsMembers(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		b := startOrdered(t, "z1")
		anna, bert := b.share("anna"), b.share("bert")
		anna.wants(anna.await(), "0: 0-0/1 [z1]")
		anna.acknowledge(0, "1")
		bert.wants(bert.poll(), "")
		b.produceKeyed("a1", "b1", "c1", "d1")
		testwait.Until(t, "the records are readable", func() bool { return b.partition("t", 0).Available(1, false) > 0 })
		anna.wants(anna.await(), "0: 1-2/1 [a1 b1]")
		bert.wants(bert.await(), "0: 3-4/1 [c1 d1]")
	})
}

// stateFault intercepts the state writes of partition 1.
type stateFault struct {
	submit            func(partition int32, input any, done func(any, error))
	slow, unavailable atomic.Bool
}

const slowWrite = 10 * time.Second

func (f *stateFault) Submit(partition int32, input any, done func(any, error)) {
	switch write, _ := input.(shares.Write); {
	case write.Partition == 1 && f.slow.Load():
		time.AfterFunc(slowWrite, func() { f.submit(partition, input, done) })
	case write.Partition == 1 && f.unavailable.Load():
		done(nil, kafkaproto.ErrCoordinatorNotAvailable)
	default:
		f.submit(partition, input, done)
	}
}

// startWithStateFault returns a member of an ordered group with two loaded partitions, which have one record each.
func startWithStateFault(t *testing.T) (*sharer, *stateFault) {
	b := startSharing(t, 2)
	fault := &stateFault{submit: b.state.Shares.Submit}
	b.state.Shares = fault
	b.setGroup("g", "share.ordering.mode", "key")
	anna := b.share("anna")
	anna.wants(anna.fetch(), "")
	b.produceKeyed("a1")
	anna.mustProduce("t", 1, "x")
	return anna, fault
}

func TestLockOfAnOrderedGroupStartsWithTheResponse(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		anna, fault := startWithStateFault(t)
		bert := anna.b.share("bert")
		fault.slow.Store(true)
		anna.wants(anna.await(), "0: 0-0/1 [a1], 1: 0-0/1 [x]")
		received := time.Now()
		fault.slow.Store(false)
		anna.wants(anna.fetch("1:0-0:1"), "1:")
		bert.awaitAfter(received, "0: 0-0/2 [a1]")
	})
}

func TestOrderedGroupWithholdsRecordsAfterALeaderChange(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		anna, fault := startWithStateFault(t)
		fault.slow.Store(true)
		time.AfterFunc(slowWrite/2, anna.b.server.sharing.deliveries.Close)
		anna.wants(anna.await(), "0:, 1:")
		time.Sleep(slowWrite)
	})
}

// franz-go abandons a delayed response. The records of the other partitions would use up their deliveries without reaching a member.
func TestUnavailableShareCoordinatorDoesNotKeepDelayingOtherPartitions(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		anna, fault := startWithStateFault(t)
		fault.unavailable.Store(true)
		anna.wants(anna.await(), "0: 0-0/1 [a1], 1:")
		anna.b.produceKeyed("b1")
		sent := time.Now()
		anna.wants(anna.await(), "0: 1-1/1 [b1]")
		if waited := time.Since(sent); waited >= time.Second {
			t.Errorf("the response took %v", waited)
		}
		anna.acknowledge(0, "11")
		fault.unavailable.Store(false)
		anna.wants(anna.await(), "1: 0-0/1 [x]")
	})
}

func TestFreedKeyWakesAFetchWithMinBytes(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		b := startOrdered(t, "a1", "a2")
		anna, bert := b.share("anna"), b.share("bert")
		anna.wants(anna.await(), "0: 0-0/1 [a1]")
		req := bert.request()
		req.MinBytes, req.MaxWaitMillis = 2, 20_000
		sent, id := time.Now(), bert.send(req)
		b.waits(1)
		anna.acknowledge(0, "1")
		bert.wants(bert.show(bert.receive(id, req).(*kmsg.ShareFetchResponse)), "0: 1-1/1 [a2]")
		if waited := time.Since(sent); waited >= 20*time.Second {
			t.Errorf("the fetch waited for %v", waited)
		}
	})
}

func TestFetchDoesNotWaitForItsOwnMembersAcknowledgement(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		b := startOrdered(t, "a1", "a2")
		anna, bert := b.share("anna"), b.share("bert")
		anna.wants(anna.await(), "0: 0-0/1 [a1]")
		fetchesIn := func(s *sharer, d time.Duration) (n int) {
			for began := time.Now(); time.Since(began) < d; n++ {
				s.wants(s.fetch(), "")
			}
			return n
		}
		if n := fetchesIn(anna, time.Second); n < 2 || n > 10 {
			t.Errorf("the member with the lock has fetched %d times", n)
		}
		if n := fetchesIn(bert, time.Second); n != 1 {
			t.Errorf("another member has fetched %d times", n)
		}
	})
}

func TestWaitForAnOwnAcknowledgementIsAlwaysShort(t *testing.T) {
	for name, tc := range map[string]struct {
		minBytes               int32
		producedLate, handover bool
	}{
		"with min bytes":                     {minBytes: 2},
		"the successor arrives in the fetch": {producedLate: true},
		"before a planned leader change":     {handover: true},
	} {
		t.Run(name, func(t *testing.T) {
			bubble.Test(t, func(t *testing.T) {
				b := startOrdered(t, "a1")
				if !tc.producedLate {
					b.produceKeyed("a2")
				}
				anna := b.share("anna")
				anna.wants(anna.await(), "0: 0-0/1 [a1]")
				if tc.handover {
					var handover sync.WaitGroup
					defer handover.Wait()
					handover.Go(func() { b.state.Partitions.FinishAppends(t.Context()) })
					time.Sleep(time.Millisecond)
				}
				req := anna.request()
				req.MinBytes, req.MaxWaitMillis = tc.minBytes, 5000
				sent, id := time.Now(), anna.send(req)
				if tc.producedLate {
					time.Sleep(time.Second)
					sent = time.Now()
					b.produceKeyed("a2")
				}
				anna.wants(anna.show(anna.receive(id, req).(*kmsg.ShareFetchResponse)), "")
				if waited := time.Since(sent); waited >= time.Second {
					t.Errorf("the fetch waited for %v", waited)
				}
				anna.acknowledge(0, "1")
			})
		})
	}
}
