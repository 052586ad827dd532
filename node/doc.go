// Package node assembles one StreamBus process from its configuration: data directory, storage engine, metadata quorum,
// partitions, Kafka listeners, admin listener; it keeps the broker's registration alive and takes everything down again in
// order. It is the only package that imports all the others, and contains only what none of them can do itself.
//
// cmd/streambus drives it (Start, Wait, Stop), and so do tests that want a whole node in their process. Read node.go
// first; settings.go maps configuration to the options of each part.
//
// Subpackages:
//   - internal/auth builds authentication from the configuration: sasl for listeners, admin for HTTP, cluster between nodes, and
//     the ldap and oidc clients.
//   - internal/balancer executes the reassignment plans of package balance on the active controller.
//   - internal/eventlog logs broker, leader and ISR changes.
//   - internal/liveness keeps Metadata responses from naming a crashed broker, and probes brokers while there is no controller.
//   - internal/monitor collects the cluster snapshot that package health evaluates.
//   - internal/ownership holds the writer token, which keeps a clone of the cluster from writing to its object store.
//   - internal/repairplan decides whether a start may repair a corrupt log directory from other brokers.
//   - internal/replicacheck compares and repairs replicas, on command and in the background.
//   - internal/stall detects stalled disks, hands over the node's roles, and bounds the steps of a shutdown.
//   - internal/startup serves the admin port during the start.
//   - internal/quorumtest is a controller without Raft, for component tests.
package node
