package compat

import (
	"testing"

	"github.com/twmb/franz-go/pkg/kmsg"
)

// The requests of consumer groups, byte for byte what Apache Kafka answers: transcripts of groupwire_scenarios_test.go in
// testdata/groupwire.

func TestGroupResponsesMatchKafkaWithoutOffsetsTopic(t *testing.T) {
	b := startBroker(t)
	createTopic(t, b, "t", 2)
	runScenario(t, b, topicIDs(t, b, "t"), "groupwire", "no-coordinator", requestsWithoutCoordinator)
}

func TestGroupResponsesMatchKafka(t *testing.T) {
	b := startBroker(t, "--set", "group.initial.rebalance.delay.ms=10", "--set", "group.min.session.timeout.ms=100",
		"--set", "group.max.session.timeout.ms=100000", "--set", "offset.metadata.max.bytes=100",
		"--set", "offsets.topic.num.partitions=5", "--set", "group.max.size=3")
	createTopic(t, b, "t", 2)
	createTopic(t, b, "other", 1)
	ids := topicIDs(t, b, "t", "other")
	settleGroups(t, b)
	runScenarios(t, b, ids, "groupwire", groupScenarios)
}

// settleGroups waits until every coordinator is there.
func settleGroups(t *testing.T, b *broker) {
	t.Helper()
	w := openWire(t, b.addr)
	eventually(t, "the group coordinators have loaded", func() bool {
		find := kmsg.NewPtrFindCoordinatorRequest()
		find.Version, find.CoordinatorKeys = 4, []string{"g"}
		list := kmsg.NewPtrListGroupsRequest()
		fetch := kmsg.NewPtrOffsetFetchRequest()
		fetch.Version, fetch.Group = 5, "g"
		found := w.must(t, find).(*kmsg.FindCoordinatorResponse).Coordinators[0].ErrorCode == 0
		return found && w.must(t, list).(*kmsg.ListGroupsResponse).ErrorCode == 0 && w.must(t, fetch).(*kmsg.OffsetFetchResponse).ErrorCode == 0
	})
}
