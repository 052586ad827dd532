// Package compare finds the differences between the replicas of a partition. It does no I/O: package replicacheck
// supplies the batches and sends the queries. Read compare.go first.
//
// Each replica responds to a Query with a Page (scan.go): a checksum of its batches in a range of offsets, or a
// fingerprint of each record. Compare requests fingerprints only where the checksums differ, and merges them by offset
// (merge.go). Judge decides whether a majority contradicts a replica (judge.go).
package compare
