// Package objstore provides Put, Get, List and Delete on S3, Google Cloud Storage, Azure Blob Storage or a directory. Every Put is
// conditional: it creates a new object or replaces a given version, so two writers cannot overwrite each other. Get reads ranges.
//
// The package is independent of logs and manifests, which belong to package tier. Start with store.go, which has the retries, and list.go.
// Every loop over objects or partitions uses transfers.go; gate.go and watchdog.go limit the number and the duration of requests.
// The backends are s3.go, gcs.go, azure.go and dir.go; mem.go is an in-memory backend with fault injection for tests and the simulator.
//
// Its users are the subfolders tier (tiered storage) and diskless, and the top-level packages backup and iceberg. They share timeline,
// which separates the histories of a cluster.
package objstore
