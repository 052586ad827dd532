package compat

import (
	"os"
	"sync"
	"sync/atomic"
	"testing"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"
)

// After a switch, the standby proxies the produce, offset commit and leave requests of authorized clients that are still connected to it.
func TestStandbyProxiesNonRetriableRequests(t *testing.T) {
	t.Parallel()
	settings := []string{"sasl.enabled.mechanisms=SCRAM-SHA-512", "group.initial.rebalance.delay.ms=0", "offsets.topic.num.partitions=1"}
	a, b := startSecuredNodes(t, 1, settings...), startSecuredNodes(t, 1, settings...)
	createTopic(t, a, "orders", 1)
	connections := map[string]*wire{}
	for _, user := range []string{"alice", "guest"} {
		a.addUser(user)
		b.addUser(user)
		w, err := a.logIn(a.encrypted[0], user)
		if err != nil {
			t.Fatal(err)
		}
		defer w.close()
		connections[user] = w
	}
	alice, guest := connections["alice"], connections["guest"]
	mustAt(t, a, "acl add --allow-principal alice --operation Read --operation Write --topic orders")
	mustAt(t, a, "acl add --allow-principal alice --operation Read --group billing")
	commitAt(t, ownEyes(t, a), "billing", "orders", 0)
	joined := alice.must(t, &kmsg.JoinGroupRequest{
		Version: 2, Group: "billing", SessionTimeoutMillis: 300_000, RebalanceTimeoutMillis: 300_000, ProtocolType: "own", Protocols: []kmsg.JoinGroupRequestProtocol{{Name: "any"}},
	}).(*kmsg.JoinGroupResponse)
	synced := alice.must(t, &kmsg.SyncGroupRequest{Version: 1, Group: "billing", Generation: joined.Generation, MemberID: joined.MemberID}).(*kmsg.SyncGroupResponse)
	if joined.ErrorCode != 0 || synced.ErrorCode != 0 {
		t.Fatalf("%+v, %+v", joined, synced)
	}
	pairWith(t, a, b, "")
	awaitCopied(t, b)
	mustAt(t, b, "link switch pair --hold 20s")

	write := func(w *wire, word string) int16 {
		_, code, err := w.produce("orders", 0, recordBatch([]byte(word)))
		if err != nil {
			t.Fatal(err)
		}
		return code
	}
	commit := func(w *wire, offset int64) int16 {
		return w.must(t, &kmsg.OffsetCommitRequest{
			Version: 2, Group: "billing", Generation: joined.Generation, MemberID: joined.MemberID, RetentionTimeMillis: -1,
			Topics: []kmsg.OffsetCommitRequestTopic{{Topic: "orders", Partitions: []kmsg.OffsetCommitRequestTopicPartition{{Offset: offset}}}},
		}).(*kmsg.OffsetCommitResponse).Topics[0].Partitions[0].ErrorCode
	}
	leave := func(w *wire) int16 {
		return w.must(t, &kmsg.LeaveGroupRequest{Version: 1, Group: "billing", MemberID: joined.MemberID}).(*kmsg.LeaveGroupResponse).ErrorCode
	}
	// In flexible versions, and without a name of the software, these two are platformatic-kafka's.
	beat := func(w *wire) int16 {
		return w.must(t, &kmsg.HeartbeatRequest{Version: 4, Group: "billing", Generation: joined.Generation, MemberID: joined.MemberID}).(*kmsg.HeartbeatResponse).ErrorCode
	}
	fetch := func(w *wire, version int16) int16 {
		req := kmsg.NewPtrFetchRequest()
		req.Version, req.Topics = version, []kmsg.FetchRequestTopic{{Topic: "orders", Partitions: []kmsg.FetchRequestTopicPartition{{PartitionMaxBytes: 1000}}}}
		return w.must(t, req).(*kmsg.FetchResponse).Topics[0].Partitions[0].ErrorCode
	}
	anew := func() *wire { // a connection that is refused twice is closed
		w, err := a.logIn(a.encrypted[0], "guest")
		if err != nil {
			t.Fatal(err)
		}
		t.Cleanup(w.close)
		return w
	}
	named := openWire(t, a.nodes[0].addr)
	named.must(t, &kmsg.ApiVersionsRequest{Version: 3, ClientSoftwareName: "test", ClientSoftwareVersion: "1"})
	for _, c := range []struct {
		what      string
		got, want int16
	}{
		{"a write", write(alice, "passed"), 0},
		{"a write without the right", write(guest, "denied"), kerr.NotLeaderForPartition.Code},
		{"a write of a client that names its software", write(named, "named"), kerr.NotLeaderForPartition.Code},
		{"a commit", commit(alice, 1), 0},
		{"a commit without the right", commit(anew(), 7), kerr.NotCoordinator.Code},
		{"a flexible heartbeat", beat(alice), 0},
		{"a flexible heartbeat without the right", beat(anew()), kerr.NotCoordinator.Code},
		{"a flexible fetch", fetch(alice, 12), 0},
		{"a flexible fetch without the right", fetch(anew(), 12), kerr.TopicAuthorizationFailed.Code},
		{"an older fetch", fetch(openWire(t, a.nodes[0].addr), 11), kerr.NotLeaderForPartition.Code},
		{"leaving without the right", leave(anew()), kerr.NotCoordinator.Code},
		{"leaving", leave(alice), 0},
		{"leaving again", leave(alice), kerr.UnknownMemberID.Code},
		{"a heartbeat", alice.must(t, &kmsg.HeartbeatRequest{Group: "billing"}).(*kmsg.HeartbeatResponse).ErrorCode, kerr.NotCoordinator.Code},
		{"a write behind a refusal", write(alice, "late"), kerr.NotLeaderForPartition.Code},
	} {
		if c.got != c.want {
			t.Errorf("%s gets error %d, want %d", c.what, c.got, c.want)
		}
	}
	awaitCommit(t, ownEyes(t, b), "billing", "orders", 1)
	if got := firstWords(t, b, "orders", 1); got != "map[passed:1]" {
		t.Errorf("the topic has %s", got)
	}
	awaitSame(t, b, a, "", "orders", 1)
}

// The client itself is authorized, so it must not receive an authorization error.
func TestStandbyRejectsWhenLinkUserLacksACLs(t *testing.T) {
	t.Parallel()
	settings := []string{"sasl.enabled.mechanisms=SCRAM-SHA-512", "offsets.topic.num.partitions=1"}
	a, b := startSecuredNodes(t, 1, settings...), startSecuredNodes(t, 1, settings...)
	profiles := " --config-file " + a.path("profiles.yaml")
	if err := os.WriteFile(a.path("password"), []byte(passwordOf("copier")), 0o600); err != nil {
		t.Fatal(err)
	}
	mustAt(t, b, "profile add here"+profiles)
	for name, side := range map[string]*securedNodes{"a": a, "b": b} {
		side.addUser("copier")
		mustAt(t, &broker{addr: side.open[0]}, "profile add "+name+" --sasl-mechanism SCRAM-SHA-512 --sasl-user copier --sasl-password-file "+a.path("password")+profiles)
		for _, acl := range []string{
			"Read --operation DescribeConfigs --topic *", "Describe --group *", "Describe --transactional-id *", "Alter --operation DescribeConfigs --cluster",
		} {
			mustAt(t, side, "acl add --allow-principal copier --operation "+acl)
		}
	}
	createTopic(t, a, "orders", 1)
	commitAt(t, ownEyes(t, a), "billing", "orders", 0)
	mustAt(t, b, "link create pair --from-profile a --back-profile b"+profiles)
	awaitCopied(t, b)
	mustAt(t, b, "link switch pair --hold 20s")

	ask := func(req kmsg.Request) kmsg.Response { return openWire(t, a.nodes[0].addr).must(t, req) }
	written := ask(produceRequest("orders", 0, recordBatch([]byte("refused")))).(*kmsg.ProduceResponse)
	if code := written.Topics[0].Partitions[0].ErrorCode; code != kerr.NotLeaderForPartition.Code {
		t.Errorf("a write gets error %d", code)
	}
	committed := ask(&kmsg.OffsetCommitRequest{
		Version: 5, Group: "billing", MemberID: "one", Topics: []kmsg.OffsetCommitRequestTopic{{Topic: "orders", Partitions: make([]kmsg.OffsetCommitRequestTopicPartition, 1)}},
	}).(*kmsg.OffsetCommitResponse)
	for what, code := range map[string]int16{
		"a commit":    committed.Topics[0].Partitions[0].ErrorCode,
		"a heartbeat": ask(&kmsg.HeartbeatRequest{Version: 4, Group: "billing", MemberID: "one"}).(*kmsg.HeartbeatResponse).ErrorCode,
		"leaving":     ask(&kmsg.LeaveGroupRequest{Version: 1, Group: "billing", MemberID: "one"}).(*kmsg.LeaveGroupResponse).ErrorCode,
	} {
		if code != kerr.NotCoordinator.Code {
			t.Errorf("%s gets error %d", what, code)
		}
	}
}

// Each producer stays connected to one cluster. Some writes have passed the link state check when a hold begins, and reach a partition that
// no longer accepts writes. Others are being proxied when the pair switches back.
func TestRepeatedSwitchesRejectNoWrite(t *testing.T) {
	notKafka(t)
	t.Parallel()
	sides := []*broker{startBroker(t, fewCoordinators...), startBroker(t, fewCoordinators...)}
	const each, switches = 4, 6
	createTopic(t, sides[0], "orders", 200) // so that a hold takes a while to begin
	pairWith(t, sides[0], sides[1], "")
	var enough atomic.Bool
	var writers sync.WaitGroup
	defer writers.Wait()
	defer enough.Store(true)
	write := func(w *wire, partition int32) {
		for next := int64(0); !enough.Load(); next++ {
			if offset, code, err := w.produce("orders", partition, recordBatch([]byte("word"))); err != nil || code != 0 || offset != next {
				t.Errorf("record %d of partition %d gets offset %d, error %d, %v", next, partition, offset, code, err)
				return
			}
		}
	}
	for n := range switches {
		for i := 0; n < len(sides) && i < each; i++ {
			w := openWire(t, sides[n].addr)
			writers.Go(func() { write(w, int32(n*each+i)) })
		}
		mustAt(t, sides[1-n%2], "link switch pair --hold 20s --max-lag 1000000")
	}
}
