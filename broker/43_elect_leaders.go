package broker

// ElectLeaders (key 43): triggers preferred or unclean leader elections (KIP-183)
//
// Versions: 0-2. Unclean elections (KIP-460), which can lose records, from 1.
//
// Behaviour:
//   - A null topic list selects all partitions. The response then lists only those that changed or failed.
//   - A partition that needs no election gets ELECTION_NOT_NEEDED.
//   - An unclean election waits for the running replicas to report their log positions, and chooses the most complete
//     one. If the request times out first, the partition gets LEADER_NOT_AVAILABLE.

import (
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/streambus/streambus/controller"
	"github.com/streambus/streambus/kafkaproto"
)

// Election types of KIP-460.
const (
	preferredElection int8 = 0
	uncleanElection   int8 = 1
)

func handleElectLeaders(s *Server, r *request) {
	req := r.req.(*kmsg.ElectLeadersRequest)
	resp := kmsg.NewPtrElectLeadersResponse()
	resp.Topics = []kmsg.ElectLeadersResponseTopic{}
	command := controller.ElectLeaders{Unclean: req.Version >= 1 && req.ElectionType == uncleanElection}
	if req.Version >= 1 && !command.Unclean && req.ElectionType != preferredElection {
		resp.ErrorCode = kafkaproto.ErrInvalidRequest.Num
		r.reply(resp)
		return
	}
	if req.Topics != nil {
		command.Topics = []controller.ElectLeadersTopic{}
	}
	for i := range req.Topics {
		t := controller.ElectLeadersTopic{Name: req.Topics[i].Topic}
		for _, n := range req.Topics[i].Partitions {
			t.Partitions = append(t.Partitions, kafkaproto.PartitionID(n))
		}
		command.Topics = append(command.Topics, t)
	}
	results, err := elector{s, r, req.TimeoutMillis}.elect(command)
	if err != nil {
		r.fail(err)
		return
	}
	for _, a := range results {
		out := kmsg.NewElectLeadersResponseTopic()
		out.Topic = a.Name
		for _, p := range a.Partitions {
			entry := kmsg.NewElectLeadersResponseTopicPartition()
			entry.Partition, entry.ErrorCode, entry.ErrorMessage = int32(p.Partition), kafkaproto.Code(p.Err), kafkaproto.Message(p.Err)
			out.Partitions = append(out.Partitions, entry)
		}
		resp.Topics = append(resp.Topics, out)
	}
	r.reply(resp)
}
