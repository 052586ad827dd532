package broker

import (
	"fmt"
	"testing"

	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/streambus/streambus/internal/testing/bubble"
	"github.com/streambus/streambus/kafkaproto"
)

func describeConsumersRequest(version int16, groups ...string) *kmsg.ConsumerGroupDescribeRequest {
	req := kmsg.NewPtrConsumerGroupDescribeRequest()
	req.Version, req.Groups = version, groups
	return req
}

func TestConsumerGroupDescribeReturnsMembersInEveryVersion(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		b := startGroups(t)
		c := b.dial()
		join := beatRequest(1, "g", "m", 0, "t")
		join.InstanceID, join.RackID, join.SubscribedTopicRegex = ptr("here"), ptr("rack"), ptr("oth.r")
		mustBeCode(t, "join", roundTrip[*kmsg.ConsumerGroupHeartbeatResponse](c, join).ErrorCode, nil)
		b.joinAlone(c, "classic")
		topic, _ := b.quorum.Image().Topic("t")
		for version := range int16(2) {
			req := describeConsumersRequest(version, "absent", "g", "classic", "g")
			resp := roundTrip[*kmsg.ConsumerGroupDescribeResponse](c, req)
			for i, want := range []string{"Group absent not found.", "", "Group classic is not a consumer group.", ""} {
				got := resp.Groups[i]
				if want == "" && (got.ErrorCode != 0 || got.ErrorMessage != nil) || want != "" && (got.ErrorCode != kafkaproto.ErrGroupIDNotFound.Num || *got.ErrorMessage != want) {
					t.Errorf("version %d %s: %+v", version, got.Group, got)
				}
			}
			g := resp.Groups[3]
			if g.Group != "g" || g.State != "Stable" || g.Epoch < 2 || g.AssignmentEpoch != g.Epoch || g.AssignorName != "uniform" || g.AuthorizedOperations != operationsNotRequested || len(g.Members) != 1 {
				t.Fatalf("version %d: %+v", version, g)
			}
			m := g.Members[0]
			if m.MemberID != "m" || *m.InstanceID != "here" || *m.RackID != "rack" || m.MemberEpoch != g.Epoch || m.ClientID != "test" || m.ClientHost != "/127.0.0.1" ||
				fmt.Sprint(m.SubscribedTopics) != "[t]" || *m.SubscribedTopicRegex != "oth.r" || m.MemberType != int8(2*version)-1 {
				t.Errorf("version %d: %+v", version, m)
			}
			has, target := m.Assignment.TopicPartitions, m.TargetAssignment.TopicPartitions
			if len(has) != 2 || fmt.Sprint(has) != fmt.Sprint(target) || has[1].TopicID != topic.ID && has[0].TopicID != topic.ID {
				t.Errorf("version %d: has %+v, target %+v", version, has, target)
			}
			req.IncludeAuthorizedOperations = true
			if got := roundTrip[*kmsg.ConsumerGroupDescribeResponse](c, req).Groups; got[1].AuthorizedOperations != groupOperations || got[0].AuthorizedOperations != operationsNotRequested {
				t.Errorf("version %d: operations %d %d", version, got[1].AuthorizedOperations, got[0].AuthorizedOperations)
			}
		}
	})
}

func TestGroupsOfBothProtocolsAreListedDescribedAndDeleted(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		b := startGroups(t)
		c := b.dial()
		mustBeCode(t, "join", roundTrip[*kmsg.ConsumerGroupHeartbeatResponse](c, beatRequest(1, "new", "m", 0, "t")).ErrorCode, nil)
		b.joinAlone(c, "old")
		for filter, want := range map[string]string{"Consumer": "[{new consumer Stable consumer}]", "classic": "[{old consumer Stable classic}]"} {
			req := at(5, kmsg.NewPtrListGroupsRequest())
			req.TypesFilter = []string{filter}
			var got []string
			for _, g := range roundTrip[*kmsg.ListGroupsResponse](c, req).Groups {
				got = append(got, fmt.Sprint("{", g.Group, " ", g.ProtocolType, " ", g.GroupState, " ", g.GroupType, "}"))
			}
			if fmt.Sprint(got) != want {
				t.Errorf("%s: %v, want %s", filter, got, want)
			}
		}
		describe := at(6, kmsg.NewPtrDescribeGroupsRequest())
		describe.Groups = []string{"new"}
		if got := roundTrip[*kmsg.DescribeGroupsResponse](c, describe).Groups[0]; got.State != "Dead" || got.ErrorCode != kafkaproto.ErrGroupIDNotFound.Num || *got.ErrorMessage != "Group new is not a classic group." {
			t.Errorf("%+v", got)
		}
		remove := at(2, kmsg.NewPtrDeleteGroupsRequest())
		remove.Groups = []string{"new"}
		mustBeCode(t, "delete with a member", roundTrip[*kmsg.DeleteGroupsResponse](c, remove).Groups[0].ErrorCode, kafkaproto.ErrNonEmptyGroup)
		mustBeCode(t, "leave", roundTrip[*kmsg.ConsumerGroupHeartbeatResponse](c, beatRequest(1, "new", "m", -1)).ErrorCode, nil)
		mustBeCode(t, "delete", roundTrip[*kmsg.DeleteGroupsResponse](c, remove).Groups[0].ErrorCode, nil)
		mustBeCode(t, "describe", roundTrip[*kmsg.ConsumerGroupDescribeResponse](c, describeConsumersRequest(1, "new")).Groups[0].ErrorCode, kafkaproto.ErrGroupIDNotFound)
	})
}

// Neither a group description nor a regular expression may reveal a topic that the client cannot describe.
func TestTopicACLsApplyToConsumerGroups(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		rec := &recorder{checked: map[permission]bool{}, denies: func(permission) bool { return false }}
		b := startGroups(t, func(s *brokerSetup) { s.authorizer = rec })
		c := b.dial()
		mustBeCode(t, "join", roundTrip[*kmsg.ConsumerGroupHeartbeatResponse](c, beatRequest(1, "g", "m", 0, "t")).ErrorCode, nil)
		rec.during(func(need permission) bool { return need == describeTopic }, func() {
			mustBeCode(t, "subscribe", roundTrip[*kmsg.ConsumerGroupHeartbeatResponse](c, beatRequest(1, "g", "n", 0, "t")).ErrorCode, kafkaproto.ErrTopicAuthorizationFailed)
			got := roundTrip[*kmsg.ConsumerGroupDescribeResponse](c, describeConsumersRequest(1, "g")).Groups[0]
			if mustBeCode(t, "describe", got.ErrorCode, kafkaproto.ErrTopicAuthorizationFailed); len(got.Members) != 0 {
				t.Errorf("%+v", got)
			}
			join := beatRequest(1, "pattern", "m", 0)
			join.SubscribedTopicRegex = ptr(".*")
			if resp := roundTrip[*kmsg.ConsumerGroupHeartbeatResponse](c, join); resp.ErrorCode != 0 || showAssigned(b, resp) != "[]" {
				t.Errorf("%+v", resp)
			}
		})
	})
}
