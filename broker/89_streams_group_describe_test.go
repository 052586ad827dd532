package broker

import (
	"testing"

	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/streambus/streambus/internal/testing/bubble"
	"github.com/streambus/streambus/kafkaproto"
)

func describeStreamsRequest(version int16, groups ...string) *kmsg.StreamsGroupDescribeRequest {
	req := kmsg.NewPtrStreamsGroupDescribeRequest()
	req.Version, req.Groups = version, groups
	return req
}

func TestStreamsGroupDescribeReturnsMembersInEveryVersion(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		b := startGroups(t, atOnce)
		c := b.dial()
		b.createTopic("g-words-repartition", 2)
		b.createTopic("g-counts-changelog", 2)
		join := streamsBeat(1, "g", "m", 0)
		join.InstanceID, join.UserEndpoint = ptr("here"), &kmsg.StreamsGroupHeartbeatRequestUserEndpoint{Host: "host", Port: 1}
		join.TaskOffsets = []kmsg.TaskOffset{{SubtopologyID: "1", Partition: 1, Offset: 9}}
		mustBeCode(t, "join", roundTrip[*kmsg.StreamsGroupHeartbeatResponse](c, join).ErrorCode, nil)
		b.joinAlone(c, "classic")
		for version := range int16(2) {
			req := describeStreamsRequest(version, "absent", "classic", "", "g")
			req.IncludeTopologyDescription, req.IncludeAuthorizedOperations = true, true
			resp := roundTrip[*kmsg.StreamsGroupDescribeResponse](c, req)
			for i, want := range []string{"Group absent not found.", "Group classic is not a streams group."} {
				if got := resp.Groups[i]; got.ErrorCode != kafkaproto.ErrGroupIDNotFound.Num || *got.ErrorMessage != want || got.Topology != nil {
					t.Errorf("version %d: %+v", version, got)
				}
			}
			mustBeCode(t, "no group id", resp.Groups[2].ErrorCode, kafkaproto.ErrInvalidGroupID)
			g := resp.Groups[3]
			if g.ErrorCode != 0 || g.State != "Stable" || g.Epoch != 2 || g.AssignmentEpoch != 2 || g.AuthorizedOperations != groupOperations || len(g.Members) != 1 || len(g.Topology.Subtopologies) != 2 {
				t.Fatalf("version %d: %+v", version, g)
			}
			if version == 1 && (*g.AssignorName != "sticky" || g.TopologyDescriptionStatus != 1) {
				t.Errorf("%+v", g)
			}
			if s := g.Topology.Subtopologies[1]; s.StateChangelogTopics[0].NumPartitions != 2 || s.StateChangelogTopics[0].Configs[0].Value != "compact" || s.RepartitionSourceTopics[0].Topic != "g-words-repartition" {
				t.Errorf("version %d: %+v", version, s)
			}
			m := g.Members[0]
			if m.MemberID != "m" || *m.InstanceID != "here" || m.MemberEpoch != 2 || m.ProcessID != "process" || m.UserEndpoint.Host != "host" || m.TaskOffsets[0].Offset != 9 ||
				len(m.Assignment.ActiveTasks) != 2 || len(m.TargetAssignment.ActiveTasks[1].Partitions) != 2 {
				t.Errorf("version %d: %+v", version, m)
			}
		}
	})
}
