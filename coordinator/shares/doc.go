// Package shares is the share coordinator as a pure state machine (KIP-932). It persists the delivery state of each
// share partition, which is one topic partition as consumed by one share group. Step turns an input into
// __share_group_state records (in Kafka's formats), responses and timers. The package has no goroutine, lock, clock,
// file or randomness, and never sees user records or group members.
//
// Package coordinator runs one Machine per partition of __share_group_state. Requests come from partition leaders, and from
// group coordinators, which set start offsets (package groups/share).
//
// The topic is not compacted. Each share partition has a snapshot followed by updates, and periodically a new snapshot.
// Records older than every share partition's latest snapshot are deleted.
//
// The subpackages implement the side of the partition leader:
//
//   - delivery: the acquisition state of one share partition, as a pure state machine.
//   - leader: drives delivery with log reads, timers and writes to the share coordinator.
//   - deadletter: writes the dead-letter queue.
//   - persister: routes requests to share coordinators.
//   - internal/ranges: the list that holds large states, here and in delivery.
//
// Read inputs.go, machine.go and records.go. batches.go merges snapshots and updates.
package shares
