// Package partition implements the replicas of this node: appends, reads, offset lookups, acknowledgements and
// replication. It connects the logs (package log) with the pure decisions of package replication. A Partition is one
// replica, like Kafka's Partition. The Manager, like Kafka's ReplicaManager, owns all of them and updates them when the
// metadata image changes. A fetcher is Kafka's ReplicaFetcherThread.
//
// The package is driven by the broker's connections (Append, Read, Wait), the coordinators (coordinator.go), the
// storage engine's writer and syncer (Partition.onLogUpdate), and the metadata watcher (Manager.Apply). It does not
// decode client requests, and it holds no lock while it runs their callbacks. A few fetchers per leader node replicate
// all followed partitions. An idle partition has no goroutine and no timer, so a node can have ten thousand of them.
//
// A log has three positions instead of one log end offset: written, in the file, and flushed (kafkaproto.Positions). A
// branch under planted.Is is a bug that only the simulator can enable.
//
// Read partition.go first, for the state and its locks. Then:
//
//   - Produce: append.go (Partition.Append lists the steps), admission.go (when a write is accepted), acks.go and flush.go.
//   - Fetch: read.go and waiter.go.
//   - A change of leader: apply.go, then becomeLeader in partition.go and becomeFollower in following.go. While a
//     partition has no leader: log_reports.go. Before a planned change: handover.go.
//   - ISR changes: insync.go and proposals.go.
//   - Followers: fetchers.go, fetch_cycle.go, fetch_response.go and following_truncate.go.
//   - Serving without a controller: authority.go.
//   - The object store: tiering.go, store_wait.go and stray_references.go.
//
// Package internal/slowdisk decides whether a log directory is far slower than its peers.
//
// Package replication decides the high watermark and the ISR. Package interbroker sends requests to other nodes.
package partition
