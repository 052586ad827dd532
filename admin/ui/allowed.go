package ui

import (
	"slices"

	v1 "github.com/streambus/streambus/admin/api/streambus/v1"
)

// allowed holds the user's authorized operations. A page offers only these actions, and the broker rejects requests for any others.
type allowed struct {
	known                       bool // else everything is offered
	cluster, anyTopic           []string
	topics, groups, transaction map[string][]string
}

// allowed queries the user's authorized operations on the cluster and the given topics.
func (v *visit) allowed(topics ...string) allowed {
	return v.allowedWith(&v1.ListOperationsRequest{Topics: topics})
}

// allowedWith is like allowed, but also covers groups and transactional ids. A page makes one request for all its rows.
func (v *visit) allowedWith(request *v1.ListOperationsRequest) allowed {
	found, err := invokeWithTimeout[*v1.ListOperationsResponse](v, v1.AccessServiceListOperationsProcedure, request)
	if err != nil {
		return allowed{}
	}
	a := allowed{known: true, cluster: found.Cluster, anyTopic: found.AnyTopic, topics: map[string][]string{}, groups: map[string][]string{}, transaction: map[string][]string{}}
	for _, t := range found.Topics {
		a.topics[t.Topic] = t.Operations
	}
	for _, g := range found.Groups {
		a.groups[g.Group] = g.Operations
	}
	for _, t := range found.TransactionalIds {
		a.transaction[t.TransactionalId] = t.Operations
	}
	return a
}

// with reports whether an operation on a topic is authorized. The methods below do the same for other resources.
func (a allowed) with(topic, operation string) bool {
	if protectedTopics[topic] != "" && (operation == "WRITE" || operation == "ALTER" || operation == "DELETE") {
		return false
	}
	return !a.known || slices.Contains(a.topics[topic], operation)
}

func (a allowed) withAnyTopic(operation string) bool {
	return !a.known || slices.Contains(a.anyTopic, operation)
}

func (a allowed) withCluster(operation string) bool {
	return !a.known || slices.Contains(a.cluster, operation)
}

func (a allowed) withGroup(group, operation string) bool {
	return !a.known || slices.Contains(a.groups[group], operation)
}

func (a allowed) withTransaction(id, operation string) bool {
	return !a.known || slices.Contains(a.transaction[id], operation)
}

// abortsHanging reports whether the user may write transaction markers, for which Kafka accepts either permission.
func (a allowed) abortsHanging() bool {
	return a.withCluster("ALTER") || a.withCluster("CLUSTER_ACTION")
}

func (a allowed) createsTopics() bool { return a.withCluster("CREATE") || a.withAnyTopic("CREATE") }
