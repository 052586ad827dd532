package compat

import "github.com/twmb/franz-go/pkg/kmsg"

// Members of streams groups (KIP-1071), as Apache Kafka answers them.

var streamsScenarios = []wireScenario{
	{"streams-join", streamsJoinAndLeave},
	{"streams-topics", topicsOfStreams},
	{"streams-refused", streamsRefused},
	{"streams-topologies", topologiesRefused},
	{"streams-static", staticStreams},
	{"streams-offsets", offsetsOfStreams},
	{"streams-kinds", streamsAndOtherKinds},
}

type subtopology = kmsg.StreamsGroupHeartbeatRequestTopologySubtopology

// streamsHeartbeatOf is a heartbeat with nothing new. With epoch 0 the member joins; without subtopologies it reads t.
func streamsHeartbeatOf(group, member string, epoch int32, subtopologies ...subtopology) *kmsg.StreamsGroupHeartbeatRequest {
	req := kmsg.NewPtrStreamsGroupHeartbeatRequest()
	req.Group, req.MemberID, req.MemberEpoch = group, member, epoch
	if epoch == 0 {
		if len(subtopologies) == 0 {
			subtopologies = []subtopology{{SubtopologyID: "0", SourceTopics: []string{"t"}}}
		}
		req.RebalanceTimeoutMillis, req.ProcessID = 60_000, text("process-"+member)
		req.Topology = &kmsg.StreamsGroupHeartbeatRequestTopology{Subtopologies: subtopologies}
		req.ActiveTasks, req.StandbyTasks, req.WarmupTasks = []kmsg.TaskIDs{}, []kmsg.TaskIDs{}, []kmsg.TaskIDs{}
	}
	return req
}

// running adds the active tasks of subtopology 0 that the member has.
func running(req *kmsg.StreamsGroupHeartbeatRequest, partitions ...int32) *kmsg.StreamsGroupHeartbeatRequest {
	req.ActiveTasks, req.StandbyTasks, req.WarmupTasks = []kmsg.TaskIDs{}, []kmsg.TaskIDs{}, []kmsg.TaskIDs{}
	if len(partitions) > 0 {
		req.ActiveTasks = []kmsg.TaskIDs{{SubtopologyID: "0", Partitions: partitions}}
	}
	return req
}

func describeStreamsOf(groups ...string) *kmsg.StreamsGroupDescribeRequest {
	req := kmsg.NewPtrStreamsGroupDescribeRequest()
	req.Groups = groups
	return req
}

func streamsJoinAndLeave(g *transcript) {
	group := g.group("a")
	first := streamsHeartbeatOf(group, "m1", 0)
	first.ClientTags = []kmsg.StreamsGroupHeartbeatRequestClientTag{{Key: "zone", Value: "a"}}
	g.ask("a", 1, first)
	second := streamsHeartbeatOf(group, "m1", 2) // Kafka forgets the offsets that come with a group's first heartbeat
	second.TaskOffsets = []kmsg.TaskOffset{{SubtopologyID: "0", Partition: 1, Offset: 5}}
	g.ask("a", 0, second)
	g.ask("a", 1, describeStreamsOf(group))
	g.ask("a", 0, describeStreamsOf(group))
	g.note("a second member: the first one gives up a task")
	g.ask("b", 1, streamsHeartbeatOf(group, "m2", 0))
	g.ask("a", 1, streamsHeartbeatOf(group, "m1", 2))
	g.ask("b", 1, streamsHeartbeatOf(group, "m2", 3))
	g.ask("a", 1, running(streamsHeartbeatOf(group, "m1", 2), 0, 1))
	g.ask("a", 1, running(streamsHeartbeatOf(group, "m1", 2), 0))
	g.ask("b", 1, streamsHeartbeatOf(group, "m2", 3))
	g.ask("a", 1, describeStreamsOf(group))
	g.note("the epoch before, a wrong one, and all anew")
	g.ask("a", 1, running(streamsHeartbeatOf(group, "m1", 2), 0))
	g.ask("a", 1, running(streamsHeartbeatOf(group, "m1", 1), 0))
	g.ask("a", 1, streamsHeartbeatOf(group, "m1", 4))
	g.ask("a", 1, streamsHeartbeatOf(group, "m1", 0))
	g.note("an endpoint, and the end of all")
	endpoint := streamsHeartbeatOf(group, "m2", 3)
	endpoint.UserEndpoint = &kmsg.StreamsGroupHeartbeatRequestUserEndpoint{Host: "here", Port: 5000}
	g.ask("b", 1, endpoint)
	end := streamsHeartbeatOf(group, "m1", 3)
	end.ShutdownApplication = true
	g.ask("a", 1, end)
	g.ask("b", 1, streamsHeartbeatOf(group, "m2", 4))
	g.note("they leave")
	g.ask("a", 1, streamsHeartbeatOf(group, "m1", -1))
	g.ask("a", 1, streamsHeartbeatOf(group, "m1", 3))
	g.ask("b", 1, streamsHeartbeatOf(group, "m2", -1))
	g.ask("a", 1, describeStreamsOf(group))
	g.ask("b", 1, streamsHeartbeatOf(group, "m2", -1))
}

func topicsOfStreams(g *transcript) {
	inner := func(names ...string) (topics []kmsg.TopicInfo) {
		for _, name := range names {
			topics = append(topics, kmsg.TopicInfo{Topic: g.group(name), Configs: []kmsg.TopicInfoConfig{{Key: "retention.ms", Value: "-1"}}})
		}
		return topics
	}
	g.note("a source topic is missing")
	g.ask("a", 1, streamsHeartbeatOf(g.group("a"), "m1", 0, subtopology{SubtopologyID: "0", SourceTopics: []string{"t", "absent"}}))
	g.ask("a", 1, describeStreamsOf(g.group("a")))
	g.note("an internal topic is missing")
	g.ask("a", 1, streamsHeartbeatOf(g.group("b"), "m1", 0, subtopology{SubtopologyID: "0", SourceTopics: []string{"t"}, StateChangelogTopics: inner("changelog")}))
	g.note("topics that are joined with different numbers of partitions")
	joined := subtopology{SubtopologyID: "0", SourceTopics: []string{"t", "other"}}
	joined.CopartitionGroups = []kmsg.StreamsGroupHeartbeatRequestTopologySubtopologyCopartitionGroup{{SourceTopics: []int16{0, 1}}}
	g.ask("a", 1, streamsHeartbeatOf(g.group("c"), "m1", 0, joined))
	g.note("a changelog that exists with another number")
	g.ask("a", 1, streamsHeartbeatOf(g.group("d"), "m1", 0, subtopology{SubtopologyID: "0", SourceTopics: []string{"t"}, StateChangelogTopics: []kmsg.TopicInfo{{Topic: "other"}}}))
}

func streamsRefused(g *transcript) {
	group := g.group("a")
	change := func(set func(*kmsg.StreamsGroupHeartbeatRequest)) {
		req := streamsHeartbeatOf(group, "m1", 0)
		set(req)
		g.ask("a", 1, req)
	}
	change(func(r *kmsg.StreamsGroupHeartbeatRequest) { r.Group = "" })
	change(func(r *kmsg.StreamsGroupHeartbeatRequest) { r.MemberID = " " })
	change(func(r *kmsg.StreamsGroupHeartbeatRequest) { r.InstanceID = text("") })
	change(func(r *kmsg.StreamsGroupHeartbeatRequest) { r.RackID = text("") })
	change(func(r *kmsg.StreamsGroupHeartbeatRequest) { r.RebalanceTimeoutMillis = -1 })
	change(func(r *kmsg.StreamsGroupHeartbeatRequest) { r.Topology = nil })
	change(func(r *kmsg.StreamsGroupHeartbeatRequest) { running(r, 0) })
	change(func(r *kmsg.StreamsGroupHeartbeatRequest) { r.WarmupTasks = nil })
	change(func(r *kmsg.StreamsGroupHeartbeatRequest) { r.MemberEpoch = 1 })
	change(func(r *kmsg.StreamsGroupHeartbeatRequest) { r.MemberEpoch = -3 })
	change(func(r *kmsg.StreamsGroupHeartbeatRequest) { r.MemberEpoch = -2 })
	g.ask("a", 1, streamsHeartbeatOf(group, "m1", 1))
	g.ask("a", 1, streamsHeartbeatOf(group, "m1", -1))
	g.ask("a", 1, describeStreamsOf(group, ""))
	g.note("tasks that there are not, offsets twice")
	g.ask("a", 1, streamsHeartbeatOf(group, "m1", 0))
	g.ask("a", 1, running(streamsHeartbeatOf(group, "m1", 2), 2))
	unknown := running(streamsHeartbeatOf(group, "m1", 2), 0)
	unknown.ActiveTasks[0].SubtopologyID = "9"
	g.ask("a", 1, unknown)
	twice := streamsHeartbeatOf(group, "m1", 2)
	twice.TaskOffsets = []kmsg.TaskOffset{{SubtopologyID: "0"}, {SubtopologyID: "0"}}
	g.ask("a", 1, twice)
	g.note("more members than allowed")
	for _, member := range []string{"m1", "m2", "m3", "m4"} {
		g.ask("a", 1, streamsHeartbeatOf(g.group("full"), member, 0))
	}
	update := kmsg.NewPtrStreamsGroupTopologyDescriptionUpdateRequest()
	update.Group, update.MemberID = group, "m1"
	g.ask("a", 0, update)
}

func topologiesRefused(g *transcript) {
	group := g.group("a")
	refused := func(subtopologies ...subtopology) {
		g.ask("a", 1, streamsHeartbeatOf(group, "m1", 0, subtopologies...))
	}
	topic := func(name string, partitions int32) []kmsg.TopicInfo {
		return []kmsg.TopicInfo{{Topic: name, NumPartitions: partitions}}
	}
	g.note("names that no topic may have, and Kafka's own topics")
	refused(subtopology{SubtopologyID: "0", SourceTopics: []string{"a/b"}})
	refused(subtopology{SubtopologyID: "0", SourceTopics: []string{"__consumer_offsets"}})
	g.note("a regular expression")
	refused(subtopology{SubtopologyID: "0", SourceTopicRegex: []string{"t.*"}})
	g.note("a loop, a repartition topic that nobody writes, a changelog with a number of partitions")
	refused(subtopology{SubtopologyID: "0", RepartitionSourceTopics: topic("a", 0), RepartitionSinkTopics: []string{"b"}},
		subtopology{SubtopologyID: "1", RepartitionSourceTopics: topic("b", 0), RepartitionSinkTopics: []string{"a"}})
	refused(subtopology{SubtopologyID: "0", SourceTopics: []string{"t"}, RepartitionSourceTopics: topic("a", 0)})
	refused(subtopology{SubtopologyID: "0", SourceTopics: []string{"t"}, StateChangelogTopics: topic("a", 3)})
	g.note("no input, the same id twice")
	refused(subtopology{SubtopologyID: "0", RepartitionSinkTopics: []string{"a"}})
	refused(subtopology{SubtopologyID: "0"})
	refused(subtopology{SubtopologyID: "0", SourceTopics: []string{"t"}}, subtopology{SubtopologyID: "0", SourceTopics: []string{"other"}})
	g.note("another topology than the group has, an older one")
	later := streamsHeartbeatOf(group, "m1", 0)
	later.Topology.Epoch = 2
	g.ask("a", 1, later)
	refused(subtopology{SubtopologyID: "0", SourceTopics: []string{"other"}})
	later.Topology.Subtopologies[0].SourceTopics = []string{"other"}
	g.ask("a", 1, later)
	g.ask("a", 1, describeStreamsOf(group))
}

func staticStreams(g *transcript) {
	group := g.group("a")
	beat := func(member, instance string, epoch int32) {
		req := streamsHeartbeatOf(group, member, epoch)
		if req.InstanceID = &instance; epoch == 0 {
			req.ProcessID = text("process")
		}
		g.ask("a", 1, req)
	}
	beat("m1", "one", 0)
	beat("m1", "one", 2)
	beat("m1", "two", 2)
	beat("m2", "one", 0)
	beat("m2", "one", 2)
	beat("m1", "one", -2)
	g.ask("a", 1, describeStreamsOf(group))
	beat("m2", "one", 0)
	beat("m1", "one", 2)
	g.ask("a", 1, describeStreamsOf(group))
	beat("m1", "one", -1)
	beat("m2", "one", -1)
	beat("m2", "one", -2)
}

func offsetsOfStreams(g *transcript) {
	group := g.group("a")
	g.ask("a", 1, streamsHeartbeatOf(group, "m1", 0))
	commit := func(v int16, member string, epoch int32, partition string) {
		req := commitOf(g, group, v, partition, 7)
		req.MemberID, req.Generation = member, epoch
		g.ask("a", v, req)
	}
	commit(9, "m1", 2, "t:1")
	commit(10, "m1", 2, "t:1")
	commit(8, "m1", 2, "t:1")
	commit(9, "m1", 3, "t:1")
	commit(9, "m2", 2, "t:1")
	commit(9, "", -1, "t:1")
	g.ask("b", 1, streamsHeartbeatOf(group, "m2", 0))
	g.ask("a", 1, running(streamsHeartbeatOf(group, "m1", 2), 0))
	commit(9, "m1", 2, "t:0")
	commit(9, "m1", 2, "t:1")
	commit(9, "m1", 2, "other:0")
	fetch := fetchOf(g, group, 9, "t:01")
	fetch.Groups[0].MemberID, fetch.Groups[0].MemberEpoch = text("m1"), 2
	g.ask("a", 9, fetch)
	fetch.Groups[0].MemberEpoch = 3
	g.ask("a", 9, fetch)
}

func streamsAndOtherKinds(g *transcript) {
	group := g.group("a")
	g.ask("a", 1, streamsHeartbeatOf(group, "m1", 0))
	g.ask("a", 6, describeOf(group))
	g.ask("a", 1, describeConsumersOf(group))
	g.ask("a", 1, consumerBeat(group, "m2", 0, "t"))
	g.ask("a", 3, joinOf(group, "", "range"))
	g.ask("a", 1, streamsHeartbeatOf(group, "m1", -1))
	g.ask("a", 1, consumerBeat(group, "m2", 0, "t"))
	g.ask("a", 1, streamsHeartbeatOf(group, "m1", 0))
}
