// Package replication makes the decisions of partition replication: how far the high watermark may advance, when an
// append is acknowledged, which replicas are in the ISR, and where a follower truncates its log. In Kafka, this logic
// is in Partition, Replica and AbstractFetcherThread.
//
// The package is pure: its inputs are offsets, epochs and times, and its outputs are decisions. It never waits, locks,
// reads a clock or touches a log. Package partition drives it with the log positions that the storage engine and the
// followers' fetches report.
//
// Kafka has one log end offset per replica. StreamBus has three positions (kafkaproto.Positions): written, in the file,
// and flushed. Followers fetch up to the written one. The topic's flush policy selects which of the other two is the
// replica's counted offset, on which acknowledgements and the high watermark depend (countedOffset).
//
// A branch under planted.Is is a bug that only the simulator can enable. Skip it when reading.
//
// Read leader.go first, for the high watermark. Then:
//
//   - acks.go decides when an append is acknowledged.
//   - adaptive.go decides when replication protects a record, so that it counts before it is synced.
//   - isr.go decides which replicas leave and join the ISR.
//   - follower.go decides what a follower fetches, and how it handles the response.
//   - epochs.go finds the offset at which two logs diverge.
//   - authority.go decides whether a leader may serve while the controller is unreachable.
//   - nearest.go selects the follower from which a consumer reads.
package replication
