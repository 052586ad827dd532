package broker

// DescribeQuorum (key 55): returns the leader, epoch, high watermark and members of the metadata quorum (KIP-595)
//
// Versions: 0-2. Timestamps (KIP-836) from 1, directory ids and listeners (KIP-853) from 2.
//
// Behaviour:
//   - The request must name exactly __cluster_metadata-0. Otherwise all its partitions get UNKNOWN_TOPIC_OR_PARTITION.
//   - Offsets are indexes in the quorum's Raft log. An offset that is not known for a member other than the leader is
//     -1.

import (
	"net"
	"strconv"
	"time"

	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/streambus/streambus/controller"
	"github.com/streambus/streambus/internal/config"
	"github.com/streambus/streambus/kafkaproto"
)

func handleDescribeQuorum(s *Server, r *request) {
	req := r.req.(*kmsg.DescribeQuorumRequest)
	resp := kmsg.NewPtrDescribeQuorumResponse()
	resp.ErrorMessage = kmsg.StringPtr("")
	resp.Topics, resp.Nodes = []kmsg.DescribeQuorumResponseTopic{}, []kmsg.DescribeQuorumResponseNode{}
	if !namesMetadataPartition(req) {
		failQuorumPartitions(req, resp, kafkaproto.ErrUnknownTopicOrPartition.With("This server does not host this topic-partition."))
		r.reply(resp)
		return
	}
	state, err := s.quorum.Describe()
	if err != nil {
		failQuorumPartitions(req, resp, err)
		r.reply(resp)
		return
	}
	p := kmsg.NewDescribeQuorumResponseTopicPartition()
	p.ErrorMessage = kmsg.StringPtr("")
	p.LeaderID, p.LeaderEpoch, p.HighWatermark = state.LeaderID, state.LeaderEpoch, state.HighWatermark
	p.CurrentVoters, p.Observers = members(state.Voters), members(state.Observers)
	t := kmsg.NewDescribeQuorumResponseTopic()
	t.Topic, t.Partitions = kafkaproto.MetadataTopic, []kmsg.DescribeQuorumResponseTopicPartition{p}
	resp.Topics = append(resp.Topics, t)
	resp.Nodes = append(resp.Nodes, s.quorumNodes(state.Voters)...)
	r.reply(resp)
}

func namesMetadataPartition(req *kmsg.DescribeQuorumRequest) bool {
	return len(req.Topics) == 1 && req.Topics[0].Topic == kafkaproto.MetadataTopic &&
		len(req.Topics[0].Partitions) == 1 && req.Topics[0].Partitions[0].Partition == 0
}

// failQuorumPartitions adds an entry with err for each requested partition.
func failQuorumPartitions(req *kmsg.DescribeQuorumRequest, resp *kmsg.DescribeQuorumResponse, err error) {
	for i := range req.Topics {
		t := kmsg.NewDescribeQuorumResponseTopic()
		t.Topic = req.Topics[i].Topic
		for _, requested := range req.Topics[i].Partitions {
			p := kmsg.NewDescribeQuorumResponseTopicPartition()
			p.Partition, p.ErrorCode, p.ErrorMessage = requested.Partition, kafkaproto.Code(err), kafkaproto.Message(err)
			t.Partitions = append(t.Partitions, p)
		}
		resp.Topics = append(resp.Topics, t)
	}
}

func members(list []controller.QuorumMember) []kmsg.DescribeQuorumResponseTopicPartitionReplicaState {
	out := make([]kmsg.DescribeQuorumResponseTopicPartitionReplicaState, len(list))
	for i, m := range list {
		out[i] = kmsg.DescribeQuorumResponseTopicPartitionReplicaState{
			ReplicaID: m.ID, ReplicaDirectoryID: m.DirectoryID, LogEndOffset: m.LogEndOffset,
			LastFetchTimestamp: millis(m.LastFetch), LastCaughtUpTimestamp: millis(m.LastCaughtUp),
		}
	}
	return out
}

func millis(t time.Time) int64 {
	if t.IsZero() {
		return -1
	}
	return t.UnixMilli()
}

// controllerListener returns the name of the listener that quorum members use to reach this node.
func controllerListener(c *config.Config) string {
	if names := c.List("controller.listener.names"); len(names) > 0 {
		return names[0]
	}
	return "CONTROLLER"
}

// quorumNodes returns the voters' controller endpoints.
func (s *Server) quorumNodes(voters []controller.QuorumMember) []kmsg.DescribeQuorumResponseNode {
	name := controllerListener(s.config)
	out := make([]kmsg.DescribeQuorumResponseNode, 0, len(voters))
	for _, v := range voters {
		host, port, err := net.SplitHostPort(v.Address)
		n, bad := strconv.ParseUint(port, 10, 16)
		if err != nil || bad != nil {
			continue
		}
		l := kmsg.NewDescribeQuorumResponseNodeListener()
		l.Name, l.Host, l.Port = name, host, uint16(n)
		node := kmsg.NewDescribeQuorumResponseNode()
		node.NodeID, node.Listeners = v.ID, []kmsg.DescribeQuorumResponseNodeListener{l}
		out = append(out, node)
	}
	return out
}
