// Package objstore keeps objects in S3, Google Cloud Storage, Azure Blob Storage or a directory, by four calls: Put, Get, List and Delete. Every
// Put has a condition: it creates an object that is not there, or replaces the version that the caller names. So two writers of one object can't
// overwrite each other. Get reads ranges.
//
// The package knows nothing of logs and manifests (package tier decides on those), and keeps no state but the number of requests in flight.
// Packages partition and backup use it. Read store.go first; each kind of store has a file: s3.go, gcs.go, azure.go, dir.go. mem.go is a store in
// memory whose faults a test or the simulator chooses.
package objstore
