// Package txns is the transaction coordinator as a pure state machine: which producer owns a transactional id, which partitions
// its transaction has touched, and whether it was committed or aborted. Step turns an input into records of __transaction_state
// (Kafka's own format), replies, timers, and markers for the partitions' leaders; Replay loads the state from the log. The
// package has no goroutine, lock, clock, file or randomness: time and new producer ids come in with the inputs.
//
// Driven by package shard, one Machine for each partition of __transaction_state. It never writes a marker itself, and does not
// know which node leads a partition.
//
// A transaction ends in two records. The first (PrepareCommit or PrepareAbort) is the decision: once it is committed the client is
// answered, and any later coordinator resends the markers. The second (CompleteCommit or CompleteAbort) follows when every partition has
// its marker.
//
// Under version 1 a producer keeps its epoch from one transaction to the next. Under version 2 (KIP-890) each end of a transaction
// raises the epoch, so that a late request can't be taken for one of the next transaction.
//
// It matches Kafka, with two exceptions. A request that arrives while markers are pending waits (Options.Patience) before it gets
// CONCURRENT_TRANSACTIONS. A partition that was deleted or has a newer producer needs no marker, whereas Kafka leaves such a transaction in
// its Prepare state forever.
//
// Read inputs.go for requests and responses, then transaction.go for the states.
//
// Package courier delivers markers and verification requests between coordinators and partition leaders.
package txns
