// Package groups is the group coordinator as a pure state machine: which groups there are, and the offsets that they commit.
// Step turns an input into records of __consumer_offsets (Kafka's own formats), replies and timers; Replay is the only way that
// hard state changes, at load as in operation. The package has no goroutine, lock, clock, file or randomness: time and new ids
// come in with the inputs.
//
// What members do is decided by the group's kind, each of which has a package of its own: classic, consumer, share and streams. All kinds share one space of
// ids and keep offsets in the same way. All but classic groups replay their own records within the Step that decides them, because what comes next in the Step
// builds on them.
//
// Driven by package shard, one Machine for each partition of __consumer_offsets. It never asks who leads that partition, and knows of the cluster only
// what it is told (Metadata).
//
// Read inputs.go for what can be asked and what is answered, kind.go for what a kind of group has to know, then machine.go: members.go finds the group of
// a member's request, offsets_* are the committed offsets, group_* what admin clients ask, records.go and replay.go the log. assign/ has the assignors,
// topics/ what groups see of topics, format/ the layout of newer records.
package groups
