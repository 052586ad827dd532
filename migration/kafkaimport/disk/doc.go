// Package disk imports the log directories of a stopped Apache Kafka broker. Import creates data directories beside them, with hard links to
// the segments. Open finds those at startup and locks Kafka out. Back exports newer records for a rollback. Finish deletes Kafka's files.
//
// Import does not modify Kafka's directories, and nothing here writes to a file that Kafka created, because the node reads the same inode.
// `streambus import` and package node drive it. Read import.go first; ../docs/format/README.md describes the files.
package disk
