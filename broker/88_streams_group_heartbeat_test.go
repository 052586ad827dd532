package broker

import (
	"fmt"
	"reflect"
	"strings"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/streambus/streambus/controller"
	"github.com/streambus/streambus/groups/assign"
	"github.com/streambus/streambus/groups/streams"
	"github.com/streambus/streambus/internal/testing/bubble"
	"github.com/streambus/streambus/internal/testing/testwait"
	"github.com/streambus/streambus/kafkaproto"
)

// countWords is the topology of an application that reads t, groups by another key, and counts.
func countWords() *kmsg.StreamsGroupHeartbeatRequestTopology {
	config := []kmsg.TopicInfoConfig{{Key: "cleanup.policy", Value: "compact"}}
	return &kmsg.StreamsGroupHeartbeatRequestTopology{Subtopologies: []kmsg.StreamsGroupHeartbeatRequestTopologySubtopology{
		{SubtopologyID: "0", SourceTopics: []string{"t"}, RepartitionSinkTopics: []string{"g-words-repartition"}},
		{
			SubtopologyID: "1", RepartitionSourceTopics: []kmsg.TopicInfo{{Topic: "g-words-repartition"}},
			StateChangelogTopics: []kmsg.TopicInfo{{Topic: "g-counts-changelog", Configs: config}},
			CopartitionGroups:    []kmsg.StreamsGroupHeartbeatRequestTopologySubtopologyCopartitionGroup{{RepartitionSourceTopics: []int16{0}}},
		},
	}}
}

// streamsBeat returns a StreamsGroupHeartbeat without changes. With epoch 0 the member joins.
func streamsBeat(version int16, group, member string, epoch int32) *kmsg.StreamsGroupHeartbeatRequest {
	req := kmsg.NewPtrStreamsGroupHeartbeatRequest()
	req.Version, req.Group, req.MemberID, req.MemberEpoch = version, group, member, epoch
	if epoch == 0 {
		req.RebalanceTimeoutMillis, req.Topology, req.ProcessID = 60_000, countWords(), ptr("process")
		req.ActiveTasks, req.StandbyTasks, req.WarmupTasks = []kmsg.TaskIDs{}, []kmsg.TaskIDs{}, []kmsg.TaskIDs{}
	}
	return req
}

// atOnce lets groups begin without waiting for more members.
var atOnce = withConfig("group.streams.initial.rebalance.delay.ms=0", "group.streams.assignment.interval.ms=0")

func TestAStreamsGroupGetsItsTopicsAndThenItsTasks(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		b := startGroups(t, atOnce)
		c := b.dial()
		for version := range int16(2) {
			joined := roundTrip[*kmsg.StreamsGroupHeartbeatResponse](c, streamsBeat(version, "g", fmt.Sprint("m", version), 0))
			mustBeCode(t, "join", joined.ErrorCode, nil)
			if joined.HeartbeatIntervalMillis != 5000 || joined.TaskOffsetIntervalMillis != 60_000 || joined.ActiveTasks == nil || version == 1 && joined.AcceptableRecoveryLag != 10_000 {
				t.Errorf("version %d: %+v", version, joined)
			}
			if version == 0 {
				if len(joined.Status) != 1 || joined.Status[0].StatusCode != 3 || joined.Status[0].StatusDetail != "Internal topics are missing: g-counts-changelog, g-words-repartition" {
					t.Errorf("%+v", joined.Status)
				}
				testwait.Until(t, "the topics are there", func() bool {
					_, ok := b.quorum.Image().Topic("g-counts-changelog")
					return ok
				})
			}
		}
		changelog, _ := b.quorum.Image().Topic("g-counts-changelog")
		repartition, _ := b.quorum.Image().Topic("g-words-repartition")
		if len(changelog.Partitions) != 2 || len(repartition.Partitions) != 2 || b.quorum.Image().Config(controller.TopicConfig, "g-counts-changelog")["cleanup.policy"] != "compact" {
			t.Errorf("%+v, %+v", changelog, repartition)
		}
		epoch := int32(2)
		testwait.Until(t, "the first member has its tasks", func() bool {
			resp := roundTrip[*kmsg.StreamsGroupHeartbeatResponse](c, streamsBeat(1, "g", "m0", epoch))
			mustBeCode(t, "heartbeat", resp.ErrorCode, nil)
			epoch = resp.MemberEpoch
			return len(resp.Status) == 0 && reflect.DeepEqual(resp.ActiveTasks, []kmsg.TaskIDs{{SubtopologyID: "0", Partitions: []int32{0}}, {SubtopologyID: "1", Partitions: []int32{0}}})
		})
	})
}

func TestHeartbeatsOfStreamsReachTheCoordinatorWhole(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		b, lastInput := captureGroups(t, &streams.HeartbeatResponse{
			MemberID: "m", Epoch: 3, Interval: time.Second, OffsetInterval: time.Minute, RecoveryLag: 7, IsAssigned: true, Standby: assign.Tasks{{Subtopology: "1", Partition: 2}},
			TellsEndpoints: true, EndpointEpoch: 4, Statuses: []streams.Status{{Code: streams.StaleTopology, Text: "old"}},
			Endpoints: []streams.EndpointPartitions{{Endpoint: streams.Endpoint{Host: "here", Port: 65535}, Active: []streams.TopicPartitions{{Topic: "t", Partitions: []int32{1}}}}},
		})
		req := streamsBeat(1, "g", "m", 0)
		req.InstanceID, req.RackID, req.EndpointInformationEpoch, req.ShutdownApplication = ptr("one"), ptr("rack"), 3, true
		req.UserEndpoint = &kmsg.StreamsGroupHeartbeatRequestUserEndpoint{Host: "here", Port: 65535}
		req.ClientTags = []kmsg.StreamsGroupHeartbeatRequestClientTag{{Key: "zone", Value: "a"}}
		req.ActiveTasks = []kmsg.TaskIDs{{SubtopologyID: "1", Partitions: []int32{3, 2}}, {SubtopologyID: "0", Partitions: []int32{1}}}
		req.TaskOffsets = []kmsg.TaskOffset{{SubtopologyID: "1", Partition: 2, Offset: 9}}
		resp := roundTrip[*kmsg.StreamsGroupHeartbeatResponse](b.dial(), req)
		if resp.MemberID != "m" || resp.MemberEpoch != 3 || resp.HeartbeatIntervalMillis != 1000 || resp.AcceptableRecoveryLag != 7 || resp.EndpointInformationEpoch != 4 ||
			resp.ActiveTasks == nil || resp.StandbyTasks[0].Partitions[0] != 2 || resp.Status[0].StatusDetail != "old" || resp.PartitionsByUserEndpoint[0].UserEndpoint.Port != 65535 {
			t.Errorf("%+v", resp)
		}
		got := lastInput().(streams.Heartbeat)
		if got.Group != "g" || got.MemberID != "m" || *got.InstanceID != "one" || *got.Rack != "rack" || *got.Process != "process" || got.RebalanceTimeout != time.Minute ||
			got.ClientHost != "/127.0.0.1" || *got.Endpoint != (streams.Endpoint{Host: "here", Port: 65535}) || got.Tags[0].Key != "zone" || !got.ShutDown || !got.KnowsTags ||
			fmt.Sprint(*got.Active) != "[{0 1} {1 2} {1 3}]" || got.Offsets[0].Offset != 9 || got.Ends != nil || got.EndpointEpoch != 3 {
			t.Errorf("%+v", got)
		}
		if s := got.Topology.Subtopologies[1]; s.Changelogs[0].Configs[0].Key != "cleanup.policy" || s.Copartitioned[0].RepartitionSources[0] != 0 || s.RepartitionSources[0].Name != "g-words-repartition" {
			t.Errorf("%+v", s)
		}
		roundTrip[*kmsg.StreamsGroupHeartbeatResponse](b.dial(), streamsBeat(0, "g", "m", 3))
		if got := lastInput().(streams.Heartbeat); got.Topology != nil || got.Active != nil || got.Process != nil || got.Tags != nil || got.Offsets != nil || got.RebalanceTimeout >= 0 || got.KnowsTags {
			t.Errorf("null fields: %+v", got)
		}
	})
}

func TestTopologiesWithForbiddenTopicsAreRejected(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		b := startGroups(t)
		c := b.dial()
		for topic, want := range map[string]string{
			"__consumer_offsets": "Use of Kafka internal topics __consumer_offsets in a Kafka Streams topology is prohibited.",
			"a/b":                "Topic names a/b are not valid topic names.",
		} {
			req := streamsBeat(1, "g", "m", 0)
			req.Topology.Subtopologies[0].RepartitionSinkTopics = []string{topic}
			resp := roundTrip[*kmsg.StreamsGroupHeartbeatResponse](c, req)
			if mustBeCode(t, topic, resp.ErrorCode, kafkaproto.ErrStreamsInvalidTopology); resp.ErrorMessage == nil || *resp.ErrorMessage != want {
				t.Errorf("%s: %+v", topic, resp)
			}
		}
	})
}

func TestStreamsStatusExplainsMissingTopics(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		rec := &recorder{checked: map[permission]bool{}, denies: func(permission) bool { return false }}
		b := startGroups(t, atOnce, func(s *brokerSetup) { s.authorizer = rec })
		c := b.dial()
		epoch := int32(0)
		beat := func() string {
			req := streamsBeat(1, "g", "m", epoch)
			if epoch == 0 {
				req.Topology.Subtopologies[1].StateChangelogTopics[0].Configs[0].Value = "burn"
			}
			resp := roundTrip[*kmsg.StreamsGroupHeartbeatResponse](c, req)
			mustBeCode(t, "heartbeat", resp.ErrorCode, nil)
			if epoch = resp.MemberEpoch; len(resp.Status) == 0 {
				return ""
			}
			return resp.Status[0].StatusDetail
		}
		rec.during(func(need permission) bool { return need == createOnCluster || need == createTopic }, func() {
			if got := beat(); !strings.HasSuffix(got, "; Unauthorized to CREATE on topics g-counts-changelog, g-words-repartition.") {
				t.Error(got)
			}
		})
		rec.during(func(permission) bool { return false }, func() {})
		testwait.Until(t, "the status has the reason", func() bool {
			return strings.Contains(beat(), "; Creation failed: g-counts-changelog (")
		})
		if _, ok := b.quorum.Image().Topic("g-words-repartition"); !ok {
			t.Error("the other topic is missing, too")
		}
	})
}

// A topic name may never be requested again. Its failure must expire, or it would crowd out newer ones.
func TestOldFailuresToCreateTopicsAreForgotten(t *testing.T) {
	var c internalCreations
	now := time.UnixMilli(1_700_000_000_000)
	fail := func(name string) (failures string) {
		topics := []streams.InternalTopic{{Name: name}}
		missing, _ := c.begin(topics, now)
		c.end(missing, map[string]error{name: kafkaproto.ErrInvalidConfig}, now.Add(time.Second))
		_, failures = c.begin(topics, now)
		return failures
	}
	for i := range maxFailures {
		fail(fmt.Sprint("t", i))
	}
	now = now.Add(time.Second)
	if got := fail("new"); !strings.HasPrefix(got, "; Creation failed: new (") {
		t.Errorf("got %q", got)
	}
}

func TestStreamsGroupsCanBeOff(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		b := startGroups(t, withConfig("group.coordinator.rebalance.protocols=classic,consumer"))
		c := b.dial()
		mustBeCode(t, "heartbeat", roundTrip[*kmsg.StreamsGroupHeartbeatResponse](c, streamsBeat(1, "g", "m", 0)).ErrorCode, kafkaproto.ErrUnsupportedVersion)
		mustBeCode(t, "describe", roundTrip[*kmsg.StreamsGroupDescribeResponse](c, describeStreamsRequest(1, "g")).Groups[0].ErrorCode, kafkaproto.ErrUnsupportedVersion)
		b = startGroups(t)
		resp := roundTrip[*kmsg.UpdateFeaturesResponse](b.dial(), updateFeatures(1, featureUpdate(controller.StreamsVersion, 0, 2)))
		mustBeCode(t, "downgrade", resp.ErrorCode, nil)
		mustBeCode(t, "heartbeat", roundTrip[*kmsg.StreamsGroupHeartbeatResponse](b.dial(), streamsBeat(1, "g", "m", 0)).ErrorCode, kafkaproto.ErrUnsupportedVersion)
	})
}

func TestTopologyDescriptionsAreUnsupported(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		b := startGroups(t)
		req := kmsg.NewPtrStreamsGroupTopologyDescriptionUpdateRequest()
		req.Group, req.MemberID = "g", "m"
		resp := roundTrip[*kmsg.StreamsGroupTopologyDescriptionUpdateResponse](b.dial(), req)
		mustBeCode(t, "update", resp.ErrorCode, kafkaproto.ErrUnsupportedVersion)
		if resp.ErrorMessage == nil || *resp.ErrorMessage != "The broker has no streams group topology description plugin configured." {
			t.Errorf("%+v", resp)
		}
	})
}
