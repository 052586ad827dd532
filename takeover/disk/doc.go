// Package disk works on the directories of a stopped Apache Kafka. Import makes data directories beside them, with hard links to the
// segments. Open finds those for a node that starts, and keeps Kafka out. Back gives Kafka the records that came since. Finish removes
// Kafka's files.
//
// Import changes nothing of Kafka's, and nothing here writes into a file that Kafka has made, because the node reads the same inode. The
// commands under `streambus import` and package node drive it. Read import.go first; ../docs/format/README.md has the files.
package disk
