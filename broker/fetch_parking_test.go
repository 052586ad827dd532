package broker

import (
	"fmt"
	"math/rand/v2"
	"slices"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/streambus/streambus/broker/internal/fetchsession"
	"github.com/streambus/streambus/controller"
	"github.com/streambus/streambus/internal/system/env"
	"github.com/streambus/streambus/internal/testing/bubble"
)

const parkedPartitions = 2 * minConsumerParking

// parkedSession is a consumer's session over all partitions of topic t, which are empty at first.
type parkedSession struct {
	b         *testBroker
	c         *client
	topic     *controller.Topic
	id, epoch int32
}

func openParkedSession(t *testing.T) *parkedSession {
	b := startBroker(t, withConfig("replica.lag.time.max.ms=3600000"))
	s := &parkedSession{b: b, c: b.dial(), topic: b.createTopic("t", parkedPartitions)}
	s.id = b.openFetchSession(s.c, 12, parkedPartitions).SessionID
	s.idle()
	if n := s.session().parking.parked; n != parkedPartitions {
		t.Fatalf("%d partitions are parked", n)
	}
	return s
}

// session returns the broker's session, which may be inspected while no fetch is in progress.
func (s *parkedSession) session() *fetchSession {
	return s.b.server.sessions.Find(s.id).Session
}

func (s *parkedSession) next(waitMillis int32) *kmsg.FetchRequest {
	s.epoch++
	req := sessionFetch(12, s.id, s.epoch)
	req.MaxWaitMillis = waitMillis
	return req
}

// idle sends a fetch that times out without records.
func (s *parkedSession) idle() {
	s.b.t.Helper()
	if got := partitionsIn(roundTrip[*kmsg.FetchResponse](s.c, s.next(1))); len(got) > 0 {
		s.b.t.Fatalf("nothing is new, and the response names %v", got)
	}
}

// Each record is written before the fetch, as it arrives, or while it waits. No timer would end that wait, and the
// periodic reads are too rare for 500 records.
func TestRecordInParkedPartitionWakesFetch(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		s := openParkedSession(t)
		producer, dice := s.b.dial(), rand.New(rand.NewPCG(1, 2))
		var ends [parkedPartitions]int64
		last := int32(0)
		for i := range 500 {
			n, when := int32(dice.IntN(parkedPartitions)), dice.IntN(3)
			req := s.next(60_000)
			addFetch(req, "t", s.topic.ID, last, ends[last])
			if when == 0 {
				producer.mustProduce("t", n, fmt.Sprint(i))
			}
			sent := s.c.send(req)
			if when == 1 {
				s.b.waits(1)
			}
			if when > 0 {
				producer.mustProduce("t", n, fmt.Sprint(i))
			}
			p := fetched(t, s.c.receive(sent, req).(*kmsg.FetchResponse))
			if got := valuesIn(t, p.RecordBatches); p.Partition != n || !slices.Equal(got, []string{fmt.Sprint(i)}) {
				t.Fatalf("record %d went to partition %d; partition %d has %v", i, n, p.Partition, got)
			}
			ends[n]++
			last = n
		}
		if n := s.session().parking.parked; n < parkedPartitions-10 {
			t.Errorf("only %d partitions are parked", n)
		}
	})
}

func TestParkedPartitionIsReadWhenRequested(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		s := openParkedSession(t)
		req := s.next(60_000)
		addFetch(req, "t", s.topic.ID, 7, 1)
		if p := fetched(t, roundTrip[*kmsg.FetchResponse](s.c, req)); p.Partition != 7 || p.ErrorCode != 1 {
			t.Errorf("an offset behind the end gets %+v", p)
		}
	})
}

func TestForgottenParkedPartitionStaysRemoved(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		s := openParkedSession(t)
		req := s.next(1)
		req.ForgottenTopics = []kmsg.FetchRequestForgottenTopic{{Topic: "t", Partitions: []int32{7}}}
		roundTrip[*kmsg.FetchResponse](s.c, req)
		s.b.dial().mustProduce("t", 7, "a")
		s.idle()
		if n := s.session().parking.parked; n != parkedPartitions-1 {
			t.Errorf("%d partitions are parked", n)
		}
	})
}

func TestParkedPartitionsOfRecreatedTopic(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		s := openParkedSession(t)
		s.b.deleteTopic("t")
		resp := roundTrip[*kmsg.FetchResponse](s.c, s.next(60_000))
		if got := partitionsIn(resp); len(got) != parkedPartitions || resp.Topics[0].Partitions[0].ErrorCode != 3 {
			t.Fatalf("got %+v", resp)
		}
		s.b.createTopic("t", parkedPartitions)
		roundTrip[*kmsg.FetchResponse](s.c, s.next(1)) // reports that the errors have cleared
		s.idle()
		s.b.dial().mustProduce("t", 7, "new")
		if p := fetched(t, roundTrip[*kmsg.FetchResponse](s.c, s.next(60_000))); !slices.Equal(valuesIn(t, p.RecordBatches), []string{"new"}) {
			t.Errorf("got %+v", p)
		}
	})
}

func TestASessionThatEndsLeavesNoWaiters(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		s := openParkedSession(t)
		session := s.session()
		roundTrip[*kmsg.FetchResponse](s.c, sessionFetch(12, s.id, fetchsession.FinalEpoch))
		s.b.dial().mustProduce("t", 7, "a")
		session.parking.mu.Lock()
		defer session.parking.mu.Unlock()
		if len(session.parking.fired) > 0 {
			t.Error("a waiter of the session has fired")
		}
	})
}

// stoppedClock is a clock for code that only calls Now.
type stoppedClock struct {
	env.Clock
	now time.Time
}

func (c *stoppedClock) Now() time.Time { return c.now }

// A leader considers a follower to be lagging if it sees no fetches from it for a partition.
func TestParkedPartitionsAreReadPeriodically(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		f := openParkedSession(t).session()
		clock := &stoppedClock{now: f.parking.lastRefresh}
		for turn := range parkBuckets + 1 {
			f.unparkFor(f.parking.fetchMode, clock, 0, parkBuckets*time.Second)
			if want := parkedPartitions - turn*parkedPartitions/parkBuckets; f.parking.parked != want {
				t.Errorf("after %d s %d partitions are parked, want %d", turn, f.parking.parked, want)
			}
			clock.now = clock.now.Add(time.Second)
		}
	})
}
