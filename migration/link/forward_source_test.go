package link_test

// While a link forwards, its clients see the source's topics, users and failures.

import (
	"encoding/binary"
	"errors"
	"fmt"
	"io"
	"net"
	"strings"
	"sync"
	"sync/atomic"
	"syscall"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/streambus/streambus/admin/operations"
	"github.com/streambus/streambus/embedded"
	"github.com/streambus/streambus/internal/network/rawconn"
	"github.com/streambus/streambus/internal/testing/pernode"
	"github.com/streambus/streambus/internal/testing/testwait"
	"github.com/streambus/streambus/kafkaproto"
)

func (c *cluster) forwardTo(source *operations.LinkAccess) {
	c.t.Helper()
	_, err := c.command(operations.LinkRequest{Op: "create", Mode: "forwarding", Source: source})
	must(c.t, err)
}

func (c *cluster) metadataOf(name string) kmsg.MetadataResponseTopic {
	return send[*kmsg.MetadataResponse](c, &kmsg.MetadataRequest{Version: 12, Topics: []kmsg.MetadataRequestTopic{{Topic: &name}}}).Topics[0]
}

func (c *cluster) listedTopics() string {
	var names []string
	for _, t := range send[*kmsg.MetadataResponse](c, &kmsg.MetadataRequest{Version: 12}).Topics {
		if !t.IsInternal {
			names = append(names, *t.Topic)
		}
	}
	return strings.Join(names, " ")
}

// produceRequest has one record k=value for partition 0 of each topic.
func produceRequest(t *testing.T, acks int16, value string, topics ...string) *kmsg.ProduceRequest {
	builder := kafkaproto.NewBuilder()
	builder.Append(kafkaproto.Record{Key: []byte("k"), Value: []byte(value), Timestamp: kafkaproto.Timestamp(time.Now().UnixMilli())})
	batch, err := builder.AppendBatch(nil)
	must(t, err)
	req := &kmsg.ProduceRequest{Version: 9, Acks: acks, TimeoutMillis: 60_000}
	for _, name := range topics {
		req.Topics = append(req.Topics, kmsg.ProduceRequestTopic{Topic: name, Partitions: []kmsg.ProduceRequestTopicPartition{{Records: batch}}})
	}
	return req
}

// produceOn returns the errors of produceRequest, by topic.
func produceOn(t *testing.T, conn *rawconn.Conn, topics ...string) map[string]error {
	var resp kmsg.ProduceResponse
	must(t, conn.RoundTrip(produceRequest(t, -1, "1", topics...), &resp))
	errs := map[string]error{}
	for _, topic := range resp.Topics {
		errs[topic.Topic] = kerr.ErrorForCode(topic.Partitions[0].ErrorCode)
	}
	must(t, equal(len(errs), len(topics)))
	return errs
}

func TestForwardingReplacesARecreatedTopicAndSavesTheOldRecords(t *testing.T) {
	t.Parallel()
	source := startSource(t)
	standby, _ := startForwarding(source, embedded.Options{})
	source.produce(source.client(), "old=1 old=2")
	standby.awaitLog("old=1 old=2")
	_, err := source.admin.DeleteTopic(t.Context(), topic)
	must(t, err)
	created, err := source.admin.CreateTopic(t.Context(), 1, 1, nil, topic)
	must(t, err)
	source.produce(source.client(), "new=1")
	testwait.NoError(t, func() error { return equal(standby.metadataOf(topic).TopicID, [16]byte(created.ID)) })
	standby.produce(standby.client(), "new=2")
	standby.awaitLog("new=1 new=2")
	standby.awaitLost("old=1 old=2")
	must(t, equal(standby.listedTopics(), topic))
	must(t, standby.describes("are kept in events.lost"))
	standby.awaitSwitchRejected("save what you need from events.lost")
	_, err = standby.admin.DeleteTopic(t.Context(), topic+".lost")
	must(t, err)

	_, err = source.admin.UpdatePartitions(t.Context(), 3, topic)
	must(t, err)
	testwait.NoError(t, func() error { return equal(len(standby.metadataOf(topic).Partitions), 3) })
}

func TestSavedRecordsNeedTheRightsOfTheirTopic(t *testing.T) {
	t.Parallel()
	source := startWith(t, embedded.Options{Config: allowByDefault.Config, Topics: map[string]int{topic: 1}})
	standby, _ := startForwarding(source, allowByDefault)
	source.produce(source.client(), "old=1")
	standby.awaitLog("old=1")
	_, err := source.admin.DeleteTopic(t.Context(), topic)
	must(t, err)
	standby.awaitLost("old=1")
	_, err = source.admin.CreateACLs(t.Context(), kadm.NewACLs().Deny("User:*").Topics(topic).Operations(kadm.OpRead).ResourcePatternType(kadm.ACLPatternLiteral))
	must(t, err)
	testwait.NoError(t, func() error {
		got := standby.sendJSON(kmsg.Fetch, 11, `"Topics":[{"Topic":"events.lost","Partitions":[{"CurrentLeaderEpoch":-1}]}]`)
		return equal(strings.Contains(got, fmt.Sprintf(`"ErrorCode":%d,`, kerr.TopicAuthorizationFailed.Code)), true)
	})
}

// The name is too long for the suffix .lost, so the mirror stays until an operator gives up its records.
func TestDeletedTopicIsHiddenAndFailsOnlyItsOwnPartitions(t *testing.T) {
	t.Parallel()
	retired := strings.Repeat("r", 249)
	source := startWith(t, embedded.Options{Topics: map[string]int{topic: 1, retired: 1}})
	source.commit("readers", 0)
	standby, _ := startForwarding(source, embedded.Options{})
	must(t, produceOn(t, source.connect(), retired)[retired])
	testwait.NoError(t, func() error { return standby.has(retired, false, "k=1") })
	_, err := source.admin.DeleteTopic(t.Context(), retired)
	must(t, err)
	testwait.NoError(t, func() error { return equal(standby.listedTopics(), topic) })
	must(t, equal(standby.metadataOf(retired).ErrorCode, kerr.UnknownTopicOrPartition.Code))

	unknown := fmt.Sprintf(`"ErrorCode":%d,`, kerr.UnknownTopicOrPartition.Code)
	for key, fields := range map[kmsg.Key]string{
		kmsg.Fetch:                   `"Version":11,"Topics":[{"Topic":%q,"Partitions":[{"CurrentLeaderEpoch":-1}]}]`,
		kmsg.DescribeTopicPartitions: `"ResponsePartitionLimit":9,"Topics":[{"Topic":%q}]`,
		kmsg.DescribeConfigs:         `"Version":4,"Resources":[{"ResourceType":"TOPIC","ResourceName":%q}]`,
	} {
		if got := standby.sendJSON(key, 0, fmt.Sprintf(fields, retired)); !strings.Contains(got, unknown) {
			t.Errorf("%s: %s", key.Name(), got)
		}
	}
	offsets := offsetAt(7)
	offsets.AddOffset(retired, 0, 1, -1)
	committed, err := standby.admin.CommitOffsets(t.Context(), "readers", offsets)
	must(t, errors.Join(err, committed[topic][0].Err, equal[error](committed[retired][0].Err, kerr.UnknownTopicOrPartition)))
	source.awaitOffset("readers", 7)
	added := send[*kmsg.AddPartitionsToTxnResponse](standby, &kmsg.AddPartitionsToTxnRequest{
		Version: 3, Topics: []kmsg.AddPartitionsToTxnRequestTopic{{Topic: topic, Partitions: []int32{0}}, {Topic: retired, Partitions: []int32{0}}},
	})
	must(t, equal(added.Topics[0].Partitions[0].ErrorCode, kerr.OperationNotAttempted.Code))
	must(t, equal(added.Topics[1].Partitions[0].ErrorCode, kerr.UnknownTopicOrPartition.Code))

	standby.awaitDescribed("if you do not need the records")
	wantError(t, standby.recopy(retired, false), "may be the only copy")
	must(t, standby.recopy(retired, true))
	testwait.NoError(t, func() error {
		_, err := standby.command(operations.LinkRequest{Op: "switch", Force: true, DryRun: true})
		return err
	})
}

func (c *cluster) recopy(mirror string, force bool) error {
	_, err := operations.AskLink(c.context(), operations.Target{Bootstrap: c.Addrs(), Timeout: timeout}, operations.LinkRequest{Op: "recopy", Name: mirror, Force: force})
	return err
}

func TestNoClientIDChangesHowAForwardingStandbyHandlesARequest(t *testing.T) {
	t.Parallel()
	source := startSource(t)
	source.commit("readers", 0)
	standby, _ := startForwarding(source, embedded.Options{})
	for i, id := range []string{"application", "broker-1", kafkaproto.CommandLineClient, kafkaproto.LinkClient} {
		client := standby.client(kgo.ClientID(id))
		admin := kadm.NewClient(client)
		standby.produce(client, fmt.Sprint("k=", i))
		groups, err := admin.ListGroups(t.Context())
		must(t, errors.Join(err, equal(fmt.Sprint(groups.Groups()), "[readers]")))
		alter := func(name string) error {
			altered, err := admin.AlterTopicConfigs(t.Context(), []kadm.AlterConfig{{Name: name, Value: new("1000000")}}, topic)
			must(t, err)
			return altered[0].Err
		}
		wantError(t, alter("retention.ms"), "POLICY_VIOLATION")
		must(t, alter("local.retention.bytes")) // the link does not copy it
		_, err = admin.DeleteTopic(t.Context(), topic)
		wantError(t, err, "POLICY_VIOLATION")
		extended, err := admin.UpdatePartitions(t.Context(), 2, topic)
		wantError(t, errors.Join(err, extended.Error()), "POLICY_VIOLATION")
	}
	source.awaitLog("k=0 k=1 k=2 k=3")
	must(t, standby.recopy(topic, false))
	standby.awaitLog("k=0 k=1 k=2 k=3")
}

func TestNodeWithoutItsSourceServesOperators(t *testing.T) {
	t.Parallel()
	source := startSource(t)
	standby, _ := startForwarding(source, embedded.Options{})
	source.Node(1).Kill()
	standby.whileDown(func() {})
	standby.awaitDescribed("State:following")
	_, err := standby.command(operations.LinkRequest{Op: "promote", Force: true})
	must(t, err)
}

func (c *cluster) addUsers(names ...string) {
	for _, name := range names {
		added, err := c.admin.AlterUserSCRAMs(c.context(), nil, []kadm.UpsertSCRAM{{User: name, Mechanism: kadm.ScramSha256, Iterations: 4096, Password: name}})
		must(c.t, errors.Join(err, added.Error()))
	}
}

func TestForwardingRemovesTheUsersThatTheSourceDeletes(t *testing.T) {
	t.Parallel()
	source, standby := startSource(t), startCluster(t, 1)
	source.addUsers("kept", "added")
	standby.addUsers("kept", "added", "operator")
	standby.forwardTo(source.access())
	standby.accepts(importUsers(0, "imported=x"))
	awaitUsers := func(want string) {
		testwait.NoError(t, func() error {
			users, err := standby.admin.DescribeUserSCRAMs(t.Context())
			var names []string
			for _, u := range users.Sorted() {
				names = append(names, u.User)
			}
			return errors.Join(err, equal(strings.Join(names, " "), want))
		})
	}
	awaitUsers("added kept operator")
	deleted, err := source.admin.AlterUserSCRAMs(t.Context(), []kadm.DeleteSCRAM{{User: "added", Mechanism: kadm.ScramSha256}}, nil)
	must(t, errors.Join(err, deleted.Error()))
	awaitUsers("kept operator")
}

func TestQuotaOfTheLinksUserIsNamed(t *testing.T) {
	t.Parallel()
	source, standby := startSource(t), startCluster(t, 1)
	_, err := source.admin.AlterClientQuotas(t.Context(), []kadm.AlterClientQuotaEntry{
		{Entity: kadm.ClientQuotaEntity{{Type: "user"}}, Ops: []kadm.AlterClientQuotaOp{{Key: "consumer_byte_rate", Value: 200_000}, {Key: "producer_byte_rate", Value: 300_000}}},
		{Entity: kadm.ClientQuotaEntity{{Type: "user", Name: new("other")}}, Ops: []kadm.AlterClientQuotaOp{{Key: "request_percentage", Value: 5}}},
	})
	must(t, err)
	const consumers, producers = "consumer_byte_rate=200000 for the default user throttles the link", "producer_byte_rate=300000 for the default user throttles all forwarded"
	standby.accepts(operations.LinkRequest{Op: "create", Mode: "forwarding", Source: source.access(), DryRun: true}, consumers, producers)
	standby.forwardTo(source.access())
	standby.awaitDescribed(consumers)
	wantError(t, standby.describes("request_percentage"), `no "request_percentage"`)
}

// hangingProxy leads to one broker. While hung is locked, it passes no requests on.
type hangingProxy struct {
	net.Listener
	target string
	hung   sync.RWMutex

	rejectsConfigs atomic.Bool // DescribeConfigs closes the connection
}

func (p *hangingProxy) serve(client net.Conn) {
	defer func() { _ = client.Close() }()
	server, err := net.Dial("tcp", p.target)
	if err != nil {
		return
	}
	defer func() { _ = server.Close() }()
	go func() {
		_, _ = io.Copy(client, server)
		_ = client.Close()
	}()
	var head [6]byte // a request's size and API key
	for _, err := io.ReadFull(client, head[:]); err == nil; _, err = io.ReadFull(client, head[:]) {
		request := make([]byte, 4+binary.BigEndian.Uint32(head[:]))
		_, err = io.ReadFull(client, request[copy(request, head[:]):])
		if err != nil || p.rejectsConfigs.Load() && kmsg.Key(binary.BigEndian.Uint16(head[4:])) == kmsg.DescribeConfigs {
			return
		}
		p.hung.RLock()
		_, _ = server.Write(request)
		p.hung.RUnlock()
	}
}

// startBehindProxies starts nodes with a second listener for links, which advertises a proxy. Each proxy has the index of its node.
func startBehindProxies(t *testing.T, o embedded.Options, protocol string) (*cluster, []*hangingProxy) {
	var proxies []*hangingProxy
	for range o.Nodes {
		free, err := net.Listen("tcp", "127.0.0.1:0")
		must(t, err)
		front, err := net.Listen("tcp", "127.0.0.1:0")
		must(t, errors.Join(err, free.Close()))
		t.Cleanup(func() { _ = front.Close() })
		p := &hangingProxy{Listener: front, target: free.Addr().String()}
		proxies = append(proxies, p)
		go func() {
			for client, err := p.Accept(); err == nil; client, err = p.Accept() {
				go p.serve(client)
			}
		}()
	}
	ctx := pernode.WithOverrides(t.Context(), func(id int) pernode.Overrides {
		return pernode.Overrides{Listeners: []string{"OTHER://" + proxies[id-1].target}, Config: map[string]string{
			"listener.security.protocol.map": "CLIENT:PLAINTEXT,OTHER:" + protocol, "advertised.listeners": "OTHER://" + proxies[id-1].Addr().String(),
		}}
	})
	nodes, err := embedded.Start(ctx, o)
	if errors.Is(err, syscall.EADDRINUSE) { // another socket has taken a port meanwhile
		return startBehindProxies(t, o, protocol)
	}
	must(t, err)
	t.Cleanup(func() { must(t, nodes.Close()) })
	c := &cluster{t: t, Cluster: nodes}
	c.local = c.client()
	c.admin = kadm.NewClient(c.local)
	return c, proxies
}

func TestForwardedConnectionsReauthenticate(t *testing.T) {
	t.Parallel()
	const lifetime = 4 * time.Second
	source, proxies := startBehindProxies(t, embedded.Options{Nodes: 1, Topics: map[string]int{topic: 1}, Config: map[string]string{
		"sasl.enabled.mechanisms": "SCRAM-SHA-256", "connections.max.reauth.ms": fmt.Sprint(lifetime.Milliseconds()),
	}}, "SASL_PLAINTEXT")
	source.addUsers("link")
	standby := startCluster(t, 1)
	standby.forwardTo(&operations.LinkAccess{Bootstrap: []string{proxies[0].Addr().String()}, Mechanism: "SCRAM-SHA-256", User: "link", Password: "link"})
	busy, idle := standby.connect(), standby.connect()
	testwait.NoError(t, func() error { return produceOn(t, idle, topic)[topic] })
	want := []string{"k=1"}
	for began := time.Now(); time.Since(began) < lifetime+time.Second; time.Sleep(50 * time.Millisecond) {
		value := fmt.Sprint(len(want))
		must(t, busy.Send(produceRequest(t, 0, value, topic)))
		want = append(want, "k="+value)
	}
	must(t, produceOn(t, busy, topic)[topic])
	must(t, produceOn(t, idle, topic)[topic])
	must(t, source.has(topic, false, strings.Join(append(want, "k=1", "k=1"), " ")))
}

func TestFailedBrokerOfTheSourceAffectsOnlyItsPartitions(t *testing.T) {
	t.Parallel()
	source, proxies := startBehindProxies(t, embedded.Options{Nodes: 3}, "PLAINTEXT")
	for name, broker := range map[string]int32{"healthy": 1, "failing": 2} {
		created := send[*kmsg.CreateTopicsResponse](source, &kmsg.CreateTopicsRequest{TimeoutMillis: 60_000, Topics: []kmsg.CreateTopicsRequestTopic{{
			Topic: name, NumPartitions: -1, ReplicationFactor: -1, ReplicaAssignment: []kmsg.CreateTopicsRequestTopicReplicaAssignment{{Replicas: []int32{broker}}},
		}}})
		must(t, kerr.ErrorForCode(created.Topics[0].ErrorCode))
	}
	standby := startCluster(t, 1)
	standby.forwardTo(&operations.LinkAccess{Bootstrap: []string{proxies[0].Addr().String()}})
	conn := standby.connect()
	awaitBoth := func() {
		testwait.NoError(t, func() error {
			errs := produceOn(t, conn, "healthy", "failing")
			return errors.Join(errs["healthy"], errs["failing"])
		})
	}
	checkUnavailable := func() {
		testwait.NoError(t, func() error { return equal(standby.metadataOf("failing").Partitions[0].Leader, -1) })
		must(t, equal(standby.metadataOf("healthy").Partitions[0].Leader, 1))
		errs := produceOn(t, conn, "healthy", "failing")
		must(t, errors.Join(errs["healthy"], equal[error](errs["failing"], kerr.NotLeaderForPartition)))
	}
	awaitBoth()

	proxies[1].hung.Lock() // the source never fences this broker
	resume := sync.OnceFunc(proxies[1].hung.Unlock)
	defer resume()
	errs := produceOn(t, conn, "healthy", "failing")
	must(t, errors.Join(errs["healthy"], equal(kerr.IsRetriable(errs["failing"]), true)))
	checkUnavailable()
	resume()
	awaitBoth()

	must(t, source.Node(2).Stop(source.context()))
	checkUnavailable()
	must(t, source.Node(2).Restart(source.context()))
	awaitBoth()
}
