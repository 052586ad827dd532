package clustertest

import (
	"context"
	"errors"
	"fmt"
	"io"
	"net"
	"reflect"
	"sync/atomic"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/streambus/streambus/controller"
	"github.com/streambus/streambus/internal/testing/bubble"
	"github.com/streambus/streambus/kafkaproto"
)

// frontAddress is the address that gateways advertise. It is never dialed, because the tests' clients are their own
// load balancer.
const frontAddress = "127.0.0.1:1"

// gateways are three nodes with a gateway listener, and the topic orders, of which each node has one partition.
type gateways struct {
	t      *testing.T
	nodes  [4]*Node
	orders *controller.Topic
}

func startGateways(t *testing.T, settings ...string) *gateways {
	t.Helper()
	g := &gateways{t: t}
	g.nodes, _, _ = startThree(t, append([]string{
		"listeners=PLAINTEXT://127.0.0.1:0,ONE://127.0.0.1:0", "listener.security.protocol.map=PLAINTEXT:PLAINTEXT,ONE:PLAINTEXT",
		"advertised.listeners=ONE://" + frontAddress, "listener.name.one.gateway=true", "group.initial.rebalance.delay.ms=0", "broker.session.timeout.ms=60000",
		"offsets.topic.num.partitions=3", "transaction.state.log.num.partitions=3", "share.coordinator.state.topic.num.partitions=3",
	}, settings...)...)
	topic := kmsg.CreateTopicsRequestTopic{Topic: "orders", NumPartitions: -1, ReplicationFactor: -1}
	for p := range int32(3) {
		topic.ReplicaAssignment = append(topic.ReplicaAssignment, kmsg.CreateTopicsRequestTopicReplicaAssignment{Partition: p, Replicas: []int32{p + 1}})
	}
	direct := client(t, g.nodes[3], kgo.MetadataMinAge(20*time.Millisecond))
	defer direct.Close()
	if _, err := direct.Request(t.Context(), &kmsg.CreateTopicsRequest{TimeoutMillis: 20_000, Topics: []kmsg.CreateTopicsRequestTopic{topic}}); err != nil {
		t.Fatal(err)
	}
	await(t, "the topic", g.nodes[1:], func(img *controller.Image) bool { return partitionOf(img, "orders") != nil })
	g.orders, _ = g.nodes[1].Quorum().Image().Topic("orders")
	g.await("the leaders", func() bool {
		ends, err := kadm.NewClient(direct).ListEndOffsets(t.Context(), "orders")
		return err == nil && ends.Error() == nil
	})
	return g
}

func (g *gateways) await(what string, ok func() bool) {
	g.t.Helper()
	await(g.t, what, g.nodes[1:2], func(*controller.Image) bool { return ok() })
}

// client connects to the nodes in turn.
func (g *gateways) client(opts ...kgo.Opt) *kgo.Client {
	var turn atomic.Int32
	return client(g.t, g.nodes[1], append(opts, kgo.SeedBrokers(frontAddress), kgo.RecordPartitioner(kgo.ManualPartitioner()),
		kgo.Dialer(func(_ context.Context, _, address string) (net.Conn, error) {
			if address != frontAddress {
				g.t.Errorf("a client was told of %s", address)
				return nil, errors.New("no way there")
			}
			return bubble.Dial(g.t, g.nodes[1+turn.Add(1)%3].Listeners[1].Addr().String())
		}))...)
}

// gatewayConn is a connection for single requests.
type gatewayConn struct {
	net.Conn
	t *testing.T
}

func (g *gateways) dial(node int) gatewayConn {
	nc, err := bubble.Dial(g.t, g.nodes[node].Listeners[1].Addr().String())
	if err != nil {
		g.t.Fatal(err)
	}
	g.t.Cleanup(func() { nc.Close() })
	return gatewayConn{nc, g.t}
}

func (c gatewayConn) send(req kmsg.Request) {
	c.t.Helper()
	_ = c.SetDeadline(time.Now().Add(30 * time.Second))
	if _, err := c.Write(kmsg.NewRequestFormatter().AppendRequest(nil, req, 7)); err != nil {
		c.t.Fatal(err)
	}
}

func (c gatewayConn) receive(req kmsg.Request) kmsg.Response {
	c.t.Helper()
	size, err := kafkaproto.ReadFrameSize(c, 1<<30)
	frame, resp := make([]byte, size), req.ResponseKind()
	if err == nil {
		_, err = io.ReadFull(c, frame)
	}
	if err == nil {
		err = resp.ReadFrom(frame[len(kafkaproto.AppendResponseHeader(nil, req.Key(), req.GetVersion(), 7)):])
	}
	if err != nil {
		c.t.Fatalf("%T v%d: %v", req, req.GetVersion(), err)
	}
	return resp
}

func (c gatewayConn) roundTrip(req kmsg.Request) kmsg.Response {
	c.t.Helper()
	c.send(req)
	return c.receive(req)
}

// oneRecordEach makes a request with one record for each of the partitions.
func oneRecordEach(acks int16, value string, partitions ...int32) *kmsg.ProduceRequest {
	b := kafkaproto.NewBuilder()
	b.Append(kafkaproto.Record{Value: []byte(value), Timestamp: kafkaproto.Timestamp(time.Now().UnixMilli())})
	batch, _ := b.Batch()
	topic := kmsg.ProduceRequestTopic{Topic: "orders"}
	for _, p := range partitions {
		topic.Partitions = append(topic.Partitions, kmsg.ProduceRequestTopicPartition{Partition: p, Records: batch})
	}
	return &kmsg.ProduceRequest{Version: 11, Acks: acks, TimeoutMillis: 20_000, Topics: []kmsg.ProduceRequestTopic{topic}}
}

// fetchAt makes a request for all partitions that waits longer than any test.
func fetchAt(offsets [3]int64) *kmsg.FetchRequest {
	req := kmsg.NewPtrFetchRequest()
	req.Version, req.MinBytes, req.MaxWaitMillis, req.Topics = 12, 1, 600_000, []kmsg.FetchRequestTopic{{Topic: "orders"}}
	for i, offset := range offsets {
		p := kmsg.NewFetchRequestTopicPartition()
		p.Partition, p.FetchOffset, p.PartitionMaxBytes = int32(i), offset, 1<<20
		req.Topics[0].Partitions = append(req.Topics[0].Partitions, p)
	}
	return req
}

// name makes a request name all partitions of orders, and groups and transactional ids of all coordinators. It returns whether it names any.
func (g *gateways) name(v reflect.Value, field string, n int) (any bool) {
	switch field {
	case "Group", "GroupID", "MemberID", "TransactionalID", "Topic":
		if v.Kind() == reflect.Pointer {
			v.Set(reflect.New(v.Type().Elem()))
			v = v.Elem()
		}
		if field == "TransactionalID" {
			n *= 2 // so that its coordinator is not always that of the group
		}
		if v.SetString(fmt.Sprint("id", n)); field == "Topic" {
			v.SetString("orders")
		}
	case "TopicID":
		v.Set(reflect.ValueOf([16]byte(g.orders.ID)))
	case "Partition":
		v.SetInt(int64(n))
	case "Groups", "GroupIDs", "TransactionalIDs", "Transactions", "Partitions", "Topics", "Markers":
		count, one := 3, field[:len(field)-1]
		if field == "Topics" || field == "Markers" {
			count = 1
		}
		if v.Set(reflect.MakeSlice(v.Type(), count, count)); v.Type().Elem().Kind() == reflect.Struct {
			one = ""
		}
		for i := range count {
			g.name(v.Index(i), one, i)
		}
	case "":
		v.Addr().Interface().(interface{ Default() }).Default()
		for i := range v.NumField() {
			any = g.name(v.Field(i), v.Type().Field(i).Name, n) || any
		}
		return any
	default:
		return false
	}
	return true
}

// fieldsCalled collects the numbers in all fields of a name.
func fieldsCalled(name string, message any) (all []int64) {
	var visit func(v reflect.Value)
	visit = func(v reflect.Value) {
		switch v.Kind() {
		case reflect.Struct:
			if f := v.FieldByName(name); f.IsValid() {
				all = append(all, f.Int())
			}
			for i := range v.NumField() {
				visit(v.Field(i))
			}
		case reflect.Slice:
			for i := range v.Len() {
				visit(v.Index(i))
			}
		}
	}
	visit(reflect.ValueOf(message).Elem())
	return all
}
