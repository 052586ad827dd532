// Package controller is the cluster metadata as a pure state machine: topics, partitions, brokers, configs, features
// and producer IDs. It corresponds to Kafka's QuorumController and its control managers. Machine.Step turns a Command
// into events (Kafka's metadata records) and a result, and only events change the Image. The package has no goroutines,
// locks, clocks, files or randomness: the caller supplies times, IDs and seeds.
//
// Package controller/quorum drives the machine, replicates the events through Raft, and publishes the Image to brokers.
//
// Read image.go, commands.go, events.go and machine.go first, in this order. docs/format/events.md describes the
// encoding.
//
// To follow a partition leader election, read:
//
//  1. sessions.go and brokers.go: a broker is fenced, registers or shuts down.
//  2. elect.go: the new leader, ISR and ELR, by Kafka's rules. Its first comment defines the terms.
//  3. unproven.go and log_comparison.go: a replica that has crashed leads only after the logs have been compared.
//  4. silent_brokers.go and witnesses.go: the ISR does not shrink to brokers that may have failed too.
//  5. lost_replicas.go: a broker returns with an empty disk.
//  6. unclean_election.go and elect_leaders.go: unclean and preferred elections.
//
// isr.go handles the ISR changes that partition leaders request.
package controller
