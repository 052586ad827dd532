// Package streams is a streams group (KIP-1071): the members of a Kafka Streams application, its topology, the tasks that follow from that, who runs them, and
// the group's records in __consumer_offsets, in Kafka's own formats. A Group decides by calling the machine.Step that it is handed. It has no goroutine, lock,
// clock, file or randomness, and knows nothing of committed offsets.
//
// Driven by package groups, which finds the group that a request or a timer belongs to. Whoever sends the answer to a heartbeat creates the topics that it
// names.
//
// It works like package consumer, with tasks in place of partitions. The first member brings the topology. A configuration says how many tasks each
// subtopology has and which topics are missing. It is made anew when a topic changes.
//
// It does what Kafka 4.4.0 does, but for these: a member that names other tasks than it is to have is told those once more; a member that comes again with
// the same id and epoch 0 is taken back, also a static one; a member keeps its previous epoch until it has another one, and gets tasks at once that it has
// just given up; repartition topics that are joined with each other are only compared with each other, and not with all that have a fixed number of
// partitions.
//
// Read inputs.go for what members say and are told, topology.go and configure.go for tasks and topics, membership.go for what is known of a group, then
// heartbeat.go: validate.go, target.go and reconcile.go are its steps. records.go has what is written.
package streams
