// Package log is the storage engine of one data directory. It has three parts:
//
//   - a write-ahead log (WAL) that all partitions share,
//   - an index from offsets to places in the WAL: in memory for files that are not sealed yet, in Pebble for sealed ones,
//   - the state of each partition's log: producers, leader epochs, aborted transactions.
//
// Batches are never decompressed, encoded again or copied when they are written or read. The index is computed from the sealed files alone, so
// it can be rebuilt if it is lost.
//
// The package does not know who leads a partition or what is committed, opens no socket and reads no configuration: package partition calls
// it, and package node maps the configuration to Options.
//
// Read engine.go first, then append.go and wal_writer.go (writing), read.go (reading), recover.go (a start after a crash), compact.go
// (background jobs), disk.go (full disks), linked.go (segments taken over from Apache Kafka). The formats on disk are described in docs/format.
package log
