// Package gapcheck decides whether a mirror can continue across offsets that compaction has removed at its source.
//
// Most such gaps are harmless: the missing records were superseded or aborted. But tombstones and transaction markers are removed too,
// delete.retention.ms after the records that they apply to. A mirror that has those records and misses the tombstone or marker would keep
// a deleted key, or serve an aborted record as committed.
//
// A gap does not show which case it is, and neither does a clock: record timestamps come from producers, and a new leader does not know
// when its log was copied. So Check compares the two logs. Every record that only the mirror still has needs an explanation at the
// source, which is a later committed record with the same key, or the marker that aborts it.
//
// Two more checks apply when the logs may have different histories. Compare finds different records at the same offset, and CheckComplete
// finds records that the mirror has compacted away although the source needs them.
//
// The package does no I/O of its own. link drives it; read check.go first.
package gapcheck
