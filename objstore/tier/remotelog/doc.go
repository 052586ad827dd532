// Package remotelog uploads logs to an object store and reads them back. It is the counterpart of Kafka's
// RemoteLogManager (KIP-405), and performs the I/O for the decisions of package tier.
//
// A node has one Carrier, the remote log manager. For each tiered log that the node leads there is a Lead, which plays
// the role of Kafka's per-partition copy and expiration tasks. The Lead drives the log's tier.Machine: it offers
// complete segments, executes the actions, and retries failures. Package partition creates it and implements its
// Source.
//
// Reads never block on the store. Missing ranges are downloaded in the background, Source.Arrived signals their
// arrival, and cache.go keeps them for other readers. A Carrier writes and deletes only in its own timeline, and reads
// inherited objects from its ancestors.
//
// Read carrier.go first, then lead.go, manifest.go and upload.go for uploads, and read.go for reads. check.go verifies
// objects before their local records are deleted, and audit.go periodically. forget.go and sweep.go delete whole logs, and
// foreign.go handles a manifest that a clone of the cluster has written. clock.go has the clocks, and jobs.go reports progress.
package remotelog
