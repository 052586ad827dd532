package compat

import (
	"bytes"
	"fmt"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kmsg"
)

// toolSite is a cluster for one side of the differential test of the tools. Every command line starts from the same fixture.
type toolSite struct {
	t       *testing.T
	nodes   []*broker
	wires   []*wire // by node
	fixture toolState
}

// startToolSite starts one node with groups and ACLs, or three nodes with replicated topics.
func startToolSite(t *testing.T, nodes int) *toolSite {
	t.Helper()
	s := &toolSite{t: t}
	if nodes == 1 {
		b := prepareBroker(t, 1, "--set", "authorizer.class.name=org.apache.kafka.metadata.authorizer.StandardAuthorizer", "--set", "super.users=User:ANONYMOUS",
			"--set", "group.initial.rebalance.delay.ms=0", "--set", "group.streams.initial.rebalance.delay.ms=0", "--set", "auto.create.topics.enable=false",
			"--set", "group.consumer.max.session.timeout.ms=1800000", "--set", "group.consumer.session.timeout.ms=1800000",
			"--set", "offsets.topic.num.partitions=1", "--set", "share.coordinator.state.topic.num.partitions=1", "--set", "min.insync.replicas=1")
		b.dir = filepath.Join(memoryDir(t), "data")
		b.start()
		settleGroups(t, b)
		s.nodes = []*broker{b}
	} else {
		s.nodes = startCluster(t, nil, "--set", "auto.leader.rebalance.enable=false", "--set", "min.insync.replicas=1").nodes
	}
	for _, b := range s.nodes {
		s.wires = append(s.wires, openWire(t, b.addr))
	}
	s.populate()
	s.fixture = s.state()
	return s
}

func (s *toolSite) stop() {
	for _, b := range s.nodes {
		b.kill9()
	}
}

// restore returns to the fixture. It fails after a change that can't be undone, such as a deleted internal topic.
func (s *toolSite) restore(current toolState) bool {
	if slices.ContainsFunc(current.changesFrom(s.fixture), func(c string) bool { return strings.Contains(c, "topic __") || strings.Contains(c, "feature ") }) {
		return false
	}
	s.clear()
	s.state()
	s.populate()
	if changes := s.state().changesFrom(s.fixture); len(changes) > 0 {
		s.t.Fatalf("the restored fixture differs:\n%s", strings.Join(changes, "\n"))
	}
	return true
}

func (s *toolSite) clear() {
	w := s.wires[0]
	if len(s.nodes) == 1 {
		s.clearGroups()
	}
	deletion := &kmsg.DeleteTopicsRequest{TimeoutMillis: 30_000}
	for _, topic := range s.topics(w) {
		if !topic.IsInternal {
			deletion.TopicNames = append(deletion.TopicNames, *topic.Topic)
		}
	}
	request[kmsg.Response](s.t, w, 5, deletion)
	for _, resource := range s.clusterResources(w) {
		s.clearConfigs(w, resource, dynamicSources[resource.kind])
	}
	for i, w := range s.wires {
		s.clearConfigs(w, configResource{kmsg.ConfigResourceTypeBroker, fmt.Sprint(i + 1)}, kmsg.ConfigSourceDynamicBrokerConfig)
	}
	request[kmsg.Response](s.t, w, 3, &kmsg.DeleteACLsRequest{Filters: []kmsg.DeleteACLsRequestFilter{{
		ResourceType: kmsg.ACLResourceTypeAny, ResourcePatternType: kmsg.ACLResourcePatternTypeAny, Operation: kmsg.ACLOperationAny, PermissionType: kmsg.ACLPermissionTypeAny,
	}}})
	quotas := &kmsg.AlterClientQuotasRequest{}
	for _, described := range s.quotas(w) {
		var entry kmsg.AlterClientQuotasRequestEntry
		for _, e := range described.Entity {
			entry.Entity = append(entry.Entity, kmsg.AlterClientQuotasRequestEntryEntity{Type: e.Type, Name: e.Name})
		}
		for _, v := range described.Values {
			entry.Ops = append(entry.Ops, kmsg.AlterClientQuotasRequestEntryOp{Key: v.Key, Remove: true})
		}
		quotas.Entries = append(quotas.Entries, entry)
	}
	request[kmsg.Response](s.t, w, 1, quotas)
	for _, user := range s.users(w) {
		for _, c := range user.CredentialInfos {
			request[kmsg.Response](s.t, w, 0, &kmsg.AlterUserSCRAMCredentialsRequest{
				Deletions: []kmsg.AlterUserSCRAMCredentialsRequestDeletion{{Name: user.User, Mechanism: c.Mechanism}},
			})
		}
	}
}

func (s *toolSite) clearConfigs(w *wire, resource configResource, source kmsg.ConfigSource) {
	configs, _ := s.configs(w, resource, source)
	if resource.name == "" {
		delete(configs, "min.insync.replicas") // Kafka does not let it be removed
	}
	for name := range configs {
		s.alterConfig(w, resource, name, nil)
	}
}

// alterConfig sets a config, or deletes it if value is nil.
func (s *toolSite) alterConfig(w *wire, resource configResource, name string, value *string) {
	change := kmsg.IncrementalAlterConfigsRequestResourceConfig{Name: name, Value: value}
	if value == nil {
		change.Op = kmsg.IncrementalAlterConfigOpDelete
	}
	req := &kmsg.IncrementalAlterConfigsRequest{Resources: []kmsg.IncrementalAlterConfigsRequestResource{
		{ResourceType: resource.kind, ResourceName: resource.name, Configs: []kmsg.IncrementalAlterConfigsRequestResourceConfig{change}},
	}}
	s.must("alter "+name, func() int16 {
		return request[*kmsg.IncrementalAlterConfigsResponse](s.t, w, 1, req).Resources[0].ErrorCode
	})
}

// must repeats a step until it returns no error code: leaders and coordinators need a moment after a change.
func (s *toolSite) must(what string, step func() int16) {
	s.t.Helper()
	for deadline := time.Now().Add(time.Minute); ; time.Sleep(5 * time.Millisecond) {
		code := step()
		if code == 0 {
			return
		}
		if time.Now().After(deadline) {
			s.t.Fatalf("fixture: %s: error %d", what, code)
		}
	}
}

func (s *toolSite) populate() {
	if len(s.nodes) > 1 {
		s.createTopic("orders", []int32{1, 2}, []int32{2, 3}, []int32{3, 1})
		s.createTopic("payments", []int32{1, 3})
		s.reassign("orders", 1, 3, 2) // the same replicas in another order: the leader is no longer the preferred one
		s.reassign("payments", 0, 3, 1)
		s.alterConfig(s.wires[0], configResource{kmsg.ConfigResourceTypeTopic, "orders"}, "leader.replication.throttled.replicas", new("0:1"))
		s.alterConfig(s.wires[0], configResource{kmsg.ConfigResourceTypeBroker, "1"}, "leader.replication.throttled.rate", new("90000000"))
		return
	}
	w := s.wires[0]
	s.createTopic("orders", []int32{1}, []int32{1}, []int32{1})
	s.createTopic("orders.eu", []int32{1})
	s.createTopic("payments", []int32{1}, []int32{1})
	s.createTopic("app-store-changelog", []int32{1})
	s.alterConfig(w, configResource{kmsg.ConfigResourceTypeTopic, "orders"}, "max.message.bytes", new("2000000"))
	s.alterConfig(w, configResource{kmsg.ConfigResourceTypeBroker, "1"}, "log.cleaner.threads", new("2"))
	s.alterConfig(w, configResource{kmsg.ConfigResourceTypeBroker, ""}, "log.retention.ms", new("-1"))
	s.alterConfig(w, configResource{kmsg.ConfigResourceTypeGroupConfig, "audit"}, "consumer.heartbeat.interval.ms", new("6000"))
	s.populateSecurity()
	s.populateGroups()
}

// fixtureTime is the timestamp of the first record of each partition. The others follow at intervals of a day.
var fixtureTime = time.Date(2020, 1, 1, 0, 0, 0, 0, time.UTC)

// createTopic creates a topic with the replicas of each partition, and writes six records to each.
func (s *toolSite) createTopic(name string, replicas ...[]int32) {
	topic := kmsg.CreateTopicsRequestTopic{Topic: name, NumPartitions: -1, ReplicationFactor: -1}
	topic.Configs = []kmsg.CreateTopicsRequestTopicConfig{{Name: "retention.ms", Value: new("-1")}}
	for p, list := range replicas {
		topic.ReplicaAssignment = append(topic.ReplicaAssignment, kmsg.CreateTopicsRequestTopicReplicaAssignment{Partition: int32(p), Replicas: list})
	}
	s.must("create "+name, func() int16 {
		req := &kmsg.CreateTopicsRequest{TimeoutMillis: 30_000, Topics: []kmsg.CreateTopicsRequestTopic{topic}}
		return request[*kmsg.CreateTopicsResponse](s.t, s.wires[0], 5, req).Topics[0].ErrorCode
	})
	records := batch{producerID: -1, epoch: -1, sequence: -1, first: fixtureTime.UnixMilli()}
	for i := range int64(6) {
		records.records = append(records.records, kmsg.Record{
			Key: fmt.Appendf(nil, "k%d", i), Value: fmt.Appendf(nil, "v%d", i), TimestampDelta64: i * (24 * time.Hour).Milliseconds(),
		})
	}
	if len(s.nodes) > 1 {
		s.state() // a leader that has not yet seen the deletion of the previous topic would accept the records
	}
	for p, list := range replicas {
		s.must("produce to "+name, func() int16 {
			return request[*kmsg.ProduceResponse](s.t, s.wires[list[0]-1], 9, produceRequest(name, int32(p), records.bytes())).Topics[0].Partitions[0].ErrorCode
		})
	}
}

func (s *toolSite) reassign(topic string, partition int32, replicas ...int32) {
	req := kmsg.NewPtrAlterPartitionAssignmentsRequest()
	req.Topics = []kmsg.AlterPartitionAssignmentsRequestTopic{{Topic: topic, Partitions: []kmsg.AlterPartitionAssignmentsRequestTopicPartition{
		{Partition: partition, Replicas: replicas},
	}}}
	s.must("reassign "+topic, func() int16 {
		return request[*kmsg.AlterPartitionAssignmentsResponse](s.t, s.wires[0], 0, req).Topics[0].Partitions[0].ErrorCode
	})
}

func (s *toolSite) populateSecurity() {
	const literal, prefixed = kmsg.ACLResourcePatternTypeLiteral, kmsg.ACLResourcePatternTypePrefixed
	acls := &kmsg.CreateACLsRequest{}
	allow := func(kind kmsg.ACLResourceType, pattern kmsg.ACLResourcePatternType, name, principal, host string, operation kmsg.ACLOperation) {
		acls.Creations = append(acls.Creations, kmsg.CreateACLsRequestCreation{
			ResourceType: kind, ResourcePatternType: pattern, ResourceName: name, Principal: principal, Host: host, Operation: operation,
			PermissionType: kmsg.ACLPermissionTypeAllow,
		})
	}
	allow(kmsg.ACLResourceTypeTopic, literal, "orders", "User:alice", "*", kmsg.ACLOperationRead)
	allow(kmsg.ACLResourceTypeTopic, literal, "orders", "User:alice", "10.0.0.1", kmsg.ACLOperationRead)
	allow(kmsg.ACLResourceTypeTopic, literal, "orders", "User:alice", "*", kmsg.ACLOperationAll)
	allow(kmsg.ACLResourceTypeTopic, literal, "orders", "User:bob", "*", kmsg.ACLOperationWrite)
	allow(kmsg.ACLResourceTypeTopic, prefixed, "orders", "User:alice", "*", kmsg.ACLOperationDescribe)
	allow(kmsg.ACLResourceTypeTopic, literal, "*", "User:bob", "*", kmsg.ACLOperationDescribe)
	allow(kmsg.ACLResourceTypeGroup, literal, "audit", "User:alice", "*", kmsg.ACLOperationRead)
	allow(kmsg.ACLResourceTypeTransactionalId, literal, "tx", "User:bob", "*", kmsg.ACLOperationWrite)
	allow(kmsg.ACLResourceTypeCluster, literal, "kafka-cluster", "User:alice", "*", kmsg.ACLOperationAll)
	allow(kmsg.ACLResourceTypeCluster, literal, "kafka-cluster", "User:bob", "*", kmsg.ACLOperationIdempotentWrite)
	allow(kmsg.ACLResourceTypeTopic, literal, "orders", "User:eve", "*", kmsg.ACLOperationAll)
	acls.Creations[len(acls.Creations)-1].PermissionType = kmsg.ACLPermissionTypeDeny
	s.must("create ACLs", func() int16 { return request[*kmsg.CreateACLsResponse](s.t, s.wires[0], 3, acls).Results[0].ErrorCode })

	quotas := &kmsg.AlterClientQuotasRequest{}
	for _, entity := range [][]kmsg.AlterClientQuotasRequestEntryEntity{
		{{Type: "user", Name: new("alice")}},
		{{Type: "user"}},
		{{Type: "client-id", Name: new("app")}},
		{{Type: "user", Name: new("alice")}, {Type: "client-id", Name: new("app")}},
	} {
		quotas.Entries = append(quotas.Entries, kmsg.AlterClientQuotasRequestEntry{
			Entity: entity, Ops: []kmsg.AlterClientQuotasRequestEntryOp{{Key: "producer_byte_rate", Value: 9_000_000}},
		})
	}
	s.must("set quotas", func() int16 {
		return request[*kmsg.AlterClientQuotasResponse](s.t, s.wires[0], 1, quotas).Entries[0].ErrorCode
	})
	s.must("create a user", func() int16 {
		return request[*kmsg.AlterUserSCRAMCredentialsResponse](s.t, s.wires[0], 0, &kmsg.AlterUserSCRAMCredentialsRequest{
			Upsertions: []kmsg.AlterUserSCRAMCredentialsRequestUpsertion{
				{Name: "alice", Mechanism: 1, Iterations: 5000, Salt: []byte("salt"), SaltedPassword: bytes.Repeat([]byte{1}, 32)},
			},
		}).Results[0].ErrorCode
	})
}

// populateGroups creates a group of each kind. The groups live (classic) and modern (KIP-848) have a member that reads payments.
func (s *toolSite) populateGroups() {
	s.commit("audit", "orders", 2, 3, 1)
	s.commit("audit", "payments", 4)
	s.commit("shipping", "orders", 5)
	s.commit("live", "payments", 1, 2)
	s.commit("live", "orders", 1)
	s.joinClassic("live", "consumer")
	s.leaveClassic("connect-workers", s.joinClassic("connect-workers", "connect"))
	s.commit("modern", "payments", 3)
	join := kmsg.NewPtrConsumerGroupHeartbeatRequest()
	join.Group, join.MemberID, join.RebalanceTimeoutMillis = "modern", "member", 60_000
	join.SubscribedTopicNames, join.Topics = []string{"payments"}, []kmsg.ConsumerGroupHeartbeatRequestTopic{}
	s.must("join modern", func() int16 {
		resp := request[*kmsg.ConsumerGroupHeartbeatResponse](s.t, s.wires[0], 1, join)
		if resp.ErrorCode == 0 && (resp.Assignment == nil || len(resp.Assignment.Topics) == 0) {
			join.MemberEpoch = resp.MemberEpoch
			return -1
		}
		return resp.ErrorCode
	})
	for _, epoch := range []int32{0, -1} {
		heartbeat := streamsHeartbeatOf("app", "member", epoch, subtopology{SubtopologyID: "0", SourceTopics: []string{"orders"}})
		s.must("join and leave app", func() int16 {
			return request[*kmsg.StreamsGroupHeartbeatResponse](s.t, s.wires[0], 0, heartbeat).ErrorCode
		})
	}
	s.commit("app", "orders", 3, 3, 3)
	for _, group := range []string{"jobs", "mail"} {
		s.must("set the offsets of "+group, func() int16 {
			resp := request[*kmsg.AlterShareGroupOffsetsResponse](s.t, s.wires[0], 0, &kmsg.AlterShareGroupOffsetsRequest{
				GroupID: group, Topics: []kmsg.AlterShareGroupOffsetsRequestTopic{{
					Topic: "payments", Partitions: []kmsg.AlterShareGroupOffsetsRequestTopicPartition{{Partition: 0, StartOffset: 2}, {Partition: 1, StartOffset: 3}},
				}},
			})
			if resp.ErrorCode != 0 {
				return resp.ErrorCode
			}
			return resp.Topics[0].Partitions[0].ErrorCode
		})
	}
}

func (s *toolSite) clearGroups() {
	w := s.wires[0]
	for _, m := range request[*kmsg.DescribeGroupsResponse](s.t, w, 5, &kmsg.DescribeGroupsRequest{Groups: []string{"live"}}).Groups[0].Members {
		s.leaveClassic("live", m.MemberID)
	}
	leave := kmsg.NewPtrConsumerGroupHeartbeatRequest()
	leave.Group, leave.MemberID, leave.MemberEpoch = "modern", "member", -1
	request[kmsg.Response](s.t, w, 1, leave)
	deletion := &kmsg.DeleteGroupsRequest{}
	for _, g := range request[*kmsg.ListGroupsResponse](s.t, w, 5, &kmsg.ListGroupsRequest{}).Groups {
		deletion.Groups = append(deletion.Groups, g.Group)
	}
	request[kmsg.Response](s.t, w, 2, deletion)
}

// commit commits an offset for each of the first partitions of a topic.
func (s *toolSite) commit(group, topic string, offsets ...int64) {
	req := &kmsg.OffsetCommitRequest{Group: group, Generation: -1, Topics: []kmsg.OffsetCommitRequestTopic{{Topic: topic}}}
	for p, offset := range offsets {
		req.Topics[0].Partitions = append(req.Topics[0].Partitions, kmsg.OffsetCommitRequestTopicPartition{Partition: int32(p), Offset: offset, LeaderEpoch: int32(p) - 1})
	}
	s.must("commit for "+group, func() int16 {
		return request[*kmsg.OffsetCommitResponse](s.t, s.wires[0], 8, req).Topics[0].Partitions[0].ErrorCode
	})
}

// joinClassic adds a member whose session outlasts the test, and returns its ID.
func (s *toolSite) joinClassic(group, protocolType string) string {
	subscription := kmsg.ConsumerMemberMetadata{Topics: []string{"payments"}}
	assignment := kmsg.ConsumerMemberAssignment{Topics: []kmsg.ConsumerMemberAssignmentTopic{{Topic: "payments", Partitions: []int32{0, 1}}}}
	var joined *kmsg.JoinGroupResponse
	s.must("join "+group, func() int16 {
		joined = request[*kmsg.JoinGroupResponse](s.t, s.wires[0], 3, &kmsg.JoinGroupRequest{
			Group: group, SessionTimeoutMillis: 1_800_000, RebalanceTimeoutMillis: 60_000, ProtocolType: protocolType,
			Protocols: []kmsg.JoinGroupRequestProtocol{{Name: "range", Metadata: subscription.AppendTo(nil)}},
		})
		return joined.ErrorCode
	})
	s.must("sync "+group, func() int16 {
		return request[*kmsg.SyncGroupResponse](s.t, s.wires[0], 2, &kmsg.SyncGroupRequest{
			Group: group, Generation: joined.Generation, MemberID: joined.MemberID,
			GroupAssignment: []kmsg.SyncGroupRequestGroupAssignment{{MemberID: joined.MemberID, MemberAssignment: assignment.AppendTo(nil)}},
		}).ErrorCode
	})
	return joined.MemberID
}

func (s *toolSite) leaveClassic(group, member string) {
	s.must("leave "+group, func() int16 {
		return request[*kmsg.LeaveGroupResponse](s.t, s.wires[0], 2, &kmsg.LeaveGroupRequest{Group: group, MemberID: member}).ErrorCode
	})
}
