// Package coordinator is the coordinator runtime, the counterpart of Kafka's CoordinatorRuntime. The group, transaction and
// share coordinators all run on it.
//
// A coordinator's state is stored in a partition of an internal topic. The leader of that partition runs a shard: a
// pure state machine (Machine) and the event loop that drives it. A Host holds this node's shards of one topic. When
// the node becomes leader, the shard loads its machine by replaying the log. It then processes inputs one at a time,
// appends the resulting records, and parks each reply until the high watermark has passed the records that it depends
// on. When the node loses leadership, the shard is unloaded.
//
// The package knows neither the machines' semantics nor the wire protocol. It is driven by the metadata watcher
// (Host.Apply, after partition.Manager.Apply), by requests (Host.Submit, Host.Each), by high watermark changes, and by
// timers. An idle shard has no goroutine.
//
// Read machine.go for the interface, then shard.go, which explains the rules with an example. run.go is the event loop,
// load.go replays the log, fail.go handles failures and unloading, and sends.go delivers messages to the leaders of
// other partitions.
//
// Package txns is the transaction coordinator, and shares the share coordinator. The group coordinator is the top-level package groups.
package coordinator
