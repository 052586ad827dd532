// Package share implements share group membership (KIP-932): members, their assignments, and the group's records in
// __consumer_offsets, in Kafka's formats. A Group reports its decisions to a machine.Step. It is pure; partition
// leaders track record delivery (package coordinator/shares/delivery). Package groups routes requests, timers and results to it.
//
// Members can share a partition, so assignments apply without revocation. A partition is assigned only after its share
// coordinator has initialized the start offset (InitializeShareGroupState). The group sends that request, and persists
// which partitions are initialized.
//
// It matches Kafka 4.4.0, except that a joining member gets its assignment with the first heartbeat instead of the
// second.
//
// Read inputs.go, group.go, then heartbeat.go and states.go. admin_offsets.go changes a group's offsets, and records.go
// defines the records.
package share
