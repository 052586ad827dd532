package broker

// ElectLeaders (key 43): runs a preferred leader election (KIP-183)
//
// Versions: 0-2. Version 1 adds unclean elections (KIP-460), which can lose records.
//
// Behaviour:
//   - Null topics mean all partitions. Then the response lists only those that changed or failed.
//   - A partition that has the right leader already is ELECTION_NOT_NEEDED.
//   - An unclean election chooses the most complete running replica, and waits for their reports. If the request's timeout ends first,
//     the partition is LEADER_NOT_AVAILABLE.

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
	answers, err := elector{s, r, req.TimeoutMillis}.elect(command)
	if err != nil {
		r.fail(err)
		return
	}
	for _, a := range answers {
		out := kmsg.NewElectLeadersResponseTopic()
		out.Topic = a.Name
		for _, p := range a.Partitions {
			row := kmsg.NewElectLeadersResponseTopicPartition()
			row.Partition, row.ErrorCode, row.ErrorMessage = int32(p.Partition), kafkaproto.Code(p.Err), kafkaproto.Message(p.Err)
			out.Partitions = append(out.Partitions, row)
		}
		resp.Topics = append(resp.Topics, out)
	}
	r.reply(resp)
}
