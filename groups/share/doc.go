// Package share is a share group (KIP-932): its members, which partitions each of them is to fetch from, and the group's records in
// __consumer_offsets, in Kafka's own formats. A Group decides by calling the machine.Step that it is handed. It has no goroutine, lock, clock, file or
// randomness, and never sees a record that is delivered: whoever leads a partition keeps who has which of its records (package shares).
//
// Driven by package groups, which finds the group that a request, a timer or an outcome belongs to.
//
// A partition may have several members, and nobody has to give one up before another member gets it. So a member has its target as soon as it hears of
// it. But a partition is given to members only after its share coordinator has been told where the group begins in it (InitializeShareGroupState). The
// group sends that message, and remembers in its log which partitions are ready.
//
// It does what Kafka 4.4.0 does, but for this: a member that joins hears of its partitions at once, and not with its second heartbeat.
//
// Read inputs.go for what is asked and told, group.go for what is known of a group, then heartbeat.go and states.go. admin_*.go change where a group
// stands; records.go has what is written.
package share
