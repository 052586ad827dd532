// Package groups is the group coordinator as a pure state machine: groups and their committed offsets. Step turns an input into
// __consumer_offsets records (in Kafka's formats), responses and timers. Only Replay changes persistent state, both while loading and in
// operation. The package has no goroutine, lock, clock, file or randomness: inputs carry times and new IDs.
//
// Each group type has its own package: classic, consumer, share and streams. They share one ID namespace and the offset storage. All but
// classic groups replay their records within the Step that produces them, because the rest of the Step depends on them.
//
// Package shard runs one Machine per partition of __consumer_offsets. A Machine sees the cluster only through Metadata.
//
// Read inputs.go for requests and responses, kind.go for the interface of a group type, then machine.go. members.go routes member requests,
// offsets_* handle offsets, group_* admin requests, and records.go and replay.go the log.
//
// Shared subpackages:
//   - assign has the server-side assignors.
//   - epochs has the member epochs that consumer, share and streams groups have in common.
//   - format encodes the records of those three group types.
//   - topics is the coordinator's view of topic metadata, and cluster implements it on the metadata image.
package groups
