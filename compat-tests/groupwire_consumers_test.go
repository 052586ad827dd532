package compat

import (
	"testing"

	"github.com/twmb/franz-go/pkg/kmsg"
)

// Members of the consumer protocol (KIP-848), as Apache Kafka answers them.

var consumerScenarios = []wireScenario{
	{"consumers-join", consumersJoinAndLeave},
	{"consumers-refused", consumersRefused},
	{"consumers-static", staticConsumers},
	{"consumers-offsets", offsetsOfConsumers},
	{"consumers-kinds", consumersAndOtherKinds},
}

func TestNewGroupProtocolResponsesMatchKafka(t *testing.T) {
	b := startBroker(t, "--set", "group.consumer.assignment.interval.ms=0", "--set", "group.consumer.assignor.offload.enable=false",
		"--set", "group.streams.assignment.interval.ms=0", "--set", "group.streams.assignor.offload.enable=false", "--set", "group.streams.initial.rebalance.delay.ms=0",
		"--set", "group.initial.rebalance.delay.ms=10", "--set", "offsets.topic.num.partitions=5", "--set", "group.consumer.max.size=3", "--set", "group.streams.max.size=3")
	createTopic(t, b, "t", 2)
	createTopic(t, b, "other", 1)
	ids := topicIDs(t, b, "t", "other")
	settleGroups(t, b)
	runScenarios(t, b, ids, "groupwire", append(consumerScenarios, streamsScenarios...))
}

// consumerBeat is a heartbeat with nothing new. With epoch 0 the member joins, and subscribes to topics.
func consumerBeat(group, member string, epoch int32, topics ...string) *kmsg.ConsumerGroupHeartbeatRequest {
	req := kmsg.NewPtrConsumerGroupHeartbeatRequest()
	req.Group, req.MemberID, req.MemberEpoch = group, member, epoch
	if epoch == 0 {
		req.RebalanceTimeoutMillis, req.SubscribedTopicNames, req.Topics = 60_000, topics, []kmsg.ConsumerGroupHeartbeatRequestTopic{}
	}
	return req
}

// owns adds what the member has, as topic and partitions by turns.
func owns(g *transcript, req *kmsg.ConsumerGroupHeartbeatRequest, topic string, partitions ...int32) *kmsg.ConsumerGroupHeartbeatRequest {
	req.Topics = []kmsg.ConsumerGroupHeartbeatRequestTopic{}
	if topic != "" {
		req.Topics = append(req.Topics, kmsg.ConsumerGroupHeartbeatRequestTopic{TopicID: g.topicID(topic), Partitions: partitions})
	}
	return req
}

func describeConsumersOf(groups ...string) *kmsg.ConsumerGroupDescribeRequest {
	req := kmsg.NewPtrConsumerGroupDescribeRequest()
	req.Groups = groups
	return req
}

func consumersJoinAndLeave(g *transcript) {
	group := g.group("a")
	g.ask("a", 1, consumerBeat(group, "m1", 0, "t"))
	g.ask("a", 0, consumerBeat(group, "m1", 2))
	g.ask("a", 1, describeConsumersOf(group))
	g.note("a second member: the first one gives up a partition")
	g.ask("b", 1, consumerBeat(group, "m2", 0, "t"))
	g.ask("a", 1, consumerBeat(group, "m1", 2))
	g.ask("a", 1, describeConsumersOf(group))
	g.ask("b", 1, consumerBeat(group, "m2", 3))
	g.ask("a", 1, owns(g, consumerBeat(group, "m1", 2), "t", 0, 1))
	g.ask("a", 1, owns(g, consumerBeat(group, "m1", 2), "t", 0))
	g.ask("b", 1, consumerBeat(group, "m2", 3))
	g.ask("a", 1, describeConsumersOf(group))
	g.note("one says everything, as after an error, with the epoch before and with a wrong one")
	full := consumerBeat(group, "m1", 0, "t")
	full.MemberEpoch = 3
	g.ask("a", 1, owns(g, full, "t", 0))
	full.MemberEpoch = 2
	g.ask("a", 1, full)
	full.MemberEpoch = 1
	g.ask("a", 1, full)
	full.MemberEpoch = 4
	g.ask("a", 1, full)
	g.note("another subscription, another assignor")
	other := consumerBeat(group, "m2", 3)
	other.SubscribedTopicNames = []string{"t", "other", "absent"}
	g.ask("b", 1, other)
	ranged := consumerBeat(group, "m2", 4)
	ranged.ServerAssignor = text("range")
	g.ask("b", 1, ranged)
	g.ask("a", 1, describeConsumersOf(group))
	g.note("they leave")
	g.ask("a", 1, consumerBeat(group, "m1", -1))
	g.ask("a", 1, consumerBeat(group, "m1", 3))
	g.ask("b", 1, consumerBeat(group, "m2", -1))
	g.ask("a", 0, describeConsumersOf(group))
	g.ask("b", 1, consumerBeat(group, "m2", -1))
}

func consumersRefused(g *transcript) {
	group := g.group("a")
	change := func(set func(*kmsg.ConsumerGroupHeartbeatRequest)) {
		req := consumerBeat(group, "m1", 0, "t")
		set(req)
		g.ask("a", 1, req)
	}
	change(func(r *kmsg.ConsumerGroupHeartbeatRequest) { r.Group = "" })
	change(func(r *kmsg.ConsumerGroupHeartbeatRequest) { r.MemberID = " " })
	change(func(r *kmsg.ConsumerGroupHeartbeatRequest) { r.InstanceID = text("") })
	change(func(r *kmsg.ConsumerGroupHeartbeatRequest) { r.RackID = text("") })
	change(func(r *kmsg.ConsumerGroupHeartbeatRequest) { r.RebalanceTimeoutMillis = -1 })
	change(func(r *kmsg.ConsumerGroupHeartbeatRequest) { r.Topics = nil })
	change(func(r *kmsg.ConsumerGroupHeartbeatRequest) { owns(g, r, "t", 0) })
	change(func(r *kmsg.ConsumerGroupHeartbeatRequest) { r.SubscribedTopicNames = nil })
	change(func(r *kmsg.ConsumerGroupHeartbeatRequest) { r.ServerAssignor = text("none") })
	change(func(r *kmsg.ConsumerGroupHeartbeatRequest) { r.MemberEpoch = -3 })
	change(func(r *kmsg.ConsumerGroupHeartbeatRequest) { r.MemberEpoch = -2 })
	change(func(r *kmsg.ConsumerGroupHeartbeatRequest) { r.MemberEpoch = -1 })
	change(func(r *kmsg.ConsumerGroupHeartbeatRequest) { r.MemberEpoch = 1 })
	g.note("groups that do not exist")
	g.ask("a", 1, describeConsumersOf(group, ""))
	g.note("more members than allowed")
	for _, member := range []string{"m1", "m2", "m3", "m4"} {
		g.ask("a", 1, consumerBeat(g.group("full"), member, 0, "t"))
	}
}

func staticConsumers(g *transcript) {
	group := g.group("a")
	beat := func(member, instance string, epoch int32) {
		req := consumerBeat(group, member, epoch, "t")
		req.InstanceID = &instance
		g.ask("a", 1, req)
	}
	beat("m1", "one", 0)
	beat("m1", "one", 2)
	beat("m1", "two", 2)
	beat("m2", "one", 0)
	beat("m2", "one", 2)
	beat("m1", "one", -2)
	g.ask("a", 1, describeConsumersOf(group))
	beat("m2", "one", 0)
	beat("m1", "one", 2)
	g.ask("a", 1, describeConsumersOf(group))
	beat("m1", "one", -1)
	beat("m2", "one", -1)
	beat("m2", "one", -2)
}

func offsetsOfConsumers(g *transcript) {
	group := g.group("a")
	g.ask("a", 1, consumerBeat(group, "m1", 0, "t"))
	commit := func(v int16, member string, epoch int32) {
		req := commitOf(g, group, v, "t:1", 7)
		req.MemberID, req.Generation = member, epoch
		g.ask("a", v, req)
	}
	commit(9, "m1", 2)
	commit(10, "m1", 2)
	commit(8, "m1", 2)
	commit(9, "m1", 3)
	commit(9, "m1", -1)
	commit(9, "m2", 2)
	commit(9, "", -1)
	g.ask("b", 1, consumerBeat(group, "m2", 0, "t"))
	g.ask("a", 1, owns(g, consumerBeat(group, "m1", 2), "t", 0))
	commit(9, "m1", 2)
	fetch := func(member *string, epoch int32) {
		req := fetchOf(g, group, 9, "t:1")
		req.Groups[0].MemberID, req.Groups[0].MemberEpoch = member, epoch
		g.ask("a", 9, req)
	}
	fetch(nil, -1)
	fetch(text("m1"), 3)
	fetch(text("m1"), 2)
	fetch(text("m3"), 2)
}

func consumersAndOtherKinds(g *transcript) {
	group := g.group("a")
	g.ask("a", 1, consumerBeat(group, "m1", 0, "t"))
	g.ask("a", 6, describeOf(group))
	g.ask("a", 1, describeStreamsOf(group))
	g.ask("a", 1, streamsHeartbeatOf(group, "m2", 0))
	g.ask("a", 1, consumerBeat(group, "m1", -1))
	g.ask("a", 1, streamsHeartbeatOf(group, "m2", 0))
	g.ask("a", 6, describeOf(group))
}
