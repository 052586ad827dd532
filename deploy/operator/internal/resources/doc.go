// Package resources reconciles KafkaTopic and KafkaUser resources, of the API group streambus.io and of Strimzi's, through the Kafka protocol.
// It changes only the topics and users that a resource names, and never deletes one because no resource names it.
//
// Start with reconciler.go and deletion.go, the life cycle that both kinds share. topic.go and user.go apply a spec, and watch.go runs the
// controllers.
//
// The process can end at any step, because Kubernetes holds all state:
//   - A resource is claimed for this cluster before the first change in the cluster.
//   - It owns a topic or user while it is claimed, and its status has the topic ID or the user name.
//   - A deletion is in the schedule before the finalizer is removed.
//   - A user's name is recorded before it gets any rights, and its password before it becomes valid.
//   - A topic's ID is recorded after the spec applies. An interruption can thus keep a topic, but cannot delete the wrong one.
//
// Resources are unstructured, so that one reconciler serves all groups and versions, and notices fields that it does not know.
package resources
