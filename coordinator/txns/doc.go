// Package txns is the transaction coordinator as a pure state machine, the counterpart of Kafka's
// TransactionCoordinator and TransactionStateManager. For each transactional ID it tracks the producer that owns it,
// the partitions of the open transaction, and the outcome. Step turns an input into records for __transaction_state (in
// Kafka's format), replies, timers, and markers for partition leaders. Replay loads the state from the log. The package
// uses no goroutine, lock, clock, file or randomness: time and new producer IDs arrive with the inputs.
//
// Package coordinator drives one Machine for each partition of __transaction_state. The machine never writes a marker itself,
// and does not know which node leads a partition. Package markerchannel delivers markers and verification requests between
// coordinators and partition leaders.
//
// Read inputs.go for the requests and replies, then transaction.go for the state transitions. init.go, partitions.go
// and end.go handle the requests, markers.go sends markers, timers.go handles timeouts, and delayed.go holds delayed
// requests.
//
// # States
//
// Every transition writes one record with the complete state of the transactional ID:
//
//	from               on                      to
//	new ID, or idle    InitProducerID          Empty
//	idle, Ongoing      AddPartitions           Ongoing
//	Ongoing            EndTxn                  PrepareCommit, PrepareAbort
//	Ongoing            timeout, InitProducerID PrepareAbort
//	idle               abort under version 2   PrepareAbort
//	PrepareCommit      all markers written     CompleteCommit
//	PrepareAbort       all markers written     CompleteAbort
//	idle               expiration              deleted by a tombstone
//
// Idle stands for Empty, CompleteCommit and CompleteAbort. Kafka's transient states, PrepareEpochFence and Dead, are
// not needed, and neither is its pending state: a step changes the state immediately, and the shard holds back the step's
// replies and markers until its records are committed.
//
// # Durability order
//
// Each of these becomes durable before the next:
//
//  1. The Ongoing record that lists a partition. If the partition had data first, a coordinator failover could forget
//     the partition. It would never get a marker, and the hanging transaction would block its last stable offset.
//  2. The transaction's data in that partition. The producer waits for its acknowledgments before it commits.
//  3. The Prepare record, which is the decision. Once it is committed, the client gets its response, the markers are
//     sent, and any later coordinator sends them again. If a commit marker came first, a failover could find the
//     transaction Ongoing and abort it in the other partitions.
//  4. The markers. If the Complete record came first, no coordinator would resend a lost marker.
//  5. The Complete record. Losing it only makes the next coordinator send the markers again, so its sync may be
//     delayed.
//
// # Transaction versions
//
// Under version 1, the client adds partitions with AddPartitionsToTxn, and a partition leader only verifies that it has
// done so. The producer keeps its epoch from one transaction to the next. The epoch is bumped only by InitProducerID,
// or when the coordinator aborts a transaction itself. A client's delayed request of one transaction can therefore be
// mistaken for a request of the next. A delayed marker cannot, because it carries a token (Marker.Token).
//
// Under version 2 (KIP-890), the partition leader adds its partition when the first batch arrives, and every commit or
// abort bumps the epoch. For example, producer 1000 at epoch 4 commits a transaction:
//
//	                  version 1           version 2
//	data batches      1000/4              1000/4
//	Prepare record    1000/4              1000/5
//	markers           1000/4              1000/5
//	next transaction  1000/4              1000/5
//
// Under version 2, the markers raise the epoch in every partition of the transaction, so a delayed batch or EndTxn with
// epoch 4 cannot become part of the next one. maxClientEpoch describes what happens when the epochs run out.
//
// # Differences from Kafka
//
// A request that arrives while markers are pending is delayed for up to Options.Patience before it fails with
// CONCURRENT_TRANSACTIONS. A partition that has a newer producer epoch needs no marker, whereas Kafka leaves such a
// transaction in its Prepare state forever. endTxnV2 describes one error code that differs.
package txns
