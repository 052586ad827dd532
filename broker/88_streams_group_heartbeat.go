package broker

// StreamsGroupHeartbeat (key 88): reports a member's metadata and running tasks, and returns its task assignment
// (KIP-1071)
//
// Versions: 0-1. A status for missing client tags, and a 64-bit acceptable recovery lag, from 1.
//
// Behaviour:
//   - A member joins with epoch 0 and its topology, and leaves with -1. A static member leaves temporarily with -2.
//   - A null field means that its value is unchanged.
//   - Missing internal topics are created in the background (streams_topics.go). The MISSING_INTERNAL_TOPICS status
//     reports earlier failures.
//   - The request gets UNSUPPORTED_VERSION if streams.version is 0, or if group.coordinator.rebalance.protocols lacks
//     "streams".
//
// Not implemented: source topics by regular expression, topology updates, and warm-up tasks. Kafka 4.4 lacks these too.

import (
	"strings"
	"time"

	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/streambus/streambus/controller"
	"github.com/streambus/streambus/groups/assign"
	"github.com/streambus/streambus/groups/streams"
	"github.com/streambus/streambus/kafkaproto"
)

func handleStreamsGroupHeartbeat(s *Server, r *request) {
	req := r.req.(*kmsg.StreamsGroupHeartbeatRequest)
	if !servesStreamsGroups(s) {
		r.fail(kafkaproto.ErrUnsupportedVersion)
		return
	}
	in := streamsHeartbeat(r, req)
	err := s.memory.groups.admitHeartbeat(r, req.Group, req.MemberEpoch)
	if err == nil && in.Topology != nil {
		err = r.checkTopology(in.Topology)
	}
	if err != nil {
		r.replyToStreams(nil, err)
		return
	}
	s.submitToGroup(req.Group, in, func(value any, err error) {
		result, err := typedReply[*streams.HeartbeatResponse](value, err)
		r.replyToStreams(result, err)
	})
}

// servesStreamsGroups reports whether the streams rebalance protocol is enabled.
func servesStreamsGroups(s *Server) bool {
	return s.servesProtocol(controller.StreamsVersion, "streams")
}

// checkTopology rejects a topology with internal, invalid or unauthorized topics.
func (r *request) checkTopology(t *streams.Topology) error {
	var internal, invalid []string
	names := t.Topics()
	for _, name := range names {
		if kafkaproto.InternalTopic(name) {
			internal = append(internal, name)
		} else if controller.ValidateTopicName(name) != nil {
			invalid = append(invalid, name)
		}
	}
	switch {
	case len(internal) > 0:
		return kafkaproto.ErrStreamsInvalidTopology.With("Use of Kafka internal topics %s in a Kafka Streams topology is prohibited.", strings.Join(internal, ","))
	case len(invalid) > 0:
		return kafkaproto.ErrStreamsInvalidTopology.With("Topic names %s are not valid topic names.", strings.Join(invalid, ","))
	}
	for _, name := range names {
		if err := r.authorize(describeTopic, name); err != nil {
			return err
		}
	}
	return nil
}

// streamsHeartbeat builds the coordinator's input.
func streamsHeartbeat(r *request, req *kmsg.StreamsGroupHeartbeatRequest) streams.Heartbeat {
	in := streams.Heartbeat{
		Group: req.Group, MemberID: req.MemberID, Epoch: req.MemberEpoch, InstanceID: req.InstanceID, Rack: req.RackID,
		ClientID: textOf(r.header.ClientID), ClientHost: memberHost(r.conn.ip), RebalanceTimeout: time.Duration(req.RebalanceTimeoutMillis) * time.Millisecond,
		Process: req.ProcessID, Topology: topologyOf(req.Topology), Active: tasksOf(req.ActiveTasks), Standby: tasksOf(req.StandbyTasks),
		Warmup: tasksOf(req.WarmupTasks), Offsets: offsetsOf(req.TaskOffsets), Ends: offsetsOf(req.TaskEndOffsets),
		EndpointEpoch: req.EndpointInformationEpoch, ShutDown: req.ShutdownApplication, KnowsTags: req.Version >= 1,
	}
	if e := req.UserEndpoint; e != nil {
		in.Endpoint = &streams.Endpoint{Host: e.Host, Port: e.Port}
	}
	if req.ClientTags != nil {
		in.Tags = make([]streams.Pair, len(req.ClientTags))
		for i, tag := range req.ClientTags {
			in.Tags[i] = streams.Pair{Key: tag.Key, Value: tag.Value}
		}
	}
	return in
}

func topologyOf(from *kmsg.StreamsGroupHeartbeatRequestTopology) *streams.Topology {
	if from == nil {
		return nil
	}
	t := &streams.Topology{Epoch: from.Epoch, Subtopologies: make([]streams.Subtopology, len(from.Subtopologies))}
	for i := range from.Subtopologies {
		s := &from.Subtopologies[i]
		to := &t.Subtopologies[i]
		*to = streams.Subtopology{
			ID: s.SubtopologyID, Sources: s.SourceTopics, SourcePatterns: s.SourceTopicRegex, Changelogs: internalTopics(s.StateChangelogTopics),
			RepartitionSinks: s.RepartitionSinkTopics, RepartitionSources: internalTopics(s.RepartitionSourceTopics),
		}
		for _, g := range s.CopartitionGroups {
			to.Copartitioned = append(to.Copartitioned, streams.Copartitioned{
				Sources: g.SourceTopics, SourcePatterns: g.SourceTopicRegex, RepartitionSources: g.RepartitionSourceTopics,
			})
		}
	}
	return t
}

func internalTopics(from []kmsg.TopicInfo) []streams.InternalTopic {
	out := make([]streams.InternalTopic, len(from))
	for i, t := range from {
		out[i] = streams.InternalTopic{Name: t.Topic, Partitions: t.NumPartitions, Replicas: t.ReplicationFactor}
		for _, c := range t.Configs {
			out[i].Configs = append(out[i].Configs, streams.Pair{Key: c.Key, Value: c.Value})
		}
	}
	return out
}

// tasksOf converts a task list. It returns nil for a null list.
func tasksOf(from []kmsg.TaskIDs) *assign.Tasks {
	if from == nil {
		return nil
	}
	var ts []assign.Task
	for _, t := range from {
		for _, p := range t.Partitions {
			ts = append(ts, assign.Task{Subtopology: t.SubtopologyID, Partition: p})
		}
	}
	tasks := assign.NewTasks(ts)
	return &tasks
}

func offsetsOf(from []kmsg.TaskOffset) []assign.TaskOffset {
	if from == nil {
		return nil
	}
	out := make([]assign.TaskOffset, len(from))
	for i, o := range from {
		out[i] = assign.TaskOffset{Task: assign.Task{Subtopology: o.SubtopologyID, Partition: o.Partition}, Offset: o.Offset}
	}
	return out
}

// replyToStreams responds with the coordinator's result, and starts creating any missing internal topics.
func (r *request) replyToStreams(result *streams.HeartbeatResponse, err error) {
	if err != nil {
		r.fail(err)
		return
	}
	resp := kmsg.NewPtrStreamsGroupHeartbeatResponse()
	resp.MemberID, resp.MemberEpoch, resp.EndpointInformationEpoch = result.MemberID, result.Epoch, result.EndpointEpoch
	resp.HeartbeatIntervalMillis, resp.TaskOffsetIntervalMillis = int32(result.Interval.Milliseconds()), int32(result.OffsetInterval.Milliseconds())
	if resp.AcceptableRecoveryLag = result.RecoveryLag; result.Epoch < 0 {
		resp.AcceptableRecoveryLag = -1 // the member has left
	}
	resp.Status = make([]kmsg.StreamsGroupHeartbeatResponseStatus, len(result.Statuses))
	for i, status := range result.Statuses {
		resp.Status[i] = kmsg.StreamsGroupHeartbeatResponseStatus{StatusCode: int8(status.Code), StatusDetail: status.Text}
		if status.Code == streams.MissingInternalTopics {
			resp.Status[i].StatusDetail += r.createInternal(result.MissingTopics, 2*result.Interval)
		}
	}
	if result.IsAssigned {
		resp.ActiveTasks, resp.StandbyTasks, resp.WarmupTasks = taskIDs(result.Active), taskIDs(result.Standby), taskIDs(result.Warmup)
	}
	if result.TellsEndpoints {
		resp.PartitionsByUserEndpoint = make([]kmsg.StreamsGroupHeartbeatResponsePartitionsByUserEndpoint, len(result.Endpoints))
		for i, e := range result.Endpoints {
			to := &resp.PartitionsByUserEndpoint[i]
			to.UserEndpoint = kmsg.Endpoint{Host: e.Endpoint.Host, Port: e.Endpoint.Port}
			for _, t := range e.Active {
				to.ActivePartitions = append(to.ActivePartitions, kmsg.StreamsGroupHeartbeatResponsePartitionsByUserEndpointActivePartition{Topic: t.Topic, Partitions: t.Partitions})
			}
			for _, t := range e.Standby {
				to.StandbyPartitions = append(to.StandbyPartitions, kmsg.StreamsGroupHeartbeatResponsePartitionsByUserEndpointStandbyPartition{Topic: t.Topic, Partitions: t.Partitions})
			}
		}
	}
	r.reply(resp)
}

// taskIDs groups tasks by subtopology. It never returns nil.
func taskIDs(ts assign.Tasks) []kmsg.TaskIDs {
	out := []kmsg.TaskIDs{}
	for _, t := range ts {
		if n := len(out); n == 0 || out[n-1].SubtopologyID != t.Subtopology {
			out = append(out, kmsg.TaskIDs{SubtopologyID: t.Subtopology})
		}
		last := &out[len(out)-1]
		last.Partitions = append(last.Partitions, t.Partition)
	}
	return out
}
