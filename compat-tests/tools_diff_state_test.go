package compat

import (
	"cmp"
	"fmt"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kmsg"
)

// toolState is everything that a tool can change, one sorted line per fact. It omits IDs, epochs and addresses, so that two clusters
// with the same history have equal states.
type toolState []string

// changesFrom lists the facts that were removed (-) and added (+) since an earlier state.
func (s toolState) changesFrom(before toolState) []string {
	var changes []string
	for _, fact := range before {
		if !slices.Contains(s, fact) {
			changes = append(changes, "- "+fact)
		}
	}
	for _, fact := range s {
		if !slices.Contains(before, fact) {
			changes = append(changes, "+ "+fact)
		}
	}
	return changes
}

// request sends a request of this version and returns its response.
func request[R kmsg.Response](t testing.TB, w *wire, version int16, req kmsg.Request) R {
	t.Helper()
	req.SetVersion(version)
	return w.must(t, req).(R)
}

// state reads the cluster's state once no reassignment is active, all replicas are in sync and all nodes agree.
func (s *toolSite) state() toolState {
	s.t.Helper()
	for deadline := time.Now().Add(waitTimeout); ; time.Sleep(10 * time.Millisecond) {
		r := &stateReader{toolSite: s}
		r.read()
		if r.pending == "" {
			slices.Sort(r.facts)
			return r.facts
		}
		if time.Now().After(deadline) {
			s.t.Fatalf("the cluster does not settle: %s", r.pending)
		}
	}
}

// stateReader makes one attempt to read a state.
type stateReader struct {
	*toolSite
	facts   toolState
	pending string // why the state is not final yet
}

func (r *stateReader) add(format string, args ...any) {
	r.facts = append(r.facts, fmt.Sprintf(format, args...))
}

func (r *stateReader) check(what string, code int16) {
	if code != 0 {
		r.pending = fmt.Sprintf("%s: error %d", what, code)
	}
}

func (r *stateReader) read() {
	// The active controller responds only after it has committed all earlier changes.
	if len(r.reassignments()) > 0 {
		r.pending = "a reassignment is active"
	}
	var agreed toolState
	for i, w := range r.wires {
		r.facts = nil
		topics := r.readTopics(w)
		r.readConfigs(w, topics)
		r.readACLs(w)
		r.readQuotas(w)
		r.readUsers(w)
		r.readFeatures(w)
		slices.Sort(r.facts)
		if i > 0 && !slices.Equal(agreed, r.facts) {
			r.pending = fmt.Sprintf("nodes disagree: %q", r.facts.changesFrom(agreed))
		}
		agreed = r.facts
	}
	for i, w := range r.wires {
		r.readConfig(w, configResource{kmsg.ConfigResourceTypeBroker, fmt.Sprint(i + 1)}, kmsg.ConfigSourceDynamicBrokerConfig)
		r.readGroups(w)
	}
}

func (r *stateReader) readTopics(w *wire) (names []string) {
	for _, topic := range r.topics(w) {
		name := *topic.Topic
		r.add("topic %s has %d partitions", name, len(topic.Partitions))
		if topic.IsInternal {
			continue
		}
		names = append(names, name)
		for _, p := range topic.Partitions {
			if p.Leader < 1 || len(p.ISR) != len(p.Replicas) {
				r.pending = fmt.Sprintf("%s-%d has leader %d and ISR %d", name, p.Partition, p.Leader, p.ISR)
				continue
			}
			r.add("partition %s-%d: leader %d, replicas %d, offsets %d to %d", name, p.Partition, p.Leader, p.Replicas,
				r.offset(name, p, -2), r.offset(name, p, -1))
		}
	}
	return names
}

func (r *stateReader) offset(topic string, p kmsg.MetadataResponseTopicPartition, timestamp int64) int64 {
	req := kmsg.NewPtrListOffsetsRequest()
	req.Topics = []kmsg.ListOffsetsRequestTopic{{Topic: topic, Partitions: []kmsg.ListOffsetsRequestTopicPartition{
		{Partition: p.Partition, CurrentLeaderEpoch: -1, Timestamp: timestamp},
	}}}
	result := request[*kmsg.ListOffsetsResponse](r.t, r.wires[p.Leader-1], 7, req).Topics[0].Partitions[0]
	r.check("offset of "+topic, result.ErrorCode)
	return result.Offset
}

type configResource struct {
	kind kmsg.ConfigResourceType
	name string
}

// dynamicSources are the sources of the configs that were set on a resource itself.
var dynamicSources = map[kmsg.ConfigResourceType]kmsg.ConfigSource{
	kmsg.ConfigResourceTypeTopic:         kmsg.ConfigSourceDynamicTopicConfig,
	kmsg.ConfigResourceTypeBroker:        kmsg.ConfigSourceDynamicDefaultBrokerConfig,
	kmsg.ConfigResourceTypeClientMetrics: kmsg.ConfigSourceClientMetricsConfig,
	kmsg.ConfigResourceTypeGroupConfig:   kmsg.ConfigSourceGroupConfig,
}

func (r *stateReader) readConfigs(w *wire, topics []string) {
	resources := r.clusterResources(w)
	for _, name := range topics {
		resources = append(resources, configResource{kmsg.ConfigResourceTypeTopic, name})
	}
	for _, resource := range resources {
		r.readConfig(w, resource, dynamicSources[resource.kind])
	}
}

func (r *stateReader) readConfig(w *wire, resource configResource, source kmsg.ConfigSource) {
	configs, code := r.configs(w, resource, source)
	r.check("configs of "+resource.name, code)
	for name, value := range configs {
		r.add("config of %v %q: %s=%s", resource.kind, resource.name, name, value)
	}
}

func (r *stateReader) readACLs(w *wire) {
	req := &kmsg.DescribeACLsRequest{
		ResourceType: kmsg.ACLResourceTypeAny, ResourcePatternType: kmsg.ACLResourcePatternTypeAny,
		Operation: kmsg.ACLOperationAny, PermissionType: kmsg.ACLPermissionTypeAny,
	}
	for _, resource := range request[*kmsg.DescribeACLsResponse](r.t, w, 3, req).Resources { // none without an authorizer
		for _, a := range resource.ACLs {
			r.add("ACL on %v %v %q: %v %q from %q to %v", resource.ResourcePatternType, resource.ResourceType, resource.ResourceName,
				a.PermissionType, a.Principal, a.Host, a.Operation)
		}
	}
}

func (r *stateReader) readQuotas(w *wire) {
	for _, entry := range r.quotas(w) {
		var entity []string
		for _, e := range entry.Entity {
			if e.Name == nil {
				entity = append(entity, "default "+e.Type)
			} else {
				entity = append(entity, fmt.Sprintf("%s %q", e.Type, *e.Name))
			}
		}
		slices.Sort(entity)
		for _, v := range entry.Values {
			r.add("quota of %s: %s=%v", strings.Join(entity, ", "), v.Key, v.Value)
		}
	}
}

func (r *stateReader) readUsers(w *wire) {
	for _, user := range r.users(w) {
		for _, c := range user.CredentialInfos {
			r.add("SCRAM user %q: mechanism %d, %d iterations", user.User, c.Mechanism, c.Iterations)
		}
	}
}

func (r *stateReader) readFeatures(w *wire) {
	req := &kmsg.ApiVersionsRequest{ClientSoftwareName: "compat", ClientSoftwareVersion: "1"}
	for _, f := range request[*kmsg.ApiVersionsResponse](r.t, w, 4, req).FinalizedFeatures {
		r.add("feature %s=%d", f.Name, f.MaxVersionLevel)
	}
}

func (r *stateReader) readGroups(w *wire) {
	listed := request[*kmsg.ListGroupsResponse](r.t, w, 5, &kmsg.ListGroupsRequest{})
	r.check("groups", listed.ErrorCode)
	for _, g := range listed.Groups {
		if strings.HasPrefix(g.Group, "console-consumer-") { // a random name, and no offsets
			continue
		}
		r.add("group %q: %s, protocol type %q, empty: %t", g.Group, g.GroupType, g.ProtocolType, g.GroupState == "Empty")
		if strings.EqualFold(g.GroupType, "share") {
			r.readShareOffsets(w, g.Group)
			continue
		}
		fetched := request[*kmsg.OffsetFetchResponse](r.t, w, 7, &kmsg.OffsetFetchRequest{Group: g.Group})
		r.check("offsets of "+g.Group, fetched.ErrorCode)
		for _, topic := range fetched.Topics {
			if !slices.ContainsFunc(r.facts, func(fact string) bool { return strings.HasPrefix(fact, "topic "+topic.Topic+" ") }) {
				r.pending = "the offsets of the deleted topic " + topic.Topic + " remain"
			}
			for _, p := range topic.Partitions {
				r.add("offset of group %q for %s-%d: %d", g.Group, topic.Topic, p.Partition, p.Offset)
			}
		}
	}
}

func (r *stateReader) readShareOffsets(w *wire, group string) {
	req := &kmsg.DescribeShareGroupOffsetsRequest{Groups: []kmsg.DescribeShareGroupOffsetsRequestGroup{{GroupID: group}}}
	described := request[*kmsg.DescribeShareGroupOffsetsResponse](r.t, w, 0, req).Groups[0]
	r.check("offsets of "+group, described.ErrorCode)
	for _, topic := range described.Topics {
		for _, p := range topic.Partitions {
			r.check("offsets of "+group, p.ErrorCode)
			r.add("offset of share group %q for %s-%d: %d", group, topic.Topic, p.Partition, p.StartOffset)
		}
	}
}

// The methods below serve both the state and its removal.

func (s *toolSite) topics(w *wire) []kmsg.MetadataResponseTopic {
	return request[*kmsg.MetadataResponse](s.t, w, 12, &kmsg.MetadataRequest{}).Topics
}

func (s *toolSite) reassignments() []kmsg.ListPartitionReassignmentsResponseTopic {
	return request[*kmsg.ListPartitionReassignmentsResponse](s.t, s.wires[0], 0, kmsg.NewPtrListPartitionReassignmentsRequest()).Topics
}

// clusterResources lists the resources with configs that belong to no topic or single broker.
func (s *toolSite) clusterResources(w *wire) []configResource {
	resources := []configResource{{kmsg.ConfigResourceTypeBroker, ""}}
	req := &kmsg.ListConfigResourcesRequest{ResourceTypes: []int8{int8(kmsg.ConfigResourceTypeClientMetrics), int8(kmsg.ConfigResourceTypeGroupConfig)}}
	for _, r := range request[*kmsg.ListConfigResourcesResponse](s.t, w, 1, req).ConfigResources {
		resources = append(resources, configResource{kmsg.ConfigResourceType(r.Type), r.Name})
	}
	return resources
}

func (s *toolSite) configs(w *wire, resource configResource, source kmsg.ConfigSource) (map[string]string, int16) {
	req := &kmsg.DescribeConfigsRequest{Resources: []kmsg.DescribeConfigsRequestResource{{ResourceType: resource.kind, ResourceName: resource.name}}}
	described := request[*kmsg.DescribeConfigsResponse](s.t, w, 4, req).Resources[0]
	configs := map[string]string{}
	for _, c := range described.Configs {
		if c.Source == source {
			configs[c.Name] = *cmp.Or(c.Value, new("(sensitive)"))
		}
	}
	return configs, described.ErrorCode
}

func (s *toolSite) quotas(w *wire) []kmsg.DescribeClientQuotasResponseEntry {
	return request[*kmsg.DescribeClientQuotasResponse](s.t, w, 1, &kmsg.DescribeClientQuotasRequest{}).Entries
}

func (s *toolSite) users(w *wire) []kmsg.DescribeUserSCRAMCredentialsResponseResult {
	return request[*kmsg.DescribeUserSCRAMCredentialsResponse](s.t, w, 0, &kmsg.DescribeUserSCRAMCredentialsRequest{}).Results
}
