package broker

// StreamsGroupDescribe (key 89): returns the state, topology and members of streams groups (KIP-1071)
//
// Versions: 0-1. The assignor and the topology description status (KIP-1331) from 1.
//
// Behaviour:
//   - Each group has its own error. An unknown group, or one of another type, gets GROUP_ID_NOT_FOUND.
//   - A group with a topic that the client may not describe gets TOPIC_AUTHORIZATION_FAILED.
//
// Not implemented: topology descriptions, which Kafka stores through a Java plugin. The status always reports that none
// is stored.

import (
	"cmp"
	"slices"

	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/streambus/streambus/groups/assign"
	"github.com/streambus/streambus/groups/streams"
	"github.com/streambus/streambus/kafkaproto"
)

func handleStreamsGroupDescribe(s *Server, r *request) {
	req := r.req.(*kmsg.StreamsGroupDescribeRequest)
	if !servesStreamsGroups(s) {
		r.fail(kafkaproto.ErrUnsupportedVersion)
		return
	}
	resp := kmsg.NewPtrStreamsGroupDescribeResponse()
	resp.Groups = make([]kmsg.StreamsGroupDescribeResponseGroup, len(req.Groups))
	g := newMultiReply(r, resp, len(req.Groups))
	for i, group := range req.Groups {
		out := &resp.Groups[i]
		out.Default()
		out.Group = group
		if err := r.mayDescribeGroup(group); err != nil {
			out.ErrorCode = kafkaproto.Code(err)
			g.done()
			continue
		}
		s.submitToGroup(group, streams.DescribeGroup{Group: group}, func(value any, err error) {
			d, err := typedReply[streams.DescribedGroup](value, err)
			if err == nil && slices.ContainsFunc(d.Topology.Topics(), func(topic string) bool { return r.authorize(describeTopic, topic) != nil }) {
				err = kafkaproto.ErrTopicAuthorizationFailed.With("The described group uses topics that the client is not authorized to describe.")
			}
			if err != nil {
				out.ErrorCode, out.ErrorMessage = kafkaproto.Code(err), kafkaproto.Message(err)
				g.done()
				return
			}
			describeStreams(out, &d)
			if req.IncludeAuthorizedOperations {
				out.AuthorizedOperations = r.operations(kmsg.ACLResourceTypeGroup, group, groupOperations)
			}
			if req.IncludeTopologyDescription {
				out.TopologyDescriptionStatus = 1 // none is stored
			}
			g.done()
		})
	}
	g.done()
}

func describeStreams(out *kmsg.StreamsGroupDescribeResponseGroup, d *streams.DescribedGroup) {
	out.State, out.Epoch, out.AssignmentEpoch, out.AssignorName = d.State, d.Epoch, d.TargetEpoch, &d.Assignor
	out.Topology = &kmsg.StreamsGroupDescribeResponseGroupTopology{
		Epoch: d.Topology.Epoch, Subtopologies: make([]kmsg.StreamsGroupDescribeResponseGroupTopologySubtopology, len(d.Topology.Subtopologies)),
	}
	for i := range d.Topology.Subtopologies {
		s := &d.Topology.Subtopologies[i]
		out.Topology.Subtopologies[i] = kmsg.StreamsGroupDescribeResponseGroupTopologySubtopology{
			SubtopologyID: s.ID, SourceTopics: slices.Sorted(slices.Values(s.Sources)), RepartitionSinkTopics: slices.Sorted(slices.Values(s.RepartitionSinks)),
			StateChangelogTopics: topicInfos(s.Changelogs), RepartitionSourceTopics: topicInfos(s.RepartitionSources),
		}
	}
	out.Members = make([]kmsg.StreamsGroupDescribeResponseGroupMember, len(d.Members))
	for i := range d.Members {
		describeStreamsMember(&out.Members[i], &d.Members[i])
	}
}

func describeStreamsMember(to *kmsg.StreamsGroupDescribeResponseGroupMember, from *streams.DescribedMember) {
	to.Default()
	to.MemberID, to.MemberEpoch, to.InstanceID, to.RackID = from.MemberID, from.Epoch, from.InstanceID, from.Rack
	to.ClientID, to.ClientHost, to.TopologyEpoch, to.ProcessID = from.ClientID, from.ClientHost, from.TopologyEpoch, from.Process
	if e := from.Endpoint; e != nil {
		to.UserEndpoint = &kmsg.StreamsGroupDescribeResponseGroupMemberUserEndpoint{Host: e.Host, Port: e.Port}
	}
	for _, tag := range from.Tags {
		to.ClientTags = append(to.ClientTags, kmsg.StreamsGroupDescribeResponseGroupMemberClientTag{Key: tag.Key, Value: tag.Value})
	}
	to.TaskOffsets, to.TaskEndOffsets = taskOffsets(from.Offsets), taskOffsets(from.Ends)
	to.Assignment, to.TargetAssignment = streamsAssignment(&from.Assigned), streamsAssignment(&from.Target)
}

func streamsAssignment(ts *streams.Tasks) kmsg.StreamsAssignment {
	return kmsg.StreamsAssignment{ActiveTasks: taskIDs(ts.Active), StandbyTasks: taskIDs(ts.Standby), WarmupTasks: taskIDs(ts.Warmup)}
}

func taskOffsets(from []assign.TaskOffset) []kmsg.TaskOffset {
	out := make([]kmsg.TaskOffset, len(from))
	for i, o := range from {
		out[i] = kmsg.TaskOffset{SubtopologyID: o.Subtopology, Partition: o.Partition, Offset: o.Offset}
	}
	return out
}

func topicInfos(topics []streams.InternalTopic) []kmsg.TopicInfo {
	out := make([]kmsg.TopicInfo, len(topics))
	for i, t := range topics {
		out[i] = kmsg.TopicInfo{Topic: t.Name, NumPartitions: t.Partitions, ReplicationFactor: t.Replicas}
		for _, c := range t.Configs {
			out[i].Configs = append(out[i].Configs, kmsg.TopicInfoConfig{Key: c.Key, Value: c.Value})
		}
	}
	slices.SortFunc(out, func(a, b kmsg.TopicInfo) int { return cmp.Compare(a.Topic, b.Topic) })
	return out
}
