package broker

import (
	"fmt"
	"math/rand/v2"
	"slices"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/streambus/streambus/controller"
	"github.com/streambus/streambus/internal/testing/bubble"
	"github.com/streambus/streambus/kafkaproto"
)

// parkedFollower is the fetch session of broker 2, which follows all partitions of topic t.
type parkedFollower struct {
	parkedSession
	producer *client
}

func openParkedFollower(t *testing.T) *parkedFollower {
	f := openFollower(t, parkedPartitions)
	roundTrip[*kmsg.FetchResponse](f.c, f.fetch(1))
	if n := f.session().parking.parked; n != parkedPartitions {
		t.Fatalf("%d partitions are parked", n)
	}
	return f
}

func openFollower(t *testing.T, partitions int, options ...brokerOption) *parkedFollower {
	b := startBroker(t, append(options, keepingISR(), withConfig("replica.lag.time.max.ms=3600000", "log.flush.policy=always"))...)
	b.addBroker(2, false, plaintext("other", 9092))
	create := controller.CreateTopic{Name: "t", NumPartitions: -1, ReplicationFactor: -1}
	for n := range partitions {
		create.Assignments = append(create.Assignments, controller.Assignment{Partition: kafkaproto.PartitionID(n), Brokers: []int32{1, 2}})
	}
	result, err := b.quorum.Submit(t.Context(), controller.CreateTopics{Topics: []controller.CreateTopic{create}})
	must(t, err)
	must(t, result.([]controller.CreateTopicResult)[0].Err)
	f := &parkedFollower{parkedSession: parkedSession{b: b, c: b.dial(), epoch: -1}, producer: b.dial()}
	f.topic, _ = b.quorum.Image().Topic("t")
	req := f.fetch(0)
	for n := range int32(partitions) {
		addFetch(req, "t", f.topic.ID, n, 0)
	}
	opened := roundTrip[*kmsg.FetchResponse](f.c, req)
	if f.id = opened.SessionID; !kafkaproto.HasTag(&opened.UnknownTags, kafkaproto.TagAllFlushed) {
		t.Fatal("the leader does not say that it knows TagAllFlushed")
	}
	if !kafkaproto.HasTag(&opened.UnknownTags, kafkaproto.TagPipelined) {
		t.Fatal("the leader does not offer pipelining")
	}
	return f
}

func (f *parkedFollower) fetch(waitMillis int32) *kmsg.FetchRequest {
	req := f.next(waitMillis)
	req.ReplicaID = 2
	req.UnknownTags.Set(kafkaproto.TagAllFlushed, nil)
	return req
}

// having returns a fetch that reports the follower's end offset for a partition.
func (f *parkedFollower) having(partition int32, end int64, waitMillis int32) *kmsg.FetchRequest {
	req := f.fetch(waitMillis)
	addFetch(req, "t", f.topic.ID, partition, end)
	req.Topics[0].Partitions[0].LogStartOffset = 0
	return req
}

func (f *parkedFollower) write(partition int32, value string) {
	req := produceRequest("t", partition, batchOf(value))
	req.Acks = 1
	roundTrip[*kmsg.ProduceResponse](f.producer, req)
}

// copyOne has the follower receive the first record of a partition.
func (f *parkedFollower) copyOne(partition int32) {
	f.write(partition, "a")
	roundTrip[*kmsg.FetchResponse](f.c, f.fetch(60_000))
}

// The partitions are few, so that each has its waiter from an earlier record. A response has the high watermark of the record before.
func TestEachRecordWakesFollowerWithOnlyItsPartition(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		f := openParkedFollower(t)
		dice := rand.New(rand.NewPCG(1, 2))
		var ends [4]int64
		last := int32(0)
		for i := range 500 {
			n, when := int32(dice.IntN(len(ends))), dice.IntN(3)
			req := f.having(last, ends[last], 600_000)
			if when == 0 {
				f.write(n, fmt.Sprint(i))
			}
			sent := f.c.send(req)
			if when == 1 {
				f.b.waits(1)
			}
			if when > 0 {
				f.write(n, fmt.Sprint(i))
			}
			p := fetched(t, f.c.receive(sent, req).(*kmsg.FetchResponse))
			if got := valuesIn(t, p.RecordBatches); p.Partition != n || !slices.Equal(got, []string{fmt.Sprint(i)}) || p.HighWatermark != ends[n] {
				t.Fatalf("record %d went to partition %d at %d; partition %d has %v, and the high watermark %d", i, n, ends[n], p.Partition, got, p.HighWatermark)
			}
			ends[n]++
			last = n
		}
	})
}

func TestAFollowerLearnsTheLastHighWatermarkWhenItsWaitEnds(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		f := openParkedFollower(t)
		f.copyOne(7)
		if p := fetched(t, roundTrip[*kmsg.FetchResponse](f.c, f.having(7, 1, 20))); p.Partition != 7 || p.HighWatermark != 1 {
			t.Errorf("got %+v", p)
		}
		if got := partitionsIn(roundTrip[*kmsg.FetchResponse](f.c, f.fetch(20))); len(got) > 0 || f.session().parking.parked != parkedPartitions {
			t.Errorf("the next response names %v, and %d partitions are parked", got, f.session().parking.parked)
		}
	})
}

// Records of another partition end each wait at once.
func TestABusyFollowerLearnsTheLastHighWatermark(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		f := openParkedFollower(t)
		f.copyOne(7)
		req := f.having(7, 1, 100)
		for end := int64(1); end < 100; end++ {
			advance(10 * time.Millisecond)
			f.write(8, "b")
			for _, p := range roundTrip[*kmsg.FetchResponse](f.c, req).Topics[0].Partitions {
				if p.Partition == 7 && p.HighWatermark == 1 {
					return
				}
			}
			req = f.having(8, end, 100)
		}
		t.Error("it was never told")
	})
}

func TestFollowerLearnsLogStartInNextResponse(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		f := openParkedFollower(t)
		f.copyOne(7)
		roundTrip[*kmsg.FetchResponse](f.c, f.having(7, 1, 20))
		roundTrip[*kmsg.FetchResponse](f.c, f.fetch(1))
		_, err := f.b.partition("t", 7).DeleteRecords(1)
		must(t, err)
		f.write(8, "b")
		rows := roundTrip[*kmsg.FetchResponse](f.c, f.fetch(600_000)).Topics[0].Partitions
		if !slices.ContainsFunc(rows, func(p kmsg.FetchResponseTopicPartition) bool { return p.Partition == 7 && p.LogStartOffset == 1 }) {
			t.Errorf("got %+v", rows)
		}
	})
}

func TestRecordsCountAsFlushedOnlyIfFollowerReportsIt(t *testing.T) {
	for name, change := range map[string]func(*kmsg.FetchRequest){
		"it says nothing": func(req *kmsg.FetchRequest) { req.UnknownTags = kmsg.Tags{} },
		"it makes an exception": func(req *kmsg.FetchRequest) {
			req.Topics[0].Partitions[0].UnknownTags.Set(kafkaproto.TagFlushedEnd, kafkaproto.AppendInt64s(nil, 0))
		},
	} {
		bubble.Run(t, name, func(t *testing.T) {
			f := openParkedFollower(t)
			f.copyOne(7)
			req := f.having(7, 1, 1)
			change(req)
			if p := fetched(t, roundTrip[*kmsg.FetchResponse](f.c, req)); p.HighWatermark != 0 {
				t.Errorf("the high watermark is %d", p.HighWatermark)
			}
		})
	}
}

func TestPipelinedFetchDoesNotRepeatRecords(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		f := openParkedFollower(t)
		pipelined := func(written, flushed int64) *kmsg.FetchResponse {
			req := f.having(7, written, 600_000)
			req.UnknownTags.Set(kafkaproto.TagPipelined, nil)
			req.Topics[0].Partitions[0].UnknownTags.Set(kafkaproto.TagFlushedEnd, kafkaproto.AppendInt64s(nil, flushed))
			return roundTrip[*kmsg.FetchResponse](f.c, req)
		}
		f.copyOne(7)
		f.write(7, "b")
		for i, want := range []struct {
			flushed int64
			records bool
		}{{0, false}, {0, true}, {1, false}} {
			if p := fetched(t, pipelined(1, want.flushed)); p.HighWatermark != want.flushed || (len(p.RecordBatches) > 0) != want.records {
				t.Errorf("response %d: high watermark %d, %d bytes, want %+v", i, p.HighWatermark, len(p.RecordBatches), want)
			}
		}
	})
}
