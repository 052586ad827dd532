// Package groups is the group coordinator as a pure state machine: groups and their committed offsets. It corresponds
// to Kafka's GroupCoordinatorShard. Step turns an input into __consumer_offsets records (in Kafka's formats), responses
// and timers. Only Replay changes persistent state, both while loading and in operation. The package has no goroutine,
// lock, clock, file or randomness: inputs carry times and new IDs.
//
// Package coordinator runs one Machine per partition of __consumer_offsets, and holds back each response until the records
// before it are committed. A Machine sees the cluster only through Metadata.
//
// Each group type has its own subpackage. The types share one ID namespace and the offset storage. All but classic
// groups apply their records within the Step that produces them, because the rest of the Step depends on them.
//
//   - classic: the JoinGroup and SyncGroup rebalance protocol.
//   - consumer: the consumer rebalance protocol (KIP-848).
//   - share: the membership of share groups (KIP-932).
//   - streams: the Streams rebalance protocol (KIP-1071).
//
// The other subpackages support them: assign has the server-side assignors, epochs the common epoch checks and records,
// format the record codec, and topics and cluster the view of the cluster metadata.
//
// Read inputs.go for requests and responses, kind.go for the interface of a group type, then machine.go. members.go
// routes member requests, offsets_* handle offsets, group_* admin requests, and records.go and replay.go the log.
package groups
