package broker

import (
	"encoding/binary"
	"fmt"
	"log/slog"
	"net"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/streambus/streambus/broker/internal/clients"
	"github.com/streambus/streambus/controller"
	"github.com/streambus/streambus/internal/config"
	"github.com/streambus/streambus/internal/extension"
	"github.com/streambus/streambus/internal/extension/clientlist"
	"github.com/streambus/streambus/internal/testing/bubble"
	"github.com/streambus/streambus/kafkaproto"
	"github.com/streambus/streambus/security"
)

func (b *testBroker) listClients(r clientlist.Request) (resp clientlist.Response) {
	b.t.Helper()
	req, err := extension.Clients.Encode(r)
	must(b.t, err)
	must(b.t, extension.Clients.Decode(roundTrip[*kmsg.DescribeClusterResponse](b.dialAs("operator"), req), &resp))
	return resp
}

func (b *testBroker) listedClient(id string) clientlist.Client {
	b.t.Helper()
	list := b.listClients(clientlist.Request{ID: &id}).Clients
	if len(list) != 1 {
		b.t.Fatalf("clients with the id %q: %+v", id, list)
	}
	return list[0]
}

func (b *testBroker) linesWith(text string) []string {
	return slices.DeleteFunc(b.logged.lines(), func(line string) bool { return !strings.Contains(line, text) })
}

func TestClientListHasWritersAndReaders(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		b := startBroker(t)
		orders := b.createTopic("orders", 1, "retention.ms=-1")
		b.createTopic("quiet", 1)
		batch := batchOf("a", "b")
		writer := b.dialAs("writer")
		roundTrip[*kmsg.ApiVersionsResponse](writer, &kmsg.ApiVersionsRequest{Version: 3, ClientSoftwareName: "library", ClientSoftwareVersion: "1.2"})
		unacknowledged := produceRequest("orders", 0, batch)
		unacknowledged.Acks = 0
		writer.send(unacknowledged)
		byID := produceRequest("", 0, batch)
		byID.Version, byID.Topics[0].TopicID = 13, orders.ID
		writer.produce(byID)
		got := b.listedClient("writer")
		if w := got.Writes; len(w) != 1 || w[0].Topic != "orders" || w[0].Records != 4 || w[0].BatchBytes != int64(len(batch)) || fmt.Sprint(w[0].Acks, w[0].Codecs) != "[0 all] [none]" {
			t.Errorf("writes: %+v", w)
		}
		if fmt.Sprint(got.Software, got.Listeners, got.Connections, got.RequestRate, got.Errors) != "[library 1.2] [PLAINTEXT] 1 3 []" || got.Principal != "User:ANONYMOUS" {
			t.Errorf("writer: %+v", got)
		}

		// A session that never gets records, and names its partition only in its first request.
		reader := b.dialAs("reader")
		open := fetchRequest("quiet", 0, 0)
		open.SessionEpoch = 0
		session := roundTrip[*kmsg.FetchResponse](reader, open).SessionID
		for epoch := range int32(12) {
			advance(time.Minute)
			next := fetchRequest("quiet", 0, 0)
			next.SessionID, next.SessionEpoch, next.Topics = session, epoch+1, nil
			if code := roundTrip[*kmsg.FetchResponse](reader, next).ErrorCode; code != 0 {
				t.Fatalf("error %d", code)
			}
		}
		roundTrip[*kmsg.FetchResponse](reader, fetchRequest("orders", 0, 0))
		if r := b.listedClient("reader").Reads; len(r) != 2 || r[0].Topic != "orders" || r[0].Bytes != 2*int64(len(batch)) || r[1].Topic != "quiet" {
			t.Errorf("reads: %+v", r)
		}
		if list := b.listClients(clientlist.Request{Topic: "quiet"}).Clients; len(list) != 1 || list[0].ReadByteRate != 0 {
			t.Errorf("clients of one topic: %+v", list)
		}
	})
}

func TestRejectedRecordsLeaveATrace(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		b := startBroker(t, withConfig("socket.request.max.bytes=100000"))
		b.createTopic("profiles", 1, "cleanup.policy=compact")
		b.createTopic("small", 1, "max.message.bytes=100")
		const id = "app\n\x1b[31m"
		c := b.dialAs(id)
		for range 3 {
			c.produce(produceRequest("profiles", 0, batchOf("no key")))
		}
		c.produce(produceRequest("small", 7, batchOf("an unknown partition is routine")))
		lines := b.linesWith("records rejected")
		if len(lines) != 1 || !strings.Contains(lines[0], `client="app\n\x1b[31m"`) || !strings.Contains(lines[0], "topic=profiles") || !strings.Contains(lines[0], "needs a key") {
			t.Errorf("logged %q", lines)
		}
		got := b.listedClient(id)
		if e := got.Errors; len(e) != 1 || e[0].Code != "INVALID_RECORD" || e[0].Count != 3 || e[0].Resource != "profiles" || len(got.Writes) != 0 {
			t.Errorf("got %+v", got)
		}

		for i := range 8 { // each rejection closes the connection
			req := produceRequest("small", 0, batchOf(strings.Repeat("x", 200)))
			req.Acks = 0
			c := b.dialAs(fmt.Sprint("unacknowledged-", i))
			c.send(req)
			c.mustBeClosed()
		}
		if e := b.listedClient("unacknowledged-2").Errors; len(e) != 1 || !strings.Contains(e[0].Reason, "max.message.bytes") || len(b.linesWith("max.message.bytes")) != maxSimilarLines+1 {
			t.Errorf("acks=0: %+v, logged %q", e, b.logged.lines())
		}

		c.sendRaw(binary.BigEndian.AppendUint32(nil, 200_000))
		c.mustBeClosed()
		if e := b.listedClient(id).Errors[0]; e.Code != clientlist.ConnectionClosed || !strings.Contains(e.Reason, "socket.request.max.bytes") {
			t.Errorf("an oversized request: %+v", e)
		}
	})
}

func TestNewClientIDInEveryRequestIsBounded(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		b := startBroker(t)
		b.createTopic("orders", 1)
		c := b.dial()
		for i := range 300 {
			c.id = fmt.Sprint(i, "\xff", strings.Repeat("é", 1000))
			c.mustProduce("orders", 0, "x")
		}
		list := b.listClients(clientlist.Request{Topic: "orders"}).Clients
		var records, connections int64
		for _, c := range list {
			records += c.Writes[0].Records
			connections += int64(c.Connections)
			if len(c.ID) > clientlist.MaxNameBytes {
				t.Errorf("an id of %d bytes", len(c.ID))
			}
		}
		if len(list) > 60 || !list[0].OtherIDs || records != 300 || connections != 1 {
			t.Errorf("%d clients with %d records and %d connections", len(list), records, connections)
		}
		b.listedClient(c.id)
	})
}

func logsInfo(s *brokerSetup) { s.logLevel = slog.LevelInfo }

// errorsOf returns the code, API and resource of each of a client's errors, sorted.
func (b *testBroker) errorsOf(id string) string {
	b.t.Helper()
	var list []string
	for _, e := range b.listedClient(id).Errors {
		list = append(list, e.Code+" "+e.API+" "+e.Resource)
	}
	slices.Sort(list)
	return strings.Join(list, ", ")
}

func TestHiddenTopicsAffectNeitherRatesNorOrder(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		rec := &recorder{checked: map[permission]bool{}, denies: func(permission) bool { return false }}
		b := startBroker(t, func(s *brokerSetup) { s.authorizer = rec })
		b.createTopic("classified", 1)
		busy := b.dialAs("z-busy")
		busy.mustProduce("classified", 0, "x")
		roundTrip[*kmsg.FetchResponse](busy, fetchRequest("classified", 0, 0))
		chatty := b.dialAs("chatty")
		for range 10 {
			roundTrip[*kmsg.MetadataResponse](chatty, metadataRequest())
		}
		if first := b.listClients(clientlist.Request{}).Clients[0]; first.ID != "z-busy" || first.WriteByteRate == 0 || first.ReadByteRate == 0 {
			t.Errorf("with all permissions: %+v", first)
		}
		rec.during(func(need permission) bool { return need == describeTopic }, func() {
			for _, byHost := range []bool{false, true} {
				for i, c := range b.listClients(clientlist.Request{ByHost: byHost}).Clients {
					if c.WriteByteRate != 0 || c.ReadByteRate != 0 || (i == 0 && c.ID == "z-busy") {
						t.Errorf("client %d: %+v", i, c)
					}
				}
			}
		})
	})
}

func TestDeniedDetailsLeaveNoTrace(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		rec := &recorder{checked: map[permission]bool{}, denies: func(permission) bool { return false }}
		b := startGroups(t, logsInfo, func(s *brokerSetup) { s.authorizer = rec })
		rec.during(func(need permission) bool {
			return need == describeTopicConfigs || need == describeGroup || need == readTopic
		}, func() {})
		create := &kmsg.CreateTopicsRequest{Version: 7, TimeoutMillis: 1000, Topics: []kmsg.CreateTopicsRequestTopic{{Topic: "orders", NumPartitions: 1, ReplicationFactor: 1}}}
		if got := roundTrip[*kmsg.CreateTopicsResponse](b.dialAs("creator"), create).Topics[0]; got.ErrorCode != 0 || got.ConfigErrorCode != kafkaproto.ErrTopicAuthorizationFailed.Num {
			t.Fatalf("created %+v", got)
		}
		for _, id := range []string{kafkaproto.CommandLineClient, "app"} {
			c := b.dialAs(id)
			roundTrip[*kmsg.DescribeConfigsResponse](c, &kmsg.DescribeConfigsRequest{Resources: []kmsg.DescribeConfigsRequestResource{{ResourceType: kmsg.ConfigResourceTypeTopic, ResourceName: "orders"}}})
			roundTrip[*kmsg.DescribeProducersResponse](c, &kmsg.DescribeProducersRequest{Topics: []kmsg.DescribeProducersRequestTopic{{Topic: "orders", Partitions: []int32{0}}}})
			roundTrip[*kmsg.FindCoordinatorResponse](c, findCoordinator(3, groupCoordinator, "billing"))
			roundTrip[*kmsg.FetchResponse](c, fetchRequest("orders", 0, 0))
		}
		rec.during(func(permission) bool { return false }, func() {})
		if got := b.errorsOf("creator"); got != "" {
			t.Errorf("a successful creation: %s", got)
		}
		if got := b.errorsOf(kafkaproto.CommandLineClient); got != "TOPIC_AUTHORIZATION_FAILED Fetch orders" {
			t.Errorf("the command line: %s", got)
		}
		if got := b.listedClient("app").Errors; len(got) != 4 || len(b.linesWith("request denied")) != 5 {
			t.Errorf("an application: %+v, logged %q", got, b.logged.lines())
		}

		rec.during(func(need permission) bool { return need == describeGroup || need == describeCluster }, func() {
			roundTrip[*kmsg.FindCoordinatorResponse](b.dialAs(kafkaproto.CommandLineClient), findCoordinator(3, groupCoordinator, "billing"))
		})
		rec.during(func(permission) bool { return false }, func() {})
		if got := b.errorsOf(kafkaproto.CommandLineClient); !strings.Contains(got, "GROUP_AUTHORIZATION_FAILED FindCoordinator billing") {
			t.Errorf("a consumer that may not describe its group: %s", got)
		}
	})
}

func TestRejectedRequestsLeaveATrace(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		b := startGroups(t, logsInfo)
		c := b.dialAs("app")
		b.mustCommit(c, "billing", "t", 0, 1)
		roundTrip[*kmsg.MetadataResponse](c, &kmsg.MetadataRequest{Version: 9, Topics: []kmsg.MetadataRequestTopic{{Topic: new("a b")}, {Topic: new("not-yet")}}})
		roundTrip[*kmsg.JoinGroupResponse](c, &kmsg.JoinGroupRequest{
			Version: 5, Group: "billing", SessionTimeoutMillis: 1, ProtocolType: "consumer", Protocols: []kmsg.JoinGroupRequestProtocol{{Name: "range"}},
		})
		roundTrip[*kmsg.OffsetCommitResponse](c, &kmsg.OffsetCommitRequest{Version: 8, Group: "billing", Generation: -1, Topics: []kmsg.OffsetCommitRequestTopic{
			{Topic: "t", Partitions: []kmsg.OffsetCommitRequestTopicPartition{{Metadata: new(strings.Repeat("x", 5000))}}},
		}})
		const want = "INVALID_SESSION_TIMEOUT JoinGroup billing, INVALID_TOPIC_EXCEPTION Metadata a b, OFFSET_METADATA_TOO_LARGE OffsetCommit billing"
		if got := b.errorsOf("app"); got != want || len(b.linesWith("request rejected")) != 3 {
			t.Errorf("got %s, logged %q", got, b.logged.lines())
		}
	})
}

func TestFencedProducersLeaveATrace(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		b := startGroups(t, logsInfo)
		old, current := b.initProducer("mover"), b.initProducer("mover")
		c := b.dialAs("app")
		add := func(p *txnProducer, partitions ...int32) {
			roundTrip[*kmsg.AddPartitionsToTxnResponse](c, &kmsg.AddPartitionsToTxnRequest{
				Version: 3, TransactionalID: p.id, ProducerID: p.producer, ProducerEpoch: p.epoch,
				Topics: []kmsg.AddPartitionsToTxnRequestTopic{{Topic: "t", Partitions: partitions}},
			})
		}
		add(current, 0, 7) // an unknown partition is routine, and so is OPERATION_NOT_ATTEMPTED for the other
		add(old, 0)
		roundTrip[*kmsg.TxnOffsetCommitResponse](c, &kmsg.TxnOffsetCommitRequest{
			Version: 5, TransactionalID: old.id, ProducerID: old.producer, ProducerEpoch: old.epoch, Group: "g", Generation: -1,
			Topics: []kmsg.TxnOffsetCommitRequestTopic{{Topic: "t", Partitions: []kmsg.TxnOffsetCommitRequestTopicPartition{{}}}},
		})
		const want = "INVALID_PRODUCER_EPOCH TxnOffsetCommit mover, PRODUCER_FENCED AddPartitionsToTxn mover"
		if got := b.errorsOf("app"); got != want || len(b.linesWith("transactionalId=mover")) != 2 {
			t.Errorf("got %s, logged %q", got, b.logged.lines())
		}
	})
}

func TestRejectedHeartbeatsLeaveATrace(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		b := startGroups(t)
		c := b.dialAs("app")
		roundTrip[*kmsg.ShareGroupHeartbeatResponse](c, &kmsg.ShareGroupHeartbeatRequest{Version: 1, GroupID: "jobs"}) // without a member id
		roundTrip[*kmsg.StreamsGroupHeartbeatResponse](c, &kmsg.StreamsGroupHeartbeatRequest{Group: "counts"})
		if got := b.errorsOf("app"); !strings.Contains(got, "ShareGroupHeartbeat jobs") || !strings.Contains(got, "StreamsGroupHeartbeat counts") {
			t.Errorf("got %s", got)
		}
	})
}

func TestPolicyViolationNamesItsReason(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		b := startBroker(t)
		b.createTopic("validated", 1, "confluent.value.schema.validation=true")
		b.dialAs("app").produce(produceRequest("validated", 0, batchOf("x")))
		if got := b.listedClient("app").Errors; len(got) != 1 || !strings.Contains(got[0].Reason, "schema.registry.listener") {
			t.Errorf("got %+v", got)
		}
	})
}

func TestReconnectingClientsAreLoggedAtALimitedRate(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		b := startBroker(t, withConfig("max.connections.per.ip=1"))
		b.createTopic("small", 1, "max.message.bytes=100")
		unacknowledged := produceRequest("small", 0, batchOf(strings.Repeat("x", 200)))
		unacknowledged.Acks = 0
		for _, frame := range [][]byte{frameOf(unacknowledged, 1), {0, 0, 0, 10, 0x7f, 0, 0, 0, 0, 0, 0, 1, 0, 0}} { // the second has an unknown API key
			for range 3 {
				c := b.dial()
				c.sendRaw(frame)
				c.mustBeClosed()
				c.nc.Close()
				advance(time.Second)
			}
		}
		roundTrip[*kmsg.MetadataResponse](b.dial(), metadataRequest())
		for range 3 {
			b.dial().mustBeClosed()
		}
		for _, text := range []string{"acks=0 failed", "unknown API key", "connection rejected"} {
			if lines := b.linesWith(text); len(lines) != 1 {
				t.Errorf("lines with %q: %q", text, lines)
			}
		}
	})
}

func TestShutdownIsNoErrorOfAClient(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		b := startBroker(t)
		must(t, b.server.Drain(t.Context()))
		ours, theirs := net.Pipe()
		defer ours.Close()
		b.server.ServeKnown(theirs, AdminListener, security.Client{Principal: security.Anonymous})
		if list := b.server.localClients(&clientlist.Request{}).Clients; len(list) != 0 || len(b.linesWith(shuttingDown)) != 1 {
			t.Errorf("listed %+v, logged %q", list, b.logged.lines())
		}
	})
}

func TestRetriableErrorsAreListedOnceTheyPersist(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		b := startGroups(t, logsInfo)
		c := b.dialAs("app")
		b.mustCommit(c, "billing", "t", 0, 1)
		commit := func(generation int32) {
			roundTrip[*kmsg.OffsetCommitResponse](c, &kmsg.OffsetCommitRequest{Version: 8, Group: "billing", Generation: generation, Topics: []kmsg.OffsetCommitRequestTopic{
				{Topic: "t", Partitions: []kmsg.OffsetCommitRequestTopicPartition{{}}},
			}})
		}
		attempt := func() {
			roundTrip[*kmsg.MetadataResponse](c, &kmsg.MetadataRequest{Version: 9, Topics: []kmsg.MetadataRequestTopic{{Topic: new("misspelled")}}})
			c.produce(produceRequest("t", 7, batchOf("x")))
			c.mustProduce("t", 0, "another partition's success changes nothing")
			roundTrip[*kmsg.HeartbeatResponse](c, &kmsg.HeartbeatRequest{Version: 3, Group: "billing", MemberID: "gone"})
			commit(5)
		}
		for range 20 {
			attempt()
		}
		if got := b.errorsOf("app"); got != "" {
			t.Errorf("after a burst: %s", got)
		}
		commit(-1)
		advance(clients.PersistentAfter)
		attempt()
		const unknown = "UNKNOWN_TOPIC_OR_PARTITION Metadata misspelled, UNKNOWN_TOPIC_OR_PARTITION Produce t"
		if got := b.errorsOf("app"); got != unknown || len(b.linesWith("topic=misspelled")) != 1 {
			t.Errorf("after a successful commit: %s, logged %q", got, b.logged.lines())
		}
		advance(3 * time.Minute)
		commit(5)
		if got := b.errorsOf("app"); !strings.Contains(got, "OffsetCommit billing") {
			t.Errorf("after two rejected commits in a row: %s", got)
		}
	})
}

func TestMissingCoordinatorIsListedOnceItPersists(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		b := startBroker(t, withConfig("offsets.topic.replication.factor=3"))
		c := b.dialAs("app")
		for _, want := range []string{"", "COORDINATOR_NOT_AVAILABLE FindCoordinator billing"} {
			roundTrip[*kmsg.FindCoordinatorResponse](c, findCoordinator(4, groupCoordinator, "billing"))
			if got := b.errorsOf("app"); got != want {
				t.Errorf("listed %q, want %q", got, want)
			}
			advance(clients.PersistentAfter)
		}
	})
}

func TestSuccessEndsARetriableError(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		b := startBroker(t)
		b.createTopic("orders", 1)
		c := b.dialAs("app")
		fetchInEpoch := func(epoch int32) int16 {
			req := fetchRequest("orders", 0, 0)
			req.Topics[0].Partitions[0].CurrentLeaderEpoch = epoch
			return roundTrip[*kmsg.FetchResponse](c, req).Topics[0].Partitions[0].ErrorCode
		}
		for range 3 {
			if failed, retried := fetchInEpoch(9), fetchInEpoch(-1); failed != kafkaproto.ErrUnknownLeaderEpoch.Num || retried != 0 {
				t.Fatalf("errors %d and %d", failed, retried)
			}
			advance(time.Minute)
		}
		if got := b.errorsOf("app"); got != "" {
			t.Errorf("listed %s", got)
		}
	})
}

func TestAutoCreationNamesTheTopicPolicy(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		b := startBroker(t)
		limit := controller.ChangeConfig{Kind: controller.BrokerConfig, Set: map[string]*string{config.MinReplicasKey: new("2")}}
		_, err := submit[[]controller.ChangeConfigsResult](b.server, controller.ChangeConfigs{Resources: []controller.ChangeConfig{limit}}, 0)
		must(t, err)
		req := &kmsg.MetadataRequest{Version: 9, AllowAutoTopicCreation: true, Topics: []kmsg.MetadataRequestTopic{{Topic: new("orders")}}}
		code := roundTrip[*kmsg.MetadataResponse](b.dialAs("app"), req).Topics[0].ErrorCode
		if got := b.listedClient("app").Errors; code != kafkaproto.ErrPolicyViolation.Num || len(got) != 1 || !strings.Contains(got[0].Reason, config.MinReplicasKey) {
			t.Errorf("error %d, listed %+v", code, got)
		}
	})
}

func TestOwnErrorsDoNotRevealTheNameOfATopicID(t *testing.T) {
	denial := func(topic string, named bool) clientlist.Error {
		return clientlist.Error{ResourceType: clientlist.OnTopic, Resource: topic, Named: named}
	}
	bubble.Test(t, func(t *testing.T) {
		rec := &recorder{checked: map[permission]bool{}, denies: func(permission) bool { return false }}
		b := startBroker(t, func(s *brokerSetup) { s.authorizer = rec })
		classified := b.createTopic("classified", 1)
		rec.during(func(need permission) bool { return need == describeTopic }, func() {
			roundTrip[*kmsg.MetadataResponse](b.dialAs("app"), &kmsg.MetadataRequest{Version: 12, Topics: []kmsg.MetadataRequestTopic{{TopicID: classified.ID}, {Topic: new("named")}}})
		})
		var got []clientlist.Error
		for _, e := range b.server.localClients(&clientlist.Request{ID: new("app")}).Clients[0].Errors {
			got = append(got, denial(e.Resource, e.Named))
		}
		if !slices.Equal(got, []clientlist.Error{denial("named", true), denial("classified", false)}) {
			t.Errorf("got %+v", got)
		}
	})
}

func TestAnonymousCallersHaveNoOwnClients(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		rec := &recorder{checked: map[permission]bool{}, denies: func(need permission) bool { return need == describeCluster }}
		b := startBroker(t, func(s *brokerSetup) { s.authorizer = rec })
		req, err := extension.Clients.Encode(clientlist.Request{})
		must(t, err)
		var resp clientlist.Response
		if err := extension.Clients.Decode(roundTrip[*kmsg.DescribeClusterResponse](b.dial(), req), &resp); err == nil {
			t.Errorf("listed %+v", resp)
		}
	})
}
