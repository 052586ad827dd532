package clustertest

import (
	"errors"
	"os"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/streambus/streambus/controller"
	"github.com/streambus/streambus/internal/testing/bubble"
	"github.com/streambus/streambus/internal/testing/testwait"
	"github.com/streambus/streambus/kafkaproto"
)

// idempotentRecord makes a request with one record of producer 1000, whose number is its sequence.
func idempotentRecord(topic string, sequence int32) *kmsg.ProduceRequest {
	b := kafkaproto.NewBuilder()
	b.ProducerID = 1000
	b.ProducerEpoch = 0
	b.BaseSequence = sequence
	b.Append(kafkaproto.Record{Value: []byte(tracedValue(int(sequence))), Timestamp: kafkaproto.Timestamp(time.Now().UnixMilli())})
	req := oneRecordEach(-1, "", 0)
	req.Topics[0].Topic = topic
	req.Topics[0].Partitions[0].Records, _ = b.Batch()
	return req
}

// A long upload interval stands in for a slow store.
func TestDisklessGatewayKeepsSlowUploadBehindRetryOfFirstBatch(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		z := startZones(t, nil, "diskless.upload.interval.ms=10000", "diskless.gc.interval.ms=60000")
		_, err := z.nodes[1].Quorum().Submit(t.Context(), controller.CreateTopics{Topics: []controller.CreateTopic{{
			Name: "single", NumPartitions: -1, ReplicationFactor: -1, Assignments: []controller.Assignment{{Brokers: []int32{2}}},
			Configs: map[string]*string{"diskless.enable": new("true")},
		}}})
		z.check(err)
		z.produce(z.via(1), 0, 1)
		stopNode(t, z.nodes[2])

		c := z.dial(1)
		first := idempotentRecord("single", 0)
		second := idempotentRecord("single", 1)
		receive := func() error {
			return kerr.ErrorForCode(c.receive(first).(*kmsg.ProduceResponse).Topics[0].Partitions[0].ErrorCode)
		}
		if err := produceCode(c, first); !errors.Is(err, kerr.NotLeaderForPartition) {
			t.Fatalf("the first batch, without a leader: %v", err)
		}
		c.send(second) // as if it had crossed the response
		c.send(first)
		z.start(2)
		if receive() == nil {
			t.Error("the second batch has overtaken the first")
		}
		z.check(receive())
		z.check(produceCode(c, second))
		z.expect(z.direct(kgo.ConsumeTopics("single")), 0, 2)
	})
}

func TestDisklessGatewayResumesAfterRetryOnAnotherConnection(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		z := startZones(t, nil)
		z.produce(z.via(1), 0, 1)
		z.check(os.Rename(z.store, z.store+".unmounted"))
		c := z.dial(1)
		if err := produceCode(c, idempotentRecord("orders", 0)); !errors.Is(err, kerr.KafkaStorageError) {
			t.Fatalf("the first batch, without a store: %v", err)
		}
		testwait.NoError(t, func() error { return errors.Join(os.RemoveAll(z.store), os.Rename(z.store+".unmounted", z.store)) })
		other := z.dial(1)
		testwait.NoError(t, func() error { return produceCode(other, idempotentRecord("orders", 0)) })
		for retries := 0; produceCode(c, idempotentRecord("orders", 1)) != nil; retries++ {
			if retries == 10 {
				t.Fatal("the first connection still rejects the second batch")
			}
			time.Sleep(time.Second)
		}
	})
}
