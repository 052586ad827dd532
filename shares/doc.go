// Package shares is the share coordinator as a pure state machine (KIP-932). It persists the delivery state of each share partition. Step
// turns an input into __share_group_state records (in Kafka's formats), responses and timers. The package has no goroutine, lock, clock, file
// or randomness, and never sees user records or group members.
//
// Package shard runs one Machine per partition of __share_group_state. Requests arrive through persister/ from partition leaders (package
// delivery) and from group coordinators, which set start offsets (package groups/share).
//
// The topic is not compacted. Each share partition has a snapshot followed by updates, and periodically a new snapshot. Records older than
// every share partition's latest snapshot are deleted.
//
// Read inputs.go, machine.go and records.go. batches.go merges snapshots and updates.
//
// On a partition's leader, package leader drives the acquisition state of package delivery, and package letters writes
// dead-letter queues.
package shares
