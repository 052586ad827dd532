package forwarding

// The requests that a forwarding standby serves itself. Only their content decides, so its own tools are clients like any other.

import (
	"slices"

	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/streambus/streambus/broker/internal/standby"
	"github.com/streambus/streambus/controller"
	"github.com/streambus/streambus/security"
)

// IsReadLocally reports whether a request reads only the mirrors or this cluster's metadata, so that a switch does not affect it.
func IsReadLocally(req kmsg.Request) bool {
	switch kmsg.Key(req.Key()) {
	case kmsg.Fetch, kmsg.Metadata, kmsg.FindCoordinator, kmsg.DescribeTopicPartitions, kmsg.DescribeConfigs, kmsg.DescribeACLs,
		kmsg.DescribeClientQuotas, kmsg.DescribeLogDirs, kmsg.ListPartitionReassignments, kmsg.DescribeProducers, kmsg.DescribeQuorum,
		kmsg.ListConfigResources, kmsg.DescribeUserSCRAMCredentials, kmsg.DescribeDelegationToken:
		return true
	}
	return standby.AlwaysServed(req)
}

// IsLocal reports whether a request runs its usual handler. A change does so only if all that it names belongs to this cluster, so that the
// link will not undo it: nodes, replicas, logins, topics of lost records, and the configs and ACLs that are not copied.
func IsLocal(source Source, image *controller.Image, req kmsg.Request) bool {
	switch req := req.(type) {
	case *kmsg.ElectLeadersRequest, *kmsg.AlterPartitionAssignmentsRequest, *kmsg.AlterReplicaLogDirsRequest, *kmsg.UpdateFeaturesRequest,
		*kmsg.AddRaftVoterRequest, *kmsg.RemoveRaftVoterRequest, *kmsg.UnregisterBrokerRequest, *kmsg.UnregisterControllerRequest,
		*kmsg.AlterUserSCRAMCredentialsRequest, *kmsg.CreateDelegationTokenRequest, *kmsg.RenewDelegationTokenRequest, *kmsg.ExpireDelegationTokenRequest:
		return true
	case *kmsg.AlterConfigsRequest:
		return all(req.Resources, func(r kmsg.AlterConfigsRequestResource) bool {
			return isOwnResource(image, r.ResourceType, r.ResourceName)
		})
	case *kmsg.IncrementalAlterConfigsRequest:
		isKept := func(c kmsg.IncrementalAlterConfigsRequestResourceConfig) bool { return !source.OwnsConfig(c.Name) }
		return all(req.Resources, func(r kmsg.IncrementalAlterConfigsRequestResource) bool {
			return isOwnResource(image, r.ResourceType, r.ResourceName) || r.ResourceType == kmsg.ConfigResourceTypeTopic && all(r.Configs, isKept)
		})
	case *kmsg.DeleteACLsRequest:
		return all(req.Filters, func(f kmsg.DeleteACLsRequestFilter) bool { return matchesOnlyOwnACLs(source, image, f) })
	case *kmsg.DeleteTopicsRequest:
		if req.Version < 6 {
			return all(req.TopicNames, func(name string) bool { return keepsLost(image, name) })
		}
		return all(req.Topics, func(t kmsg.DeleteTopicsRequestTopic) bool {
			if byID, ok := image.TopicByID(t.TopicID); ok {
				return byID.KeepsLost()
			}
			return keepsLost(image, textOf(t.Topic))
		})
	case *kmsg.ListOffsetsRequest:
		return all(req.Topics, func(t kmsg.ListOffsetsRequestTopic) bool { return keepsLost(image, t.Topic) })
	case *kmsg.OffsetForLeaderEpochRequest:
		return all(req.Topics, func(t kmsg.OffsetForLeaderEpochRequestTopic) bool { return keepsLost(image, t.Topic) })
	}
	return IsReadLocally(req)
}

func all[T any](items []T, is func(T) bool) bool {
	return !slices.ContainsFunc(items, func(item T) bool { return !is(item) })
}

func keepsLost(image *controller.Image, topic string) bool {
	t, ok := image.Topic(topic)
	return ok && t.KeepsLost()
}

func isOwnResource(image *controller.Image, kind kmsg.ConfigResourceType, name string) bool {
	switch kind {
	case kmsg.ConfigResourceTypeBroker, kmsg.ConfigResourceTypeBrokerLogger, kmsg.ConfigResourceTypeClientMetrics:
		return true
	}
	return kind == kmsg.ConfigResourceTypeTopic && keepsLost(image, name)
}

// matchesOnlyOwnACLs is false for a filter without matches, which may be meant for an ACL that is not copied yet.
func matchesOnlyOwnACLs(source Source, image *controller.Image, f kmsg.DeleteACLsRequestFilter) (matches bool) {
	filter := security.Filter{
		Resource: f.ResourceType, Name: f.ResourceName, Pattern: f.ResourcePatternType,
		Principal: f.Principal, Host: f.Host, Operation: f.Operation, Permission: f.PermissionType,
	}
	for a := range image.Rules().All() {
		if !filter.Matches(a) {
			continue
		}
		if source.OwnsACL(a) {
			return false
		}
		matches = true
	}
	return matches
}
