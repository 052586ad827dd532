// Package quorum replicates the controller's events by hashicorp/raft and hands out the metadata image. It owns the raft
// directory of a node (log and votes in one Pebble store, snapshots beside it) and the node's cluster listener. It does not
// decide about metadata: on the node that leads, it runs the machine of package controller, which does. It handles no
// Kafka requests.
//
// A single node is a quorum of one and uses the same code as a quorum of five.
//
// node opens it, brokers Submit commands and Watch the image. Read quorum.go first, then driver.go (how a leader decides in
// batches), fsm.go (how a committed batch becomes an image) and store.go (what is on disk). roles.go says how members get and
// lose their vote, and tree.go how brokers of a large cluster get the metadata without being members.
package quorum
