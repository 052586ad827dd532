// Package consumer implements consumer groups (KIP-848): members, the target assignment, reconciliation, and the
// group's records in __consumer_offsets, in Kafka's formats. A Group reports its decisions to a machine.Step. It is
// pure, and does not handle committed offsets. Package groups routes requests and timers to it.
//
// The group epoch increases when a member, subscription or topic changes. The assignment epoch (targetEpoch) is the
// group epoch for which the target was computed. A member's epoch advances to it once the member has revoked the
// partitions that it lost.
//
// It matches Kafka 4.4.0, with these exceptions:
//
//   - A new regular expression is resolved before the response, unless there are very many topics.
//   - A static member may rejoin with the same ID and epoch 0 without leaving. Kafka returns UNRELEASED_INSTANCE_ID.
//   - A member's previous epoch is kept until its epoch changes.
//   - A tied assignor vote goes to the first in group.consumer.assignors. Kafka uses hash map order.
//
// Read inputs.go and group.go, then heartbeat.go, whose steps are validate.go, patterns.go, target.go and reconcile.go.
// The last explains the protocol with an example. classic_*.go handle members that use the classic protocol.
package consumer
