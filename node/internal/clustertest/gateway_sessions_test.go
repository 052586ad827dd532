package clustertest

import (
	"context"
	"fmt"
	"maps"
	"math/rand/v2"
	"slices"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/streambus/streambus/internal/testing/bubble"
	"github.com/streambus/streambus/internal/testing/testwait"
	"github.com/streambus/streambus/kafkaproto"
)

// sessionConsumer follows a fetch session as a client does.
type sessionConsumer struct {
	gatewayConn
	id, epoch int32
	offsets   map[int32]int64 // of the partitions that it wants
	sent      map[int32]int64
	high      map[int32]int64 // as last reported
}

// fetch returns the number of partitions in the response.
func (c *sessionConsumer) fetch(maxBytes int32) (listed int) {
	c.t.Helper()
	req := fetchAt([3]int64{})
	req.SessionID, req.SessionEpoch, req.MaxBytes, req.MaxWaitMillis, req.Topics[0].Partitions = c.id, c.epoch, maxBytes, 100, nil
	for _, number := range slices.Sorted(maps.Keys(c.offsets)) {
		if before, ok := c.sent[number]; !ok || before != c.offsets[number] {
			p := kmsg.NewFetchRequestTopicPartition()
			p.Partition, p.FetchOffset, p.PartitionMaxBytes = number, c.offsets[number], 1<<20
			req.Topics[0].Partitions = append(req.Topics[0].Partitions, p)
		}
	}
	for number := range c.sent {
		if _, wanted := c.offsets[number]; !wanted {
			req.ForgottenTopics = append(req.ForgottenTopics, kmsg.FetchRequestForgottenTopic{Topic: "orders", Partitions: []int32{number}})
		}
	}
	resp := c.roundTrip(req).(*kmsg.FetchResponse)
	if resp.ErrorCode != 0 || resp.SessionID == 0 {
		c.t.Fatalf("epoch %d: %+v", c.epoch, resp)
	}
	c.id, c.sent = resp.SessionID, maps.Clone(c.offsets)
	c.epoch++
	for _, t := range resp.Topics {
		for _, p := range t.Partitions {
			if _, wanted := c.offsets[p.Partition]; !wanted || p.ErrorCode != 0 {
				c.t.Fatalf("unexpected %+v", p)
			}
			listed++
			c.high[p.Partition] = p.HighWatermark
			for b := range kafkaproto.Batches(p.RecordBatches) {
				if int64(b.BaseOffset()) != c.offsets[p.Partition] {
					c.t.Fatalf("partition %d: offset %d instead of %d", p.Partition, b.BaseOffset(), c.offsets[p.Partition])
				}
				c.offsets[p.Partition]++
			}
		}
	}
	return listed
}

func TestGatewayFetchSessionsFollowChangingPartitions(t *testing.T) {
	for _, slots := range []int{0, 100} {
		bubble.Run(t, fmt.Sprint(slots, " slots"), func(t *testing.T) {
			const partitions = 24
			g := startGateways(t, fmt.Sprint("max.incremental.fetch.session.cache.slots=", slots))
			admin, producer := kadm.NewClient(client(t, g.nodes[1])), g.dial(2)
			if _, err := admin.UpdatePartitions(t.Context(), partitions, "orders"); err != nil {
				t.Fatal(err)
			}
			c := &sessionConsumer{gatewayConn: g.dial(1), offsets: map[int32]int64{}, high: map[int32]int64{}}
			ends := map[int32]int64{}
			write := func(p int32) {
				testwait.NoError(t, func() error { return produceCode(producer, oneRecordEach(-1, "x", p)) })
				ends[p]++
			}
			for p := range int32(partitions) {
				write(p)
				c.offsets[p] = 0
			}
			rng := rand.New(rand.NewPCG(1, 2))
			for range 200 {
				switch p := rng.Int32N(partitions); rng.IntN(6) {
				case 0:
					if len(c.offsets) > partitions/2 {
						delete(c.offsets, p)
					}
				case 1:
					c.offsets[p] = rng.Int64N(ends[p] + 1)
				default:
					write(p)
				}
				c.fetch([]int32{1, 1 << 20}[rng.IntN(2)])
			}
			for range 4 {
				c.fetch(1 << 20)
			}
			for p, offset := range c.offsets {
				if offset != ends[p] || c.high[p] != ends[p] {
					t.Errorf("partition %d ends at %d, but the consumer is at %d of %d", p, ends[p], offset, c.high[p])
				}
			}
			if listed := c.fetch(1 << 20); listed > 0 {
				t.Errorf("an idle response lists %d partitions", listed)
			}
			sessions := func() (n int) {
				for _, node := range g.nodes[1:] {
					n += node.Server.Stats().FetchSessions
				}
				return n
			}
			if got := sessions(); got != min(slots, 3) {
				t.Errorf("the leaders have %d sessions", got)
			}
			stale := fetchAt([3]int64{})
			stale.SessionID, stale.SessionEpoch = c.id, c.epoch
			if code := g.dial(1).roundTrip(stale).(*kmsg.FetchResponse).ErrorCode; code != kerr.FetchSessionIDNotFound.Code {
				t.Errorf("another connection gets the error code %d", code)
			}
			c.Close()
			testwait.Until(t, "the sessions end with the connection", func() bool { return sessions() == 0 })
		})
	}
}

// leadersOf returns the brokers in a Metadata response, and the distinct leaders of a topic.
func leadersOf(c gatewayConn, topic string) (brokers, leaders int) {
	resp := c.roundTrip(&kmsg.MetadataRequest{Version: 12, Topics: []kmsg.MetadataRequestTopic{{Topic: &topic}}}).(*kmsg.MetadataResponse)
	distinct := map[int32]bool{}
	for _, p := range resp.Topics[0].Partitions {
		if distinct[p.Leader] = true; !slices.ContainsFunc(resp.Brokers, func(b kmsg.MetadataResponseBroker) bool { return b.NodeID == p.Leader }) {
			c.t.Errorf("leader %d is not listed", p.Leader)
		}
	}
	return len(resp.Brokers), len(distinct)
}

func TestVirtualBrokers(t *testing.T) {
	for configured, want := range map[int][][2]int{0: {{1, 1}, {12, 12}, {12, 1}}, 1: {{1, 1}, {1, 1}, {1, 1}}, 5: {{5, 5}, {5, 5}, {5, 5}}} {
		bubble.Run(t, fmt.Sprint(configured), func(t *testing.T) {
			z := startZones(t, nil, fmt.Sprint("listener.name.one.gateway.brokers=", configured))
			_, err := z.admin.CreateTopic(t.Context(), 20, 1, nil, "ordinary")
			z.check(err)
			_, err = z.admin.UpdatePartitions(t.Context(), 20, "orders")
			z.check(err)
			z.awaitMetadata()
			if brokers, leaders := leadersOf(z.dialAs(3, "librdkafka", "2.8.0"), "orders"); brokers != 1 || leaders != 1 {
				t.Errorf("a client that confuses brokers with the same address sees %d, and %d leaders", brokers, leaders)
			}
			rdkafka := z.dialAs(3, "librdkafka", "2.16.0")
			if brokers, leaders := leadersOf(rdkafka, "orders"); [2]int{brokers, leaders} != want[0] {
				t.Errorf("an offset query of librdkafka sees %d brokers and %d leaders", brokers, leaders)
			}
			ofProducer := &kmsg.MetadataRequest{Version: 12, AllowAutoTopicCreation: true, Topics: []kmsg.MetadataRequestTopic{{Topic: new("orders")}}}
			if resp := rdkafka.roundTrip(ofProducer).(*kmsg.MetadataResponse); len(resp.Brokers) != want[1][0] {
				t.Errorf("a producer of librdkafka sees %d brokers", len(resp.Brokers))
			}
			// A producer may list all topics on the connection that it uses for ordinary ones.
			rdkafka = z.dialAs(3, "librdkafka", "2.16.0")
			ordinary := oneRecordEach(-1, "a", 0)
			ordinary.Topics[0].Topic = "ordinary"
			for produced := range 2 {
				if resp := rdkafka.roundTrip(&kmsg.MetadataRequest{Version: 12}).(*kmsg.MetadataResponse); len(resp.Brokers) != want[produced][0] {
					t.Errorf("after %d Produce requests, librdkafka lists all topics with %d brokers", produced, len(resp.Brokers))
				}
				rdkafka.roundTrip(ordinary)
			}
			c := z.dialAs(3, "apache-kafka-java", "4.4.0")
			for i, topic := range []string{"ordinary", "orders", "ordinary"} {
				if brokers, leaders := leadersOf(c, topic); [2]int{brokers, leaders} != want[i] {
					t.Errorf("request %d for %s: %d brokers and %d leaders", i, topic, brokers, leaders)
				}
			}
			last := kafkaproto.GatewayID + int32(want[1][0]) - 1
			describe := &kmsg.DescribeConfigsRequest{Version: 4, Resources: []kmsg.DescribeConfigsRequestResource{{ResourceType: kmsg.ConfigResourceTypeBroker, ResourceName: fmt.Sprint(last)}}}
			if got := c.roundTrip(describe).(*kmsg.DescribeConfigsResponse).Resources[0]; len(got.Configs) == 0 {
				t.Errorf("the configs of broker %d: %+v", last, got)
			}
		})
	}
}

func (z *zones) dialAs(node int, software, version string) gatewayConn {
	c := z.dial(node)
	c.roundTrip(&kmsg.ApiVersionsRequest{Version: 3, ClientSoftwareName: software, ClientSoftwareVersion: version})
	return c
}

// A member has a session with each virtual broker, and one leader holds several of them.
func TestShareGroupThroughVirtualBrokers(t *testing.T) {
	const partitions, records = 12, 120
	for _, configured := range []int{0, 1, 5} {
		bubble.Run(t, fmt.Sprint(configured), func(t *testing.T) {
			z := startZones(t, nil, fmt.Sprint("listener.name.one.gateway.brokers=", configured))
			_, err := z.admin.UpdatePartitions(t.Context(), partitions, "orders")
			z.check(err)
			z.awaitMetadata()
			producer, consumer := z.direct(kgo.RecordPartitioner(kgo.ManualPartitioner())), z.shareConsumer(3)
			deliveries := map[string]int{}
			poll := func(d time.Duration) {
				ctx, cancel := context.WithTimeout(t.Context(), d)
				defer cancel()
				for ctx.Err() == nil {
					for _, r := range consumer.PollFetches(ctx).Records() {
						deliveries[string(r.Value)]++
						r.Ack(kgo.AckAccept)
					}
				}
			}
			for n := range records {
				producer.Produce(t.Context(), &kgo.Record{Partition: int32(n % partitions), Value: fmt.Append(nil, n)}, nil)
				if n%partitions == partitions-1 {
					poll(2 * time.Second)
				}
				if n == records/2 { // its successor must get neither less nor more than the rest
					consumer.Close()
					consumer = z.shareConsumer(1)
				}
			}
			poll(20 * time.Second) // less than the lock duration
			for n := range records {
				if got := deliveries[fmt.Sprint(n)]; got != 1 {
					t.Errorf("record %d was delivered %d times", n, got)
				}
			}
		})
	}
}
