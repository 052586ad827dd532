// Package kafkaimport parses Apache Kafka's on-disk formats: the records of its metadata log since 3.3, which become an image of the
// controller, and the checkpoints, snapshots and indexes beside its segments. For a rollback, it rewrites batches so that Kafka accepts
// them, and computes the difference between two images. For a Kafka with ZooKeeper, it parses the output of Kafka's tools (described*.go).
//
// It is pure and opens no file; migration/kafkaimport/disk drives it. No input causes a panic. Read metadata.go first.
//
// Package kafkatest generates Kafka's files for tests.
package kafkaimport
