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
// README.md has the map of the files and the order of the locks. Read partition.go first, for the state of a replica.
//
// Package replication decides the high watermark and the ISR. Package interbroker sends requests to other nodes. In internal, ackclaim
// decides when acks=1 needs the controller, cleanup delays the removal of records, validate checks batches, slowdisk compares disks, and
// worker runs background work.
package partition
