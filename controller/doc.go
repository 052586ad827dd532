// Package controller is the cluster metadata as a pure state machine: topics, partitions, brokers, configs, features and producer IDs. Step
// turns a command into events and a response; only events change the Image. The package has no goroutine, lock, clock, file or randomness:
// commands carry times, IDs and seeds.
//
// controller/quorum drives it, replicates the events through Raft, and publishes the Image to brokers.
//
// Read image.go, commands.go, events.go and machine.go, in this order. docs/format/events.md describes the encoding.
package controller
