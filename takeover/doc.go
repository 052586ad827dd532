// Package takeover reads the bytes that Apache Kafka keeps on its disks: the records of its metadata log since 3.3, which become an image of
// the controller, and the checkpoints, snapshots and indexes beside its segments. For the way back it changes batches so that Kafka accepts
// them, and says how two images differ.
//
// It is pure and opens no file; takeover/disk drives it. No input causes a panic. Read metadata.go first.
package takeover
