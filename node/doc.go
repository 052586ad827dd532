// Package node assembles one StreamBus process from its configuration: data directories, storage engines, metadata
// quorum, partitions, coordinators, and the Kafka and HTTP listeners. It keeps the broker's registration alive, and
// shuts the components down in order. It is the only package that imports all the others, and contains only what none
// of them can do alone.
//
// cmd/streambus drives it (Start, Wait, Stop), as do tests that run a whole node in their process. Read node.go first,
// for the order of startup, and then stop.go for the order of shutdown. settings.go maps the configuration to each
// component's options. directories.go and corruption.go handle missing, failed and corrupt data directories.
//
// Subpackages:
//
//   - internal/auth builds authentication from the configuration: sasl for listeners, admin for HTTP, cluster between
//     nodes, and the ldap and oidc clients. keyrefresh makes all nodes fetch their signing keys.
//   - internal/balancer executes the reassignment plans of package balance on the active controller.
//   - internal/datadirs identifies the log directories and the metadata directory by their contents.
//   - internal/eventlog logs broker, leader and ISR changes.
//   - internal/liveness keeps Metadata responses from naming a crashed broker, and probes brokers while there is no
//     controller.
//   - internal/monitor collects the cluster snapshot that package health evaluates.
//   - internal/multiplex carries many connections over one.
//   - internal/ownership implements the writer token, which keeps a clone of the cluster from writing to its object
//     store.
//   - internal/repairplan decides whether startup may repair a corrupt log directory from other brokers.
//   - internal/replicacheck compares and repairs replicas, on command and in the background.
//   - internal/stall detects stalled disks, hands over the node's roles, and bounds the steps of a shutdown.
//   - internal/startup serves the admin port during startup.
//   - internal/clustertest has the tests of whole nodes and clusters, which reach a node's components through inspect.go.
//   - internal/quorumtest is a controller without Raft, for component tests.
//   - internal/uptimetest ages a whole cluster in virtual time. internal/storehook gives its nodes object stores in memory.
package node
