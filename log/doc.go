// Package log is the storage engine of one data directory. It has three parts:
//
//   - a write-ahead log (WAL) that all partitions share,
//   - an index from offsets to places in the WAL: in memory for files that are not sealed yet, in Pebble for sealed ones,
//   - the state of each partition's log: producers, leader epochs, aborted transactions.
//
// Batches are never decompressed, encoded again or copied when they are written or read. The index is computed from the sealed files alone, so
// it can be rebuilt if it is lost.
//
// The package does not know who leads a partition or what is committed, opens no socket and reads no configuration: package partition calls
// it, and package node maps the configuration to Options.
//
// Read engine.go first, then append.go and wal_writer.go (writing), read.go (reading), recover.go (a start after a crash) and compact.go
// (background jobs). The formats on disk are described in docs/format.
//
// # Map of the files
//
// Names that are easy to confuse:
//
//	compact*     schedules reclamation, sorting and merging. They move records between files and remove no live one.
//	clean*       is Kafka's log compaction (cleanup.policy=compact), here "compaction by key". It removes records.
//	copy*        is the rewrite that both use: read runs, write a sorted file, check the copy.
//	carry        is a log's interface for tiered storage and backup. It rewrites nothing.
//	moves        marks a replica that moves between log directories. The type move in compact_plan.go is a run to copy.
//	positions    says how far a log is queued, in the file and durable. The type position in position.go is a place in the WAL.
//	recover      is the startup as a whole; replay* is its part that applies unsealed files.
//	repair*      corrects transaction state that older releases stored.
//	check        checks a range of a running log; scrub checks all its files in the background; verify* checks a stopped directory.
//	read_errors  turns failed reads, inside the engine or through spans, into holes if they persist.
//	damage       handles a corrupt index; holes are offsets whose records were lost to corruption.
//
// All files, by purpose:
//
//	API             engine, log, admin, types, errors, tune, deprecated
//	Directory       directory*, moves, disk (free space and the reserve)
//	Writing         append, flow (back-pressure), wal_*, publish (applies written frames), positions, truncate*
//	Reading         read*, batches (verified), recent (from memory), find (by timestamp), walk (the batches of an index entry)
//	Log state       state, epochs, producers*, transactions, repair*
//	Files           frame, control, position (formats), scan, span (the table of open files), file_list, recycle
//	Index           memory_index (unsealed files), index* (Pebble), seal* (from the first to the second), catalog (file statistics)
//	Rewriting       picker, compact*, clean*, copy*, sorted* (the file and its commit)
//	Deleting        retain, segments (Kafka's segment boundaries), expiry (the deletion deadline), unlink*
//	Startup         recover, replay*, incarnations, damage, doubt
//	Corruption      check, read_errors, scrub, holes, verify*, dump
//	Tiered storage  carry, tiered, store_check
//	Kafka import    import, linked* (segments that are served in place)
//
// Two subpackages keep recent WAL data in memory: internal/ring for direct writes, and internal/mapped for buffered files.
//
// # Tests of the whole engine
//
// metamorphic_test.go compares random operations with a model, crash_points_test.go cuts the power, and io_error_test.go fails each
// file operation in turn. Their flags make them run longer.
package log
