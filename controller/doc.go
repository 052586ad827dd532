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
// standing.go says who may lead. To follow a partition leader election, read:
//
//  1. sessions.go and brokers.go: a broker is fenced, registers or shuts down.
//  2. elect.go: the new ISR and ELR, by Kafka's rules. Its first comment defines the terms.
//  3. replica_marks.go and log_comparison.go: a replica that has restarted leads only after the logs have been compared.
//     protectors.go adds the replicas that may have its unsynced records, and ack_claims.go those that may have acks=1 records.
//  4. silent_brokers.go and witnesses.go: the ISR does not shrink to brokers that may have failed too.
//  5. lost_replicas.go and offline_replicas.go: a broker returns with an empty disk, or one of its directories fails.
//  6. unclean_election.go and possible_loss.go: elections that may lose records.
//  7. planned_changes.go and handover.go: a running leader is replaced.
//
// isr.go handles the ISR changes that partition leaders request, and min_isr.go the minimum. The comment of package quorum follows an election from
// the detection of the crash to the commit, and partition.Manager.Apply continues on the brokers.
//
// # After a power failure of all replicas
//
// Kafka removes a crashed broker from the ELR, because it may have lost unflushed records. StreamBus syncs before it
// acknowledges by default, so such a replica stays a candidate. But its disk could also be an old snapshot, so it is
// unproven until its log has been compared with a second one. For example, with min.insync.replicas=2, a new active
// controller, and a broker 1 that does not return:
//
//	event                     leader  ISR      ELR
//	(start)                   1       [1 2 3]  []
//	2 registers               1       [1 3]    []     2 becomes a witness: its log can confirm a candidate's
//	3 registers               1       [1]      [3]    3 is unproven
//	the session of 1 expires  none    []       [1 3]  2 and 3 report their logs (partition/log_reports.go)
//	the logs are compared     3       [3]      [1]    the log of 2 is no more complete than that of 3
//
// Broker 2 then follows broker 3 and rejoins the ISR, and acks=all succeeds again. silent_brokers.go has an example
// with min.insync.replicas=1, where the controller must also keep the ISR from shrinking.
//
// Package balance plans reassignments, and topicconfig interprets the topic configs of the schema registry. Packages lease and
// brokerepoch are a broker's side of its registration, and requester names the client behind a command.
package controller
