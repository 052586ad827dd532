package gateway

import (
	"errors"
	"io"
	"math/rand/v2"
	"net"
	"reflect"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/streambus/streambus/controller"
	"github.com/streambus/streambus/internal/system/env"
	"github.com/streambus/streambus/kafkaproto"
)

// Whole gateways are tested on three nodes, in node/internal/clustertest.

func TestMergedResponseEqualsThatOfOneBroker(t *testing.T) {
	response := func(req kmsg.Request) kmsg.Response {
		resp := &kmsg.DeleteRecordsResponse{}
		for _, topic := range req.(*kmsg.DeleteRecordsRequest).Topics {
			out := kmsg.DeleteRecordsResponseTopic{Topic: topic.Topic}
			for _, p := range topic.Partitions {
				out.Partitions = append(out.Partitions, kmsg.DeleteRecordsResponseTopicPartition{Partition: p.Partition, LowWatermark: p.Offset})
				resp.ThrottleMillis = max(resp.ThrottleMillis, int32(p.Offset))
			}
			resp.Topics = append(resp.Topics, out)
		}
		return resp
	}
	for seed := range uint64(500) {
		r, req := rand.New(rand.NewPCG(seed, 0)), &kmsg.DeleteRecordsRequest{}
		for _, name := range r.Perm(r.IntN(5)) {
			topic := kmsg.DeleteRecordsRequestTopic{Topic: string(rune('a' + name))}
			for _, p := range r.Perm(r.IntN(6)) {
				topic.Partitions = append(topic.Partitions, kmsg.DeleteRecordsRequestTopicPartition{Partition: int32(p), Offset: r.Int64N(1000)})
			}
			req.Topics = append(req.Topics, topic)
		}
		d := split(req, partitionLists, 0, func(item) int32 { return r.Int32N(4) })
		for _, p := range d.parts {
			p.resp = response(p.req)
		}
		if got, want := d.merge(partitionLists), response(req); !reflect.DeepEqual(got, want) {
			t.Fatalf("seed %d:\n%+v\nwant\n%+v", seed, got, want)
		}
	}
}

func TestNoBatchOvertakesAProducersFirst(t *testing.T) {
	batch := func(sequence int32) kafkaproto.Batch {
		b := kafkaproto.NewBuilder()
		b.ProducerID, b.ProducerEpoch, b.BaseSequence = 7, 0, sequence
		b.Append(kafkaproto.Record{})
		made, _ := b.Batch()
		return made
	}
	var f firstBatches
	it, old, next, now := item{topic: "t"}, &link{}, &link{}, time.Now()
	want := func(sequence int32, by *link, admitted bool) {
		t.Helper()
		if f.admit(it, batch(sequence), by, now, false) != admitted {
			t.Errorf("admitted is not %v", admitted)
		}
	}
	want(0, old, true)
	want(1, old, true)
	want(2, next, false)
	f.recordResult(it, batch(0), kafkaproto.ErrRequestTimedOut.Num, now)
	want(3, next, false)
	now = now.Add(2 * retryTime)
	want(3, next, true)
	for err, admitted := range map[*kafkaproto.Error]bool{
		kafkaproto.ErrKafkaStorageError:      false,
		kafkaproto.ErrNotEnoughReplicas:      false,
		kafkaproto.ErrConcurrentTransactions: false,
		kafkaproto.ErrUnknownTopicID:         false,
		kafkaproto.ErrMessageTooLarge:        true,
	} {
		want(0, old, true)
		f.recordResult(it, batch(0), err.Num, now)
		if f.admit(it, batch(1), next, now, false) != admitted {
			t.Errorf("after %v, admitted is not %v", err, admitted)
		}
	}
	want(0, next, true)
	f.recordResult(it, batch(0), 0, now)
	want(1, old, true)
}

func TestCallsCompleteOnAnyNodeFailure(t *testing.T) {
	for name, test := range map[string]struct {
		node     int32 // 1 is the local node, and no other is registered
		response []byte
		want     error // nil accepts any error
	}{
		"silent and fenced": {2, nil, errFenced},
		"another answer":    {1, []byte{0, 0, 0, 4, 9, 9, 9, 9}, errUnexpectedResponse},
		"cut short":         {1, []byte{0, 0, 0, 4, 0, 0, 0, 1}, nil},
		"too large":         {1, []byte{0x7f, 0, 0, 0}, nil},
	} {
		here, there := net.Pipe()
		go func() {
			_, _ = there.Read(make([]byte, 100))
			_, _ = there.Write(test.response)
			_, _ = io.Copy(io.Discard, there)
		}()
		c := NewClient(Options{
			Clock: env.System().Clock, NodeID: 1, Image: controller.NewImage, Dial: func(int32, bool) (net.Conn, error) { return here, nil },
			AwaitFencing: func() {}, GetBuffer: func(n int) []byte { return make([]byte, n) }, PutBuffer: func([]byte) {}, Go: func(f func()) { go f() },
		})
		ended := make(chan outcome, 1)
		c.link(linkKey{node: test.node}).send(nil, kmsg.NewPtrListGroupsRequest(), false, func(o outcome) { ended <- o })
		if o := <-ended; o.err == nil || test.want != nil && !errors.Is(o.err, test.want) {
			t.Errorf("%s: %+v", name, o)
		}
	}
}

func TestUnsentAcknowledgementsAreRejectedOnce(t *testing.T) {
	a, b := [16]byte{1}, [16]byte{2}
	resp := &kmsg.ShareFetchResponse{Topics: []kmsg.ShareFetchResponseTopic{
		{TopicID: a, Partitions: []kmsg.ShareFetchResponseTopicPartition{{Partition: 0}, {Partition: 1}}},
	}}
	rejectAcknowledgements(resp, []item{{topicID: b}, {topicID: a, partition: 1}, {topicID: a, partition: 2}, {topicID: b}})
	rejected := make([][]bool, len(resp.Topics))
	for i, topic := range resp.Topics {
		for _, p := range topic.Partitions {
			rejected[i] = append(rejected[i], p.AcknowledgeErrorCode == kafkaproto.ErrInvalidRecordState.Num)
		}
	}
	if !reflect.DeepEqual(rejected, [][]bool{{false, true, true}, {true}}) {
		t.Errorf("rejected: %v", rejected)
	}
}
