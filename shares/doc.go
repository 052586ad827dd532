// Package shares is the share coordinator as a pure state machine (KIP-932): it keeps what share groups have done with the records of each partition, for
// whoever leads that partition. Step turns an input into records of __share_group_state (Kafka's own formats), replies and timers. The package has no
// goroutine, lock, clock, file or randomness, and never sees a record of a topic nor a member of a group.
//
// Driven by package shard, one Machine for each partition of __share_group_state. What it is asked comes from leaders of partitions, which deliver records
// to members (package delivery), and from group coordinators, which say where a group begins (package groups/share). persister/ takes it there.
//
// The topic is not compacted. Each partition of a group has a snapshot, and updates that add to it. After some updates there is another snapshot, and what
// is older than the snapshots of all partitions is deleted.
//
// Read inputs.go for what can be asked, machine.go for how it is decided, and records.go for the log. batches.go puts snapshots and updates together.
package shares
