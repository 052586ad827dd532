// Package streams implements streams groups (KIP-1071): members, the topology, task assignment, and the group's records
// in __consumer_offsets, in Kafka's formats. A Group reports its decisions to a machine.Step. It is pure, and does not
// handle committed offsets. Package groups routes requests and timers to it; the broker creates the internal topics
// that a heartbeat's response lists.
//
// It works like package consumer, with tasks instead of partitions. The first member supplies the topology. The task
// counts and missing topics are recomputed when a topic changes.
//
// It matches Kafka 4.4.0, with these exceptions:
//
//   - The assignment is resent to a member that reports different tasks.
//   - A static member may rejoin with the same ID and epoch 0 without leaving. Kafka returns UNRELEASED_INSTANCE_ID.
//   - A member's previous epoch is kept until its epoch changes, and it can immediately regain tasks that it just
//     revoked.
//   - Copartitioned repartition topics are compared only with each other, not with all topics of fixed size.
//
// Read inputs.go, topology.go, configure.go and group.go, then heartbeat.go, whose steps are validate.go, target.go and
// reconcile.go.
package streams
