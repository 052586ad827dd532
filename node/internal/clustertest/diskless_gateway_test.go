package clustertest

import (
	"errors"
	"os"
	"strings"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/streambus/streambus/controller"
	"github.com/streambus/streambus/internal/testing/bubble"
	"github.com/streambus/streambus/kafkaproto"
	"github.com/streambus/streambus/log"
)

// awaitMetadata waits until all nodes have the changes that were acknowledged so far.
func (z *zones) awaitMetadata() {
	var index uint64
	for _, n := range z.nodes[1:] {
		index = max(index, n.Quorum().LatestImage().LastIndex())
	}
	await(z.t, "the metadata", z.nodes[1:], func(img *controller.Image) bool { return img.LastIndex() >= index })
}

func (z *zones) shareConsumer(gateway int) *kgo.Client {
	_, err := z.nodes[1].Quorum().Submit(z.t.Context(), controller.ChangeConfigs{Resources: []controller.ChangeConfig{
		{Kind: controller.GroupConfig, Name: "workers", Set: map[string]*string{"share.auto.offset.reset": new("earliest")}},
	}})
	z.check(err)
	z.awaitMetadata()
	return z.via(gateway, kgo.ConsumeTopics("orders"), kgo.ShareGroup("workers"))
}

func TestDisklessGatewaySendsNoRecordsBetweenNodes(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		z := startZones(t, nil)
		producer := z.via(1, kgo.TransactionalID("writer"))
		transaction := func(from, to int, outcome kgo.TransactionEndTry) {
			z.check(producer.BeginTransaction())
			z.produce(producer, from, to)
			z.check(producer.EndTransaction(t.Context(), outcome))
		}
		transaction(0, 3, kgo.TryCommit)
		z.tierAll()
		transaction(3, 6, kgo.TryCommit)
		z.expect(z.shareConsumer(3), 0, 6)
		transaction(100, 102, kgo.TryAbort)
		transaction(6, 7, kgo.TryCommit)
		for range 2 {
			z.expect(z.via(3, kgo.ConsumeTopics("orders"), kgo.FetchIsolationLevel(kgo.ReadCommitted())), 0, 7)
			z.tierAll()
		}
		if z.crossed.Load() {
			t.Error("records passed between nodes")
		}
		old := oneRecordEach(1, tracedValue(7), 0)
		old.Version = 2
		if z.check(produceCode(z.dial(1), old)); !z.crossed.Load() {
			t.Error("the test does not see the records that a gateway forwards")
		}
	})
}

func TestDisklessGatewayKeepsOrderOfPipelinedWrites(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		z := startZones(t, nil)
		c := z.dial(1)
		for n, version := range []int16{11, 2, 11, 7, 2, 3} { // the leader uploads those of version 2
			req := oneRecordEach(0, tracedValue(n), 0)
			req.Version = version
			c.send(req)
		}
		c.Close()
		z.expect(z.direct(kgo.ConsumeTopics("orders")), 0, 6)
	})
}

func TestDisklessClientsNeitherSendNorReceiveReferences(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		z := startZones(t, nil)
		z.produce(z.direct(), 0, 1)
		p := leader(t, z.nodes[2], "orders", 0)
		l, _ := p.Dir().Engine.Log(p.ID())
		read, err := l.Read(log.ReadRequest{UpTo: 1, MinOneBatch: true})
		z.check(err)
		reference, err := read.Append(nil)
		read.Release()
		if z.check(err); !kafkaproto.Batch(reference).IsReference() {
			t.Fatal("the log has records")
		}
		for _, c := range []gatewayConn{z.dialLeader(), z.dial(1), z.dial(2)} {
			forged := oneRecordEach(-1, "genuine", 0, 0)
			forged.Topics[0].Partitions[0].Records = reference
			_, err := c.Write(kmsg.NewRequestFormatter().AppendRequest(nil, forged, -7)) // with a gateway's mark
			z.check(err)
			if code := c.receive(forged).(*kmsg.ProduceResponse).Topics[0].Partitions[0].ErrorCode; code != kerr.UnsupportedCompressionType.Code {
				t.Errorf("a forged reference has the error code %d", code)
			}
			for version := range int16(13) {
				req := fetchOrders()
				req.Version = version
				_, err := c.Write(kmsg.NewRequestFormatter().AppendRequest(nil, req, -7))
				z.check(err)
				if got := c.receive(req).(*kmsg.FetchResponse).Topics[0].Partitions[0].RecordBatches; !strings.Contains(string(got), tracedValue(0)) {
					t.Errorf("Fetch v%d returned %q", version, got)
				}
			}
		}
	})
}

func TestDisklessGatewayUploadsNothingThatTheLeaderRejects(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		z := startZones(t, map[string]string{"max.message.bytes": "1000"}, "cluster.secret.file=secret",
			"authorizer.class.name=org.apache.kafka.metadata.authorizer.StandardAuthorizer", "allow.everyone.if.no.acl.found=true")
		c := z.dial(1)
		if err := produceCode(c, oneRecordEach(-1, tracedValue(0), 0)); !errors.Is(err, kerr.MessageTooLarge) {
			t.Errorf("a large batch: %v", err)
		}
		_, err := z.admin.CreateACLs(t.Context(), kadm.NewACLs().Topics("orders").ResourcePatternType(kadm.ACLPatternLiteral).Allow("User:other").Operations(kadm.OpWrite))
		z.check(err)
		z.awaitMetadata()
		if err := produceCode(c, oneRecordEach(-1, "denied", 0)); !errors.Is(err, kerr.TopicAuthorizationFailed) {
			t.Errorf("a client without an ACL: %v", err)
		}
		if names := z.walObjects(); len(names) > 0 {
			t.Errorf("the gateway has uploaded %v", names)
		}
	})
}

func TestDisklessQuotasCountRecordBytesBehindGateway(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		z := startZones(t, nil)
		_, err := z.admin.AlterClientQuotas(t.Context(), []kadm.AlterClientQuotaEntry{{
			Entity: kadm.ClientQuotaEntity{{Type: "user"}},
			Ops:    []kadm.AlterClientQuotaOp{{Key: "producer_byte_rate", Value: 700}, {Key: "consumer_byte_rate", Value: 700}},
		}})
		z.check(err)
		z.awaitMetadata()
		if z.dial(1).roundTrip(oneRecordEach(-1, tracedValue(0), 0)).(*kmsg.ProduceResponse).ThrottleMillis == 0 {
			t.Error("the producer is not throttled")
		}
		req := fetchOrders()
		c := z.dial(1)
		if c.roundTrip(req).(*kmsg.FetchResponse).ThrottleMillis == 0 {
			t.Error("the consumer is not throttled")
		}
	})
}

func TestDisklessGatewayWithoutStoreReadsFromLeader(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		z := startZones(t, nil)
		z.produce(z.direct(), 0, 10)
		z.check(os.Rename(z.store, z.store+".unmounted"))
		z.expect(z.via(3, kgo.ConsumeTopics("orders")), 0, 10)
		for _, r := range z.expect(z.shareConsumer(3), 0, 10) {
			if r.DeliveryCount() != 1 {
				t.Errorf("offset %d has the delivery count %d", r.Offset, r.DeliveryCount())
			}
		}
	})
}

// A long upload interval stands in for a slow store.
func TestDisklessUploadsLeaveGatewayMemoryToOtherConnections(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		z := startZones(t, nil, "diskless.upload.interval.ms=10000", "queued.max.request.bytes=4000000", "socket.request.max.bytes=1000000")
		_, err := z.admin.CreateTopic(t.Context(), 1, 1, nil, "ordinary")
		z.check(err)
		z.produce(z.direct(), 0, 1)
		z.produce(z.direct(), 1, 2) // it ends near a multiple of the interval, so the next upload is far away
		ordinary := oneRecordEach(1, string(make([]byte, 300_000)), 0)
		ordinary.Topics[0].Topic = "ordinary"
		frames := strings.Repeat(string(kmsg.NewRequestFormatter().AppendRequest(nil, ordinary, 1)), 4)
		for range 12 {
			c := z.dial(2)
			c.send(oneRecordEach(1, "waits", 0))
			go func() { _, _ = c.Write([]byte(frames)) }()
		}
		time.Sleep(time.Second)
		if z.check(produceCode(z.dial(2), ordinary)); z.nodes[2].Diskless.Status().PendingBytes == 0 {
			t.Error("the write has waited for the uploads of other connections")
		}
	})
}
