// Package shard is the coordinator runtime. A coordinator's state is stored in a partition of an internal topic, whose leader runs a pure
// state machine. A Host holds this node's shards of one topic. On becoming leader, a shard replays the log. It then processes inputs one at a
// time, appends the resulting records, and releases responses when those records are committed.
//
// It knows neither the machines' semantics nor the wire protocol. It is called by the metadata watcher (Host.Apply, after
// partition.Manager.Apply), by requests (Submit, Each), on high watermark changes, and by timers. An idle shard has no goroutine.
//
// Read machine.go for the interface, then shard.go. run.go is the event loop, load.go replays logs, fail.go unloads a shard, and sends.go
// delivers messages to other nodes.
package shard
