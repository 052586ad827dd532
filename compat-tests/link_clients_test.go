package compat

import (
	"fmt"
	"slices"
	"strings"
	"testing"

	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/kmsg"
)

// What single clients need to follow a switch, each in the case that is hardest for it.

// switchFlags suit brokers whose groups are switched.
var switchFlags = slices.Concat(fewCoordinators, scenarioFlags)

func startMemberOf(t *testing.T, sys system, client, topic string) *driver {
	t.Helper()
	d := startDriver(t, sys, clientNamed(t, client))
	d.must("join", fields{"group": topic, "topics": []string{topic}, "instance_id": nil, "assignor": nil, "session_timeout_ms": 10_000, "client_id": nil}, nil)
	return d
}

// memberNews is what a member has to tell since it was asked last.
type memberNews struct {
	Records    []sentRecord
	Rebalances int
	Error      *string
}

// newsOf fails the test if the member has had an error.
func newsOf(t *testing.T, member *driver) (news memberNews) {
	t.Helper()
	if member.must("member", nil, &news); news.Error != nil {
		t.Fatalf("%s: %s", member.client.Name, *news.Error)
	}
	return news
}

// requestsAt is how many requests of a kind a broker has answered.
func requestsAt(b *broker, api string) (n int) {
	_, rest, _ := strings.Cut(b.metricsPage(), `streambus_request_seconds_count{api="`+api+`"} `)
	fmt.Sscan(rest, &n)
	return n
}

// The coordinator has the same id in both clusters, and the member commits nothing.
func TestIdleLibrdkafkaMemberFollowsSwitch(t *testing.T) {
	notKafka(t)
	t.Parallel()
	a, b := startBroker(t, switchFlags...), startBroker(t, switchFlags...)
	createTopic(t, a, "quiet", 1)
	startMemberOf(t, a, "confluent-kafka", "quiet")
	eventually(t, "the member sends a heartbeat", func() bool { return requestsAt(a, "Heartbeat") > 0 })
	pairWith(t, a, b, "")
	awaitCopied(t, b)
	mustAt(t, b, "link switch pair --hold 20s")
	eventually(t, "the member sends a heartbeat to the other cluster", func() bool { return requestsAt(b, "Heartbeat") > 0 })
}

// librdkafka reconnects as soon as it discovers a coordinator with a different ID.
func TestCoordinatorIDsChangeAfterSwitch(t *testing.T) {
	notKafka(t)
	t.Parallel()
	const topic = "__consumer_offsets"
	a, b := startThree(t, fewCoordinators...), startThree(t, fewCoordinators...)
	createTopic(t, a, "orders", 1)
	commitAt(t, openClient(t, a), "billing", "orders", 0)
	pairWith(t, a, b, "")
	awaitCopied(t, b)
	awaitInSync(t, b)
	eyes := map[*cluster]*kgo.Client{a: ownEyes(t, a), b: ownEyes(t, b)}
	partitions := func(at *cluster) []kmsg.MetadataResponseTopicPartition {
		resp, err := (&kmsg.MetadataRequest{Topics: []kmsg.MetadataRequestTopic{{Topic: kmsg.StringPtr(topic)}}}).RequestWith(t.Context(), eyes[at])
		if err != nil {
			t.Fatal(err)
		}
		return resp.Topics[0].Partitions
	}
	before, order := map[int32]int32{}, kadm.AlterPartitionAssignmentsReq{}
	for _, p := range partitions(a) {
		before[p.Partition] = p.Leader
		order.Assign(topic, p.Partition, []int32{p.Leader, p.Leader%3 + 1, (p.Leader+1)%3 + 1})
	}
	same := func() (n int) {
		for _, p := range partitions(b) {
			if p.Leader == before[p.Partition] {
				n++
			}
		}
		return n
	}
	standby := kadm.NewClient(eyes[b])
	eventually(t, "each coordinator has the same id in both clusters", func() bool {
		_, moving := standby.AlterPartitionAssignments(t.Context(), order)
		_, electing := standby.ElectLeaders(t.Context(), kadm.ElectPreferredReplica, nil)
		return moving == nil && electing == nil && same() == len(before)
	})
	mustAt(t, b, "link switch pair --dry-run")
	if n := same(); n < len(before) {
		t.Errorf("a dry run has moved %d coordinators", len(before)-n)
	}
	mustAt(t, b, "link switch pair --hold 20s")
	eventually(t, "no coordinator has the id that it had", func() bool { return same() == 0 })
	awaitCommit(t, openClient(t, b), "billing", "orders", 0)
}

// One of the two members has no partition, so no rejected fetch triggers its metadata refresh.
func TestIdleKafkajsMemberFollowsSwitch(t *testing.T) {
	notKafka(t)
	t.Parallel()
	a, b := startBroker(t, switchFlags...), startBroker(t, switchFlags...)
	createTopic(t, a, "quiet", 1)
	members := []*driver{startMemberOf(t, a, "kafkajs", "quiet"), startMemberOf(t, a, "kafkajs", "quiet")}
	eventually(t, "the group has both members", func() bool {
		g := openWire(t, a.addr).must(t, &kmsg.DescribeGroupsRequest{Groups: []string{"quiet"}}).(*kmsg.DescribeGroupsResponse).Groups[0]
		return g.State == "Stable" && len(g.Members) == 2
	})
	pairWith(t, a, b, "")
	awaitCopied(t, b)
	before := []int{newsOf(t, members[0]).Rebalances, newsOf(t, members[1]).Rebalances}
	mustAt(t, b, "link switch pair --hold 20s")
	eventually(t, "both have joined again", func() bool {
		return newsOf(t, members[0]).Rebalances > before[0] && newsOf(t, members[1]).Rebalances > before[1]
	})
}

// The switch spreads one broker's partitions over three leaders. The client would retry a rejected fetch unchanged against one of them.
func TestPlatformaticStreamSurvivesSwitch(t *testing.T) {
	notKafka(t)
	t.Parallel()
	const partitions = 6
	a, b := startBroker(t, switchFlags...), startThree(t, switchFlags...)
	createTopic(t, a, "orders", partitions)
	member := startMemberOf(t, a, "platformatic-kafka", "orders")
	pass := func(to system, word string) {
		t.Helper()
		writeWords(t, to, "orders", partitions, word, partitions)
		read := 0
		eventually(t, "the member reads "+word, func() bool {
			read += len(newsOf(t, member).Records)
			return read >= partitions
		})
		if member.must("member_commit", nil, nil); read > partitions {
			t.Errorf("%d records of %s were read, and there are %d", read, word, partitions)
		}
	}
	pass(a, "before")
	pairWith(t, a, b, "")
	awaitCopied(t, b)
	mustAt(t, b, "link switch pair --hold 20s")
	eventually(t, "the member fetches from the old side no more", func() bool {
		fetches := requestsAt(a, "Fetch")
		pass(b, "meanwhile")
		pass(b, "again")
		return requestsAt(a, "Fetch") == fetches
	})
}
