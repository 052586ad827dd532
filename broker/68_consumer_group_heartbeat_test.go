package broker

import (
	"fmt"
	"slices"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/streambus/streambus/controller"
	"github.com/streambus/streambus/groups/consumer"
	"github.com/streambus/streambus/internal/testing/bubble"
	"github.com/streambus/streambus/kafkaproto"
)

// beatRequest returns a ConsumerGroupHeartbeat without changes. With epoch 0 the member joins, and subscribes to
// topics.
func beatRequest(version int16, group, member string, epoch int32, topics ...string) *kmsg.ConsumerGroupHeartbeatRequest {
	req := kmsg.NewPtrConsumerGroupHeartbeatRequest()
	req.Version, req.Group, req.MemberID, req.MemberEpoch = version, group, member, epoch
	if epoch == 0 {
		req.RebalanceTimeoutMillis, req.SubscribedTopicNames, req.Topics = 60_000, topics, []kmsg.ConsumerGroupHeartbeatRequestTopic{}
	}
	return req
}

// showAssigned formats a response's assignment, or returns "-" if it has none.
func showAssigned(b *testBroker, resp *kmsg.ConsumerGroupHeartbeatResponse) string {
	if resp.Assignment == nil {
		return "-"
	}
	var out []string
	for _, t := range resp.Assignment.Topics {
		topic, _ := b.quorum.Image().TopicByID(t.TopicID)
		out = append(out, fmt.Sprint(topic.Name, t.Partitions))
	}
	slices.Sort(out)
	return fmt.Sprint(out)
}

func TestConsumersJoinInEveryVersion(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		b := startGroups(t)
		c := b.dial()
		for version := range int16(2) {
			group, member := fmt.Sprint("g", version), ""
			if version == 1 {
				mustBeCode(t, "no member id", roundTrip[*kmsg.ConsumerGroupHeartbeatResponse](c, beatRequest(1, group, "", 0, "t")).ErrorCode, kafkaproto.ErrInvalidRequest)
				member = "mine"
			}
			joined := roundTrip[*kmsg.ConsumerGroupHeartbeatResponse](c, beatRequest(version, group, member, 0, "other", "t"))
			mustBeCode(t, "join", joined.ErrorCode, nil)
			if got := showAssigned(b, joined); got != "[other[0] t[0 1]]" || joined.MemberEpoch != 2 || joined.HeartbeatIntervalMillis != 5000 || joined.MemberID == nil {
				t.Fatalf("version %d: %s %+v", version, got, joined)
			}
			if member = *joined.MemberID; version == 0 && len(member) != 22 || version == 1 && member != "mine" {
				t.Errorf("version %d: member id %q", version, member)
			}
			beat := roundTrip[*kmsg.ConsumerGroupHeartbeatResponse](c, beatRequest(version, group, member, 2))
			mustBeCode(t, "heartbeat", beat.ErrorCode, nil)
			if beat.MemberEpoch != 2 || beat.Assignment != nil {
				t.Errorf("version %d: %+v", version, beat)
			}
			// A full heartbeat, such as a member sends after an error, gets a full response.
			full := beatRequest(version, group, member, 0, "other", "t")
			full.MemberEpoch = 2
			if got := showAssigned(b, roundTrip[*kmsg.ConsumerGroupHeartbeatResponse](c, full)); got != "[other[0] t[0 1]]" {
				t.Errorf("version %d: %s", version, got)
			}
			mustBeCode(t, "wrong epoch", roundTrip[*kmsg.ConsumerGroupHeartbeatResponse](c, beatRequest(version, group, member, 7)).ErrorCode, kafkaproto.ErrFencedMemberEpoch)
			if left := roundTrip[*kmsg.ConsumerGroupHeartbeatResponse](c, beatRequest(version, group, member, -1)); left.ErrorCode != 0 || left.MemberEpoch != -1 {
				t.Errorf("version %d: %+v", version, left)
			}
			gone := roundTrip[*kmsg.ConsumerGroupHeartbeatResponse](c, beatRequest(version, group, member, 2))
			mustBeCode(t, "after it has left", gone.ErrorCode, kafkaproto.ErrUnknownMemberID)
			if gone.ErrorMessage == nil || *gone.ErrorMessage != "Member "+member+" is not a member of group "+group+"." {
				t.Errorf("version %d: %+v", version, gone)
			}
		}
	})
}

func TestHeartbeatsOfConsumersReachTheCoordinatorWhole(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		for version := range int16(2) {
			b, lastInput := captureGroups(t, &consumer.HeartbeatResponse{MemberID: "m", Epoch: 3, Interval: time.Second})
			topic, _ := b.quorum.Image().Topic("t")
			req := beatRequest(version, "g", "m", 3)
			req.InstanceID, req.RackID, req.ServerAssignor, req.SubscribedTopicRegex = ptr("here"), ptr("rack"), ptr("range"), ptr("t.*")
			req.RebalanceTimeoutMillis, req.SubscribedTopicNames = 7000, []string{"t"}
			req.Topics = []kmsg.ConsumerGroupHeartbeatRequestTopic{{TopicID: topic.ID, Partitions: []int32{1}}}
			resp := roundTrip[*kmsg.ConsumerGroupHeartbeatResponse](b.dial(), req)
			if resp.ErrorCode != 0 || *resp.MemberID != "m" || resp.MemberEpoch != 3 || resp.HeartbeatIntervalMillis != 1000 || resp.Assignment != nil {
				t.Errorf("version %d: %+v", version, resp)
			}
			got := lastInput().(consumer.Heartbeat)
			if got.Group != "g" || got.MemberID != "m" || got.Epoch != 3 || *got.InstanceID != "here" || *got.Rack != "rack" || *got.Assignor != "range" ||
				got.RebalanceTimeout != 7*time.Second || !slices.Equal(got.Topics, []string{"t"}) || got.ClientID != "test" || got.ClientHost != "/127.0.0.1" {
				t.Errorf("version %d: %+v", version, got)
			}
			if (got.Pattern != nil) != (version == 1) || !got.TellsOwned || len(got.Owned) != 1 || got.Owned[0].Topic != topic.ID || got.Owned[0].Partitions[0] != 1 {
				t.Errorf("version %d: %+v", version, got)
			}
			roundTrip[*kmsg.ConsumerGroupHeartbeatResponse](b.dial(), beatRequest(version, "g", "m", 3))
			if got := lastInput().(consumer.Heartbeat); got.Topics != nil || got.TellsOwned || got.InstanceID != nil || got.Pattern != nil || got.RebalanceTimeout >= 0 {
				t.Errorf("version %d: null fields: %+v", version, got)
			}
		}
	})
}

func TestTheConsumerProtocolCanBeOff(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		rejected := func(b *testBroker) {
			t.Helper()
			c := b.dial()
			mustBeCode(t, "heartbeat", roundTrip[*kmsg.ConsumerGroupHeartbeatResponse](c, beatRequest(1, "g", "m", 0, "t")).ErrorCode, kafkaproto.ErrUnsupportedVersion)
			req := kmsg.NewPtrConsumerGroupDescribeRequest()
			req.Groups = []string{"g", "h"}
			resp := roundTrip[*kmsg.ConsumerGroupDescribeResponse](c, req)
			if len(resp.Groups) != 2 || resp.Groups[1].Group != "h" {
				t.Fatalf("%+v", resp)
			}
			mustBeCode(t, "describe", resp.Groups[1].ErrorCode, kafkaproto.ErrUnsupportedVersion)
		}
		rejected(startGroups(t, withConfig("group.coordinator.rebalance.protocols=classic")))
		b := startGroups(t)
		resp := roundTrip[*kmsg.UpdateFeaturesResponse](b.dial(), updateFeatures(1, featureUpdate(controller.GroupVersion, 0, 2)))
		mustBeCode(t, "downgrade", resp.ErrorCode, nil)
		rejected(b)
	})
}

// A group can override the broker's heartbeat interval.
func TestGroupsHaveTheirOwnTimes(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		b := startGroups(t, withPromptResponses())
		c := b.dial()
		req := kmsg.NewPtrIncrementalAlterConfigsRequest()
		req.Resources = append(req.Resources, changeConfig(groupType, "g", opSet, "consumer.heartbeat.interval.ms", ptr("7000")))
		mustBeCode(t, "configure", roundTrip[*kmsg.IncrementalAlterConfigsResponse](c, req).Resources[0].ErrorCode, nil)
		for group, want := range map[string]int32{"g": 7000, "h": 5000} {
			if got := roundTrip[*kmsg.ConsumerGroupHeartbeatResponse](c, beatRequest(1, group, "m", 0, "t")); got.HeartbeatIntervalMillis != want {
				t.Errorf("%s: %+v", group, got)
			}
		}
	})
}

func TestRegexRefreshFollowsACLs(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		b := withACLs(t)
		root, alice := b.dialAs("root"), b.dialAs("alice")
		allow := func(resource kmsg.ACLResourceType, name string) {
			create := at(3, kmsg.NewPtrCreateACLsRequest())
			create.Creations = append(create.Creations, newACL(resource, name, "User:alice", kmsg.ACLOperationRead))
			mustBeCode(t, "create ACL", roundTrip[*kmsg.CreateACLsResponse](root, create).Results[0].ErrorCode, nil)
		}
		allow(kmsg.ACLResourceTypeGroup, "g")
		join := beatRequest(1, "g", "m", 0)
		join.SubscribedTopicRegex = kmsg.StringPtr(".*")
		resp := roundTrip[*kmsg.ConsumerGroupHeartbeatResponse](alice, join)
		if got := showAssigned(b, resp); got != "[]" {
			t.Fatalf("assigned without an ACL: %s", got)
		}
		allow(kmsg.ACLResourceTypeTopic, "t")
		b.createTopic("secret", 1)
		resp.Assignment = nil
		for deadline := time.Now().Add(time.Minute); resp.Assignment == nil && time.Now().Before(deadline); {
			time.Sleep(200 * time.Millisecond)
			resp = roundTrip[*kmsg.ConsumerGroupHeartbeatResponse](alice, beatRequest(1, "g", "m", resp.MemberEpoch))
		}
		if got := showAssigned(b, resp); got != "[t[0 1]]" {
			t.Errorf("assigned %s", got)
		}
	})
}
