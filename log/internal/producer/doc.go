// Package producer holds the producers and transactions of one log, and validates batches against them. It takes no lock and does no I/O.
//
// It corresponds to Kafka's ProducerStateManager:
//
//	Kafka                     This package
//	ProducerStateEntry        Entry
//	ProducerAppendInfo        Entry.Check and Update
//	ongoingTxns               Table.open
//	unreplicatedTxns          Table.unreplicated
//	.txnindex files           Table.Aborted for unsealed WAL files, indexkey.Aborted in the index for sealed ones
//	.snapshot files           indexkey.State in the index, and checkpoint records in the WAL
//
// There are two differences. Writes are asynchronous, so each producer has an assigned and a written state (see
// versions). And there are no older snapshots to reload, so a truncation edits the state in place
// (Table.Truncate, log/truncate_plan.go).
//
// Example with producers A and B:
//
//	offset  batch       open        unreplicated      aborted
//	10      A, data     A:10
//	11      B, data     A:10, B:11
//	12      A, abort    B:11        A:10-12           A:10-12, LastStable 11
//	13      B, commit               A:10-12, B:11-13  A:10-12, LastStable 11
//
// The last stable offset is then 10 for a high watermark of 12, because A's marker is not replicated and could still be
// truncated. It is 11 for a high watermark of 13, and 14 for one of 14.
package producer
