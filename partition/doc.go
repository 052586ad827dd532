// Package partition implements the replicas of this node: append, read, offsets, the high watermark, and waiting for it. It connects
// the logs (package log) with the decisions of package replication. A Partition is one replica; the Manager has all of them, and
// changes them as the metadata image changes.
//
// It does not know the wire protocol, and it holds no lock while it calls back. Its callers are the broker's connections (Append,
// Read, Wait), coordinators (coordinator.go), the storage engine's writer and syncer (Partition.logMoved), and the quorum's watcher
// (Manager.Apply). Partitions that other nodes lead are fetched by a few goroutines for each of these nodes, whatever the number of
// partitions. An idle partition has no goroutine and no timer, so a node can have ten thousand of them.
//
// Read partition.go first (the state and its locks), then append.go and acks.go for appends, read.go for reads, and apply.go for how
// partitions are opened and deleted; insync.go for how a leader changes its ISR, following.go and fetch_lane.go for followers.
//
// Package internal/slowdisk decides whether a log directory is far slower than its peers.
package partition
