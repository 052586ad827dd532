// Package carrier uploads logs to an object store and reads them back, as package tier decides. A node has one Carrier, and a Lead for each tiered
// log that it leads. The Lead drives the log's tier.Machine: it offers segments, executes the actions, and retries failures.
//
// Reads never block on the store. Missing ranges are fetched in the background, Source.Arrived signals their arrival, and cache.go keeps them for
// other readers. A Carrier writes and deletes only in its own timeline, and reads inherited objects from its ancestors.
//
// Read carrier.go first, then lead.go, manifest.go and upload.go for uploads, and read.go for reads.
package carrier
