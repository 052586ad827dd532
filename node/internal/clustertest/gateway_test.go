package clustertest

import (
	"context"
	"errors"
	"fmt"
	"io"
	"reflect"
	"slices"
	"strconv"
	"strings"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/kmsg"
	"github.com/twmb/franz-go/pkg/sasl/plain"

	"github.com/streambus/streambus/admin/operations"
	"github.com/streambus/streambus/controller"
	"github.com/streambus/streambus/internal/testing/bubble"
	"github.com/streambus/streambus/kafkaproto"
	"github.com/streambus/streambus/security"
)

// Every version of every API that names a partition, a group or a transaction: a new one that lacks its route fails here.
//
// Not in a bubble: a gateway splices fetched records only between real sockets.
func TestGatewayRoutesEveryRequestToCorrectNode(t *testing.T) {
	g := startGateways(t)
	c := g.dial(1)
	for kind := range int8(3) { // which makes the coordinators' topics
		c.roundTrip(&kmsg.FindCoordinatorRequest{Version: 6, CoordinatorType: kind, CoordinatorKeys: []string{kafkaproto.ShareKey("g", g.orders.ID, 0)}})
	}
	wrongNode := func(code int64) bool {
		return slices.Contains([]int16{kerr.NotLeaderForPartition.Code, kerr.NotCoordinator.Code, kerr.CoordinatorLoadInProgress.Code}, int16(code))
	}
	for _, api := range c.roundTrip(kmsg.NewPtrApiVersionsRequest()).(*kmsg.ApiVersionsResponse).ApiKeys {
		for version := api.MinVersion; version <= api.MaxVersion && kmsg.Key(api.ApiKey) != kmsg.DeleteTopics; version++ {
			for n := range 3 {
				req := kmsg.RequestForKey(api.ApiKey)
				if !g.name(reflect.ValueOf(req).Elem(), "", n) {
					continue
				}
				req.SetVersion(version)
				if p, ok := req.(*kmsg.ProduceRequest); ok {
					p.Acks = 1
				}
				g.await(fmt.Sprintf("%T v%d finds its nodes", req, version), func() bool {
					return !slices.ContainsFunc(fieldsCalled("ErrorCode", c.roundTrip(req)), wrongNode)
				})
			}
		}
	}
}

func TestGatewayShowsAllNodesAsOneBroker(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		g := startGateways(t)
		admin, ctx := kadm.NewClient(g.client()), t.Context()
		m, err := admin.Metadata(ctx)
		if p := m.Topics["orders"].Partitions[2]; err != nil || len(m.Brokers) != 1 || m.Controller != kafkaproto.GatewayID || p.Leader != m.Controller || p.ISR[0] != 3 {
			t.Fatalf("%+v, %v", m, err)
		}
		for n := range 3 {
			g.await("a commit", func() bool {
				return admin.CommitAllOffsets(ctx, fmt.Sprint("id", n), kadm.Offsets{"orders": {0: {Topic: "orders", LeaderEpoch: -1}}}) == nil
			})
		}
		if groups, err := admin.ListGroups(ctx); err != nil || len(groups) != 3 {
			t.Errorf("groups: %v, %v", groups, err)
		}
		if dirs, err := admin.DescribeBrokerLogDirs(ctx, m.Controller, nil); err != nil || len(dirs) != 3 {
			t.Errorf("directories: %v, %v", dirs, err)
		}
		if configs, err := admin.DescribeBrokerConfigs(ctx, m.Controller); err != nil || len(configs[0].Configs) == 0 {
			t.Errorf("configs: %v, %v", configs, err)
		}
		if changed, err := admin.AlterBrokerConfigs(ctx, nil, m.Controller); err != nil || !strings.Contains(changed[0].ErrMessage, "gateway") {
			t.Errorf("a change of one broker: %v, %v", changed, err)
		}
		if _, err := operations.Balance(ctx, operations.Target{Client: g.client()}, operations.MoveOptions{}); err == nil || !strings.Contains(err.Error(), "gateway") {
			t.Errorf("balancing: %v", err)
		}
	})
}

// Not in a bubble: a gateway splices fetched records only between real sockets.
func TestGatewayFetchCompletesOnRecordFromAnyLeader(t *testing.T) {
	g := startGateways(t)
	consumer, producer := g.dial(1), g.dial(2)
	var at [3]int64
	for version := range int16(13) {
		for _, p := range []int32{2, 2, 0, 1} {
			req, value := fetchAt(at), fmt.Sprint("record ", at)
			req.Version = version
			consumer.send(req)
			producer.roundTrip(oneRecordEach(1, value, p))
			at[p]++
			resp := consumer.receive(req).(*kmsg.FetchResponse)
			if !slices.Equal(fieldsCalled("HighWatermark", resp), at[:]) || !strings.Contains(string(resp.Topics[0].Partitions[p].RecordBatches), value) {
				t.Fatalf("version %d at %v: %+v", version, at, resp)
			}
		}
	}
	// The pending fetches must not block other requests. Each response has space for one batch, and no leader may be
	// starved.
	for at = [3]int64{}; slices.Min(at[:]) < 5; {
		req, batches := fetchAt(at), 0
		req.MaxBytes, req.MaxWaitMillis = 1, 0
		for _, p := range consumer.roundTrip(req).(*kmsg.FetchResponse).Topics[0].Partitions {
			if len(p.RecordBatches) > 0 {
				at[p.Partition]++
				batches++
			}
		}
		if batches > 1 || slices.Max(at[:]) > 10 {
			t.Fatalf("%d batches at %v", batches, at)
		}
	}
}

// Not in a bubble: a gateway splices fetched records only between real sockets.
func TestGatewayFailsOnlyPartitionsOfDeadNode(t *testing.T) {
	g := startGateways(t)
	c, req := g.dial(1), fetchAt([3]int64{})
	c.send(req)
	g.nodes[3].Server.Close() // the metadata still names it
	if codes := fieldsCalled("ErrorCode", c.receive(req)); !slices.Equal(codes, []int64{0, 0, 0, int64(kerr.NotLeaderForPartition.Code)}) {
		t.Errorf("fetch: %v", codes)
	}
	resp := c.roundTrip(oneRecordEach(-1, "x", 1, 2, 0))
	codes := fieldsCalled("ErrorCode", resp)
	if !slices.Equal(fieldsCalled("BaseOffset", resp), []int64{0, -1, 0}) || !kerr.IsRetriable(kerr.ErrorForCode(int16(codes[1]))) {
		t.Errorf("produce: %+v", resp)
	}
	req = fetchAt([3]int64{1, 1})
	req.Topics[0].Partitions = req.Topics[0].Partitions[1:2]
	c.send(req)
	stopNode(t, g.nodes[1]) // which a waiting fetch must not hold up
}

func TestRecordsWithoutAcksPassAGatewayInOrder(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		g := startGateways(t, "queued.max.request.bytes=1000", "socket.request.max.bytes=1000")
		before, c := g.nodes[2].Server.Stats().Connections, g.dial(1)
		for i := range 500 {
			c.send(oneRecordEach(0, strconv.Itoa(i), 0, 1, 2))
		}
		c.Close()
		for p, n := range g.nodes[1:] {
			part := leader(t, n, "orders", kafkaproto.PartitionID(p))
			g.await("all records", func() bool { return part.Status().HighWatermark == 500 })
			for offset, value := range values(t, part) {
				if value != strconv.Itoa(int(offset)) {
					t.Fatalf("%s is at offset %d", value, offset)
				}
			}
		}
		g.await("nothing is left of the client", func() bool {
			return g.nodes[2].Server.Stats().Connections <= before && g.nodes[1].Server.Stats().HeldBytes == 0 &&
				g.nodes[1].Server.Stats().ResponseBytes == 0
		})
		c, bad := g.dial(1), oneRecordEach(0, "x", 2)
		bad.Topics[0].Partitions[0].Records[30]++
		c.send(bad)
		if _, err := c.Read(make([]byte, 1)); !errors.Is(err, io.EOF) {
			t.Errorf("the connection must end after a batch that was refused: %v", err)
		}
	})
}

func TestGatewayAppliesClientACLsAndQuotas(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		g := startGateways(t, withSecret, "listener.security.protocol.map=PLAINTEXT:PLAINTEXT,ONE:SASL_PLAINTEXT", "sasl.enabled.mechanisms=PLAIN",
			strings.Replace(plainUsers, "sasl_plaintext", "one", 1), "super.users=User:ANONYMOUS",
			"authorizer.class.name=org.apache.kafka.metadata.authorizer.StandardAuthorizer")
		direct := client(t, g.nodes[1])
		for user, host := range map[string]string{"bob": "127.0.0.1", "admin": "10.0.0.7"} {
			acl := operations.ACLSelection{Topics: []string{"orders"}, AllowPrincipals: []string{user}, AllowHosts: []string{host}, Operations: []string{"write"}}
			if _, err := operations.AddACLs(t.Context(), operations.Target{Client: direct}, acl); err != nil {
				t.Fatal(err)
			}
		}
		if _, err := kadm.NewClient(direct).AlterClientQuotas(t.Context(), []kadm.AlterClientQuotaEntry{{
			Entity: kadm.ClientQuotaEntity{{Type: "user", Name: new("bob")}, {Type: "client-id", Name: new("slow")}},
			Ops:    []kadm.AlterClientQuotaOp{{Key: "producer_byte_rate", Value: 100}},
		}}); err != nil {
			t.Fatal(err)
		}
		await(t, "the quota", g.nodes[1:], func(img *controller.Image) bool { return img.Quotas().Any(security.ProducerByteRate) })
		for _, test := range []struct {
			user, id string
			code     int64
		}{{"bob", "fast", 0}, {"bob", "slow", 0}, {"admin", "fast", int64(kerr.TopicAuthorizationFailed.Code)}} {
			c := g.client(kgo.ClientID(test.id), kgo.SASL(plain.Auth{User: test.user, Pass: test.user[:1] + "-secret"}.AsMechanism()))
			req := oneRecordEach(-1, strings.Repeat("x", 5000), 0, 1, 2)
			req.Topics[0].TopicID = g.orders.ID
			resp, err := req.RequestWith(t.Context(), c.SeedBrokers()[0])
			if err != nil || !slices.Equal(fieldsCalled("ErrorCode", resp), slices.Repeat([]int64{test.code}, 3)) || resp.ThrottleMillis > 0 != (test.id == "slow") {
				t.Errorf("%+v: %+v, %v", test, resp, err)
			}
		}
	})
}

// Not in a bubble: a gateway splices fetched records only between real sockets.
func TestTransactionsAndShareGroupsPassAGateway(t *testing.T) {
	g := startGateways(t)
	ctx, cancel := context.WithTimeout(t.Context(), time.Minute)
	defer cancel()
	g.dial(1).roundTrip(&kmsg.IncrementalAlterConfigsRequest{Resources: []kmsg.IncrementalAlterConfigsRequestResource{{
		ResourceType: kmsg.ConfigResourceTypeGroupConfig, ResourceName: "workers", Configs: []kmsg.IncrementalAlterConfigsRequestResourceConfig{
			{Name: "share.auto.offset.reset", Value: new("earliest")}, {Name: "share.isolation.level", Value: new("read_committed")},
		},
	}}})
	producer := g.client(kgo.TransactionalID("t"))
	for _, commit := range []bool{true, false, true} {
		err := producer.BeginTransaction()
		for p := range int32(6) {
			err = errors.Join(err, producer.ProduceSync(ctx, &kgo.Record{Topic: "orders", Partition: p % 3, Value: fmt.Append(nil, commit)}).FirstErr())
		}
		if err = errors.Join(err, producer.EndTransaction(ctx, kgo.TransactionEndTry(commit))); err != nil {
			t.Fatal(err)
		}
	}
	read := func(c *kgo.Client, limit int) {
		for seen := 0; seen < 12; {
			fetches := c.PollFetches(ctx)
			if err := fetches.Err(); err != nil || fetches.NumRecords() > limit {
				t.Fatalf("%d records after %d: %v", fetches.NumRecords(), seen, err)
			}
			for _, r := range fetches.Records() {
				if seen++; string(r.Value) != "true" || r.DeliveryCount() > 1 {
					t.Errorf("%+v", r)
				}
			}
		}
	}
	read(g.client(kgo.ConsumeTopics("orders"), kgo.ConsumerGroup("readers"), kgo.FetchIsolationLevel(kgo.ReadCommitted())), 12)
	read(g.client(kgo.ConsumeTopics("orders"), kgo.ShareGroup("workers"), kgo.ShareMaxRecords(2), kgo.ShareMaxRecordsStrict()), 2)
	g.shareByTwoConnections()
}

// shareByTwoConnections fetches through one node, and acknowledges through another.
func (g *gateways) shareByTwoConnections() {
	c := g.dial(1)
	c.roundTrip(&kmsg.ShareGroupHeartbeatRequest{Version: 1, GroupID: "id0", MemberID: "id0", SubscribedTopicNames: []string{"orders"}})
	req := &kmsg.ShareFetchRequest{}
	g.name(reflect.ValueOf(req).Elem(), "", 0)
	req.Version, req.MinBytes, req.MaxRecords, req.BatchSize = 2, 1, 10_000, 10_000
	var resp kmsg.Response
	fetch := func() bool {
		c.roundTrip(oneRecordEach(1, "work", 2))
		resp = c.roundTrip(req)
		req.ShareSessionEpoch++
		return len(fieldsCalled("FirstOffset", resp)) > 0
	}
	g.await("the group has begun", fetch)
	req.MaxWaitMillis = 600_000 // the other leaders have nothing, and must not be waited for
	g.await("another record", fetch)
	offset := fieldsCalled("FirstOffset", resp)[0]
	ack := &kmsg.ShareAcknowledgeRequest{}
	g.name(reflect.ValueOf(ack).Elem(), "", 0)
	ack.Version, ack.ShareSessionEpoch = 2, req.ShareSessionEpoch
	ack.Topics[0].Partitions[2].AcknowledgementBatches = []kmsg.ShareAcknowledgeRequestTopicPartitionAcknowledgementBatch{
		{FirstOffset: offset, LastOffset: offset, AcknowledgeTypes: []int8{int8(kgo.AckRelease)}},
	}
	if codes := fieldsCalled("ErrorCode", g.dial(2).roundTrip(ack)); !slices.Equal(codes, []int64{0, 0}) {
		g.t.Errorf("releasing a record: %v", codes)
	}
	req.ShareSessionEpoch++
	g.await("the record comes again", func() bool { return fetch() && slices.Contains(fieldsCalled("DeliveryCount", resp), 2) })
	req.ShareSessionEpoch = 1
	if code := c.roundTrip(req).(*kmsg.ShareFetchResponse).ErrorCode; code != kerr.InvalidShareSessionEpoch.Code {
		g.t.Errorf("an old epoch: %d", code)
	}
}
