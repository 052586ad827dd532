package link_test

import (
	"cmp"
	"encoding/json"
	"errors"
	"fmt"
	"maps"
	"net"
	"strings"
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
)

var allowByDefault = embedded.Options{Config: map[string]string{
	"authorizer.class.name": "org.apache.kafka.metadata.authorizer.StandardAuthorizer", "allow.everyone.if.no.acl.found": "true",
}}

// denySecrets denies everything that is named secret, and the creation of the topic forbidden.
func (c *cluster) denySecrets() {
	for _, acl := range []*kadm.ACLBuilder{
		kadm.NewACLs().Deny("User:*").Topics("secret").Groups("secret").TransactionalIDs("secret").Operations(kadm.OpAll),
		kadm.NewACLs().Allow("User:*").Topics("forbidden").Operations(kadm.OpDescribe),
		kadm.NewACLs().Allow("User:*").Clusters().Operations(kadm.OpAlter),
		kadm.NewACLs().Deny("User:*").Clusters().Operations(kadm.OpDescribe),
	} {
		_, err := c.admin.CreateACLs(c.context(), acl.ResourcePatternType(kadm.ACLPatternLiteral))
		must(c.t, err)
	}
}

// sendJSON sends a request with the given fields, and returns the response as JSON.
func (c *cluster) sendJSON(key kmsg.Key, version int16, fields string) string {
	c.t.Helper()
	req := key.Request()
	req.SetVersion(version)
	decoder := json.NewDecoder(strings.NewReader("{" + fields + "}"))
	decoder.DisallowUnknownFields()
	must(c.t, decoder.Decode(req))
	text, err := json.Marshal(send[kmsg.Response](c, req))
	must(c.t, err)
	return string(text)
}

// The source allows everything, so each denial comes from the standby.
func TestForwardedRequestsHaveOnlyTheClientsRights(t *testing.T) {
	t.Parallel()
	source := startWith(t, embedded.Options{Topics: map[string]int{topic: 1, "secret": 1}})
	source.commit("secret", 0)
	source.beginTransaction("")
	offsets := offsetAt(0)
	offsets.AddOffset("secret", 0, 4711, -1)
	testwait.NoError(t, func() error { return source.admin.CommitAllOffsets(t.Context(), "open", offsets) })
	standby := startWith(t, allowByDefault)
	standby.denySecrets()
	standby.forwardTo(source.access())

	const partition, number = `"Topics":[{"Topic":"secret","Partitions":[{}]}]`, `"Topics":[{"Topic":"secret","Partitions":[0]}]`
	const group, id, open = `"Group":"secret"`, `"TransactionalID":"secret"`, `"Group":"open",`
	topicDenied, groupDenied, idDenied := kerr.TopicAuthorizationFailed, kerr.GroupAuthorizationFailed, kerr.TransactionalIDAuthorizationFailed
	for _, c := range []struct {
		key     kmsg.Key
		version int16
		fields  string
		want    *kerr.Error
	}{
		{kmsg.Produce, 9, `"Acks":1,` + partition, topicDenied},
		{kmsg.Produce, 9, `"Acks":1,"TransactionID":"secret","Topics":[{"Topic":"events","Partitions":[{}]}]`, idDenied},
		{kmsg.Produce, 13, `"Acks":1,` + partition, kerr.UnsupportedVersion},
		{kmsg.Fetch, 11, partition, topicDenied},
		{kmsg.ListOffsets, 7, partition, topicDenied},
		{kmsg.OffsetForLeaderEpoch, 4, partition, topicDenied},
		{kmsg.DeleteRecords, 2, partition, topicDenied},
		{kmsg.CreateTopics, 7, `"Topics":[{"Topic":"forbidden"}]`, topicDenied},
		{kmsg.JoinGroup, 9, group, groupDenied},
		{kmsg.SyncGroup, 5, group, groupDenied},
		{kmsg.Heartbeat, 4, group, groupDenied},
		{kmsg.LeaveGroup, 5, group, groupDenied},
		{kmsg.ConsumerGroupHeartbeat, 1, group, groupDenied},
		{kmsg.ConsumerGroupHeartbeat, 1, open + `"SubscribedTopicNames":["secret"]`, topicDenied},
		{kmsg.ConsumerGroupHeartbeat, 1, open + `"SubscribedTopicRegex":".*"`, topicDenied},
		{kmsg.StreamsGroupHeartbeat, 0, group, groupDenied},
		{kmsg.StreamsGroupHeartbeat, 0, open + `"Topology":{"Subtopologies":[{"SourceTopics":["secret"]}]}`, topicDenied},
		{kmsg.StreamsGroupHeartbeat, 0, open + `"Topology":{"Subtopologies":[{"StateChangelogTopics":[{"Topic":"forbidden"}]}]}`, topicDenied},
		{kmsg.OffsetCommit, 9, group + "," + partition, groupDenied},
		{kmsg.OffsetCommit, 9, open + partition, topicDenied},
		{kmsg.OffsetFetch, 7, group, groupDenied},
		{kmsg.OffsetFetch, 7, open + number, topicDenied},
		{kmsg.OffsetFetch, 8, `"Groups":[{"Group":"open"},{` + group + `}]`, groupDenied},
		{kmsg.OffsetFetch, 8, `"Groups":[{` + open + number + `}]`, topicDenied},
		{kmsg.DescribeGroups, 5, `"Groups":["open","secret"]`, groupDenied},
		{kmsg.ConsumerGroupDescribe, 1, `"Groups":["secret"]`, groupDenied},
		{kmsg.InitProducerID, 4, id, idDenied},
		{kmsg.EndTxn, 3, id, idDenied},
		{kmsg.AddOffsetsToTxn, 3, open + id, idDenied},
		{kmsg.AddOffsetsToTxn, 3, group, groupDenied},
		{kmsg.AddPartitionsToTxn, 3, id + "," + number, idDenied},
		{kmsg.AddPartitionsToTxn, 3, number, topicDenied},
		{kmsg.AddPartitionsToTxn, 4, "", kerr.UnsupportedVersion},
		{kmsg.TxnOffsetCommit, 3, id + "," + partition, idDenied},
		{kmsg.TxnOffsetCommit, 3, group + "," + partition, groupDenied},
		{kmsg.TxnOffsetCommit, 3, open + partition, topicDenied},
		{kmsg.DescribeTransactions, 0, `"TransactionalIDs":["secret"]`, idDenied},
		{kmsg.DeleteTopics, 3, `"TopicNames":["events"]`, kerr.PolicyViolation},
		{kmsg.DeleteTopics, 6, `"Topics":[{"Topic":"events"}]`, kerr.PolicyViolation},
		{kmsg.CreateACLs, 3, `"Creations":[{}]`, kerr.PolicyViolation},
		{kmsg.DeleteACLs, 3, `"Filters":[{}]`, kerr.PolicyViolation},
		{kmsg.WriteTxnMarkers, 1, `"Markers":[{` + number + `}]`, kerr.PolicyViolation},
	} {
		if got := standby.sendJSON(c.key, c.version, c.fields); !strings.Contains(got, fmt.Sprintf(`"ErrorCode":%d,`, c.want.Code)) || strings.Contains(got, "4711") {
			t.Errorf("%s %s: got %s, want %s", c.key.Name(), c.fields, got, c.want.Message)
		}
	}
	empty := &kmsg.CreateACLsRequest{} // its response cannot carry an error
	must(t, equal(standby.connect().RoundTrip(empty, empty.ResponseKind()), rawconn.ErrClosed))
	for got, want := range map[string]string{
		standby.sendJSON(kmsg.OffsetFetch, 7, `"Group":"open"`):              topic,
		standby.sendJSON(kmsg.OffsetFetch, 8, `"Groups":[{"Group":"open"}]`): topic,
		standby.sendJSON(kmsg.ListGroups, 4, ""):                             "open",
	} {
		if !strings.Contains(got, want) || strings.Contains(got, "secret") {
			t.Errorf("got %s, want only %s", got, want)
		}
	}
	_, err := standby.admin.DeleteACLs(t.Context(), kadm.NewACLs().Deny("User:*").DenyHosts().Clusters().Operations(kadm.OpDescribe).ResourcePatternType(kadm.ACLPatternLiteral))
	must(t, err)
	wantError(t, standby.describes("the source has denied"), `no "the source has denied"`)
}

func TestStandbyCreatesTopicsForAuthorizedClients(t *testing.T) {
	t.Parallel()
	for _, mode := range []string{"standby", "forwarding"} {
		source, standby := startSource(t), startWith(t, allowByDefault)
		standby.denySecrets()
		_, err := standby.command(operations.LinkRequest{Op: "create", Mode: mode, Source: source.access()})
		must(t, err)
		standby.sendJSON(kmsg.Metadata, 9, `"Topics":[{"Topic":"unwanted"}]`)
		testwait.Until(t, "the topic has a leader", func() bool {
			return strings.Contains(standby.sendJSON(kmsg.Metadata, 9, `"AllowAutoTopicCreation":true,"Topics":[{"Topic":"forbidden"},{"Topic":"new"}]`), `"Leader":1`)
		})
		topics, err := source.admin.ListTopics(kadm.WithAuthorizedOps(t.Context()))
		must(t, err)
		must(t, equal(fmt.Sprint(topics.Names()), "[events new]"))
	}
}

func TestStandbyWithoutTheSourcesACLsChangesNothingThere(t *testing.T) {
	t.Parallel()
	source, standby := startWith(t, allowByDefault), startCluster(t, 1)
	skip := operations.LinkSettings{Skip: []string{"acls"}}
	_, err := standby.command(operations.LinkRequest{Op: "create", Mode: "forwarding", Source: source.access(), Settings: skip})
	wantError(t, err, "copies all groups and ACLs")
	standby.linkTo(source, skip)
	_, err = standby.command(operations.LinkRequest{Op: "alter", Mode: "forwarding", Changed: []string{"skip"}})
	wantError(t, err, "this cluster has no authorizer")
	got := standby.sendJSON(kmsg.Metadata, 9, `"AllowAutoTopicCreation":true,"Topics":[{"Topic":"new"}]`)
	must(t, equal(strings.Contains(got, `"Leader":1`), false))
}

func TestForwardingFollowsTheSourcesLeaders(t *testing.T) {
	t.Parallel()
	source := startWith(t, embedded.Options{Nodes: 3, Topics: map[string]int{topic: 1}})
	standby, _ := startForwarding(source, embedded.Options{})
	stop := standby.keepWriting(standby.client())
	topics, err := source.admin.ListTopics(t.Context(), topic)
	must(t, err)
	source.Node(int(topics[topic].Partitions[0].Leader)).Kill()
	standby.awaitLog(stop())
}

// startWithListener starts one node with a second listener, named OTHER. It returns the address on which that listens.
func startWithListener(t *testing.T, o embedded.Options, advertised string) (*cluster, string) {
	free, err := net.Listen("tcp", "127.0.0.1:0")
	must(t, err)
	must(t, free.Close())
	address := free.Addr().String()
	ctx := pernode.WithOverrides(t.Context(), func(int) pernode.Overrides {
		return pernode.Overrides{Listeners: []string{"OTHER://" + address}, Config: map[string]string{
			"listener.security.protocol.map": "CLIENT:PLAINTEXT,OTHER:PLAINTEXT", "advertised.listeners": "OTHER://" + cmp.Or(advertised, address),
		}}
	})
	nodes, err := embedded.Start(ctx, o)
	if errors.Is(err, syscall.EADDRINUSE) { // another socket has taken the port meanwhile
		return startWithListener(t, o, advertised)
	}
	must(t, err)
	t.Cleanup(func() { must(t, nodes.Close()) })
	return &cluster{t: t, Cluster: nodes}, address
}

func TestForwardingBehindGatewayListener(t *testing.T) {
	t.Parallel()
	source := startSource(t)
	standby, address := startWithListener(t, embedded.Options{Config: map[string]string{"listener.name.other.gateway": "true"}}, "")
	_, err := standby.command(operations.LinkRequest{Op: "create", Mode: "forwarding", Source: source.access()})
	must(t, err)
	client, err := kgo.NewClient(kgo.SeedBrokers(address), kgo.DefaultProduceTopic(topic), kgo.ConsumeTopics(topic), kgo.ConsumerGroup("readers"),
		kgo.MetadataMinAge(50*time.Millisecond), kgo.FetchMaxWait(200*time.Millisecond))
	must(t, err)
	defer client.Close()
	for _, word := range []string{"a=forwarded", "b=local"} {
		standby.produce(client, word)
		must(t, equal(client.PollFetches(standby.context()).NumRecords(), 1))
		standby.switchover()
	}
	source.awaitLog("a=forwarded")
}

func TestStandbyBeginsToForwardAndIsPromoted(t *testing.T) {
	t.Parallel()
	source, standby := startSource(t), startCluster(t, 1)
	source.commit("readers", 0)
	standby.linkTo(source, operations.LinkSettings{})
	standby.awaitOffset("readers", 0)
	_, err := standby.command(operations.LinkRequest{Op: "alter", Mode: "forwarding", Changed: []string{"topics"}, Settings: operations.LinkSettings{Topics: topic}})
	must(t, err)
	_, err = standby.command(operations.LinkRequest{Op: "alter", Mode: "standby"})
	wantError(t, err, "cannot change its mode")
	producer := standby.client()
	standby.produce(producer, "a=forwarded")
	source.commit("readers", 1)
	standby.awaitLog("a=forwarded")
	testwait.NoError(t, func() error {
		resp, err := standby.command(operations.LinkRequest{Op: "promote", Force: true, DryRun: true})
		if err == nil && (len(resp.Groups) != 1 || resp.Groups[0].RecordsBehind != 0) {
			return fmt.Errorf("the commit is not copied: %+v", resp)
		}
		return err
	})
	source.Node(1).Kill()
	_, err = standby.command(operations.LinkRequest{Op: "promote", Force: true})
	must(t, err)
	standby.produce(producer, "b=local")
	standby.awaitLog("a=forwarded b=local")
	standby.awaitOffset("readers", 1)
}

func TestForwardingKeepsLocalEpochsFromTheSource(t *testing.T) {
	t.Parallel()
	source := startCluster(t, 1)
	standby, _ := startForwarding(source, embedded.Options{})
	admin := kadm.NewClient(standby.client())
	_, err := admin.CreateTopic(t.Context(), 1, 1, nil, topic)
	must(t, err)
	topics, err := standby.admin.ListTopics(t.Context(), topic)
	must(t, err)
	var offsets kadm.Offsets
	offsets.AddOffset(topic, 0, 0, topics[topic].Partitions[0].LeaderEpoch)
	testwait.NoError(t, func() error { return admin.CommitAllOffsets(t.Context(), "readers", offsets) })
	stored, err := source.admin.FetchOffsets(t.Context(), "readers")
	must(t, err)
	must(t, equal(stored[topic][0].LeaderEpoch, -1))

	source.produce(source.local, "a=1")
	must(t, equal(standby.client(kgo.ConsumeTopics(topic)).PollFetches(standby.context()).NumRecords(), 1))
}

func TestFetchBeyondMirrorWaitsUntilTheSourceConfirmsItsEnd(t *testing.T) {
	t.Parallel()
	source := startSource(t)
	standby, _ := startForwarding(source, embedded.Options{})
	source.produce(source.local, "a=1")
	standby.awaitLog("a=1")
	fetch := func() error {
		req := kmsg.NewPtrFetchRequest()
		req.Version = 4
		req.Topics = []kmsg.FetchRequestTopic{{Topic: topic, Partitions: []kmsg.FetchRequestTopicPartition{{FetchOffset: 5, PartitionMaxBytes: 1000}}}}
		return kerr.ErrorForCode(send[*kmsg.FetchResponse](standby, req).Topics[0].Partitions[0].ErrorCode)
	}
	source.whileDown(func() {
		must(t, fetch())
		must(t, fetch())
	})
	testwait.NoError(t, func() error { return equal[error](fetch(), kerr.OffsetOutOfRange) })
}

func TestLiveSwitchKeepsTheSourcesTransactionVersion(t *testing.T) {
	t.Parallel()
	const update = `"FeatureUpdates":[{"Feature":"transaction.version","MaxVersionLevel":%d,"UpgradeType":%d}]`
	source := startSource(t)
	source.sendJSON(kmsg.UpdateFeatures, 1, fmt.Sprintf(update, 1, 2))
	standby, _ := startForwarding(source, embedded.Options{})
	level := func(conn *rawconn.Conn) int16 {
		var resp kmsg.ApiVersionsResponse
		must(t, conn.RoundTrip(&kmsg.ApiVersionsRequest{Version: 3, ClientSoftwareName: "a", ClientSoftwareVersion: "1"}, &resp))
		for _, f := range resp.FinalizedFeatures {
			if f.Name == "transaction.version" {
				return f.MaxVersionLevel
			}
		}
		return 0
	}
	old := standby.connect()
	must(t, equal(level(old), 1))
	standby.switchover()
	must(t, equal(level(standby.connect()), 1))
	must(t, old.RoundTrip(&kmsg.EndTxnRequest{}, &kmsg.EndTxnResponse{}))
	standby.sendJSON(kmsg.UpdateFeatures, 1, fmt.Sprintf(update, 2, 1))
	must(t, equal(old.RoundTrip(&kmsg.EndTxnRequest{}, &kmsg.EndTxnResponse{}), rawconn.ErrClosed))
}

func TestForwardingLinkWithClientsIsNotDeleted(t *testing.T) {
	t.Parallel()
	standby, _ := startForwarding(startSource(t), embedded.Options{})
	_, err := standby.command(operations.LinkRequest{Op: "delete", Force: true, DryRun: true})
	must(t, err)
	standby.produce(standby.client(), "a=1")
	_, err = standby.command(operations.LinkRequest{Op: "delete", Force: true})
	wantError(t, err, "point its clients at the source")
}

func TestReadableLinkDoesNotBeginToForward(t *testing.T) {
	t.Parallel()
	c := startCluster(t, 1)
	c.linkTo(startSource(t), operations.LinkSettings{Readable: true})
	_, err := c.command(operations.LinkRequest{Op: "alter", Mode: "forwarding"})
	wantError(t, err, "a readable link cannot begin to forward")
}

func TestNodeForwardsNothingBeforeTheACLsAreCopied(t *testing.T) {
	t.Parallel()
	source, proxies := startBehindProxies(t, embedded.Options{Nodes: 1, Config: allowByDefault.Config, Topics: map[string]int{topic: 1}}, "PLAINTEXT")
	standby := startWith(t, allowByDefault)
	standby.forwardTo(&operations.LinkAccess{Bootstrap: []string{proxies[0].Addr().String()}})
	standby.whileDown(func() {
		proxies[0].rejectsConfigs.Store(true) // so the link's sync fails before it reaches the ACLs
		_, err := source.admin.CreateACLs(t.Context(), kadm.NewACLs().Allow("User:*").Clusters().Operations(kadm.OpAll).ResourcePatternType(kadm.ACLPatternLiteral))
		must(t, err)
	})
	must(t, equal(standby.connect().RoundTrip(&kmsg.EndTxnRequest{}, &kmsg.EndTxnResponse{}), rawconn.ErrClosed))
	standby.awaitDescribed("not forwarded until the source's ACLs are copied")
	proxies[0].rejectsConfigs.Store(false)
	testwait.NoError(t, func() error { return standby.connect().RoundTrip(&kmsg.EndTxnRequest{}, &kmsg.EndTxnResponse{}) })
}

func TestForwardingReportsRightsThatTheLinksUserLacks(t *testing.T) {
	t.Parallel()
	source := startWith(t, embedded.Options{Config: allowByDefault.Config, Topics: map[string]int{topic: 1}})
	source.beginTransaction("")
	_, err := source.admin.CreateACLs(t.Context(), kadm.NewACLs().Deny("User:*").TransactionalIDs("secret").Operations(kadm.OpAll).ResourcePatternType(kadm.ACLPatternLiteral))
	must(t, err)
	config := maps.Clone(allowByDefault.Config)
	config["super.users"] = "User:ANONYMOUS"
	standby, _ := startForwarding(source, embedded.Options{Config: config})
	testwait.NoError(t, func() error {
		err := standby.connect().RoundTrip(&kmsg.EndTxnRequest{TransactionalID: "secret"}, &kmsg.EndTxnResponse{})
		return cmp.Or(err, standby.describes("the source has denied a forwarded EndTxn request"))
	})
}

func TestRestartedNodeTakesNoForwardedWriteForDirect(t *testing.T) {
	t.Parallel()
	standby, _ := startForwarding(startSource(t), embedded.Options{})
	standby.produce(standby.client(), "a=1")
	standby.awaitLog("a=1")
	standby.whileDown(func() {})
	_, err := standby.commandWhenReady(operations.LinkRequest{Op: "switch"})
	must(t, err)
}
