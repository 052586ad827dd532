// Package log is the storage engine of one data directory. Unlike Kafka, it has no files per partition. It has three
// parts:
//
//   - A write-ahead log (WAL) that all partitions share. Long runs stay in it, and short ones are copied to sorted files.
//   - An index from offsets to file positions: in memory for the newest WAL files, and in Pebble for the others.
//   - The state of each partition's log: producers, leader epochs and aborted transactions.
//
// Batches are never decompressed or re-encoded when they are written or read. The index is derived from the files
// alone, and is rebuilt if it is lost or disagrees with them.
//
// The package does not know which broker leads a partition or what is committed, opens no socket and reads no
// configuration. Package partition calls it, and package node maps the configuration to Options.
//
// Read engine.go first, then append.go and wal_writer.go (writing), read.go (reading), replay.go (crash recovery) and
// rewrite.go (background jobs). The on-disk formats are described in docs/format. README.md follows a record from the WAL into a
// sorted file, and has the order of the locks and the invariants.
//
// # Terms
//
//	frame           The checksummed unit of a file: batches of one log, or control records.
//	control record  A change other than an append, such as a truncation. It is not a Kafka control batch.
//	write group     The queued items that one goroutine writes together.
//	publish         To make a written frame readable. Followers can then fetch it, although it may not be durable.
//	ring            The in-process buffer of a direct file, which is a WAL file that is written with O_DIRECT (wal_io.go).
//	dirty           A log with published changes that no sync has covered. In clean*, records that are not compacted yet.
//	sync mark       An empty frame that records how far the WAL is durable.
//	entry           The index record of one data frame: offsets, file and position.
//	run             The consecutive entries of one log in one file.
//	section         Some hundred consecutive runs of one log, with their size and largest timestamp. A log's summary lists its sections.
//	pending removal Runs of deleted records that a seal has left in the index, because there were too many.
//	seal            To add a full, durable WAL file to the Pebble index.
//	live, dead      Bytes that are still, or no longer, part of a log. A dead file has no live bytes.
//	erase           To free dead frames in place, by punching a hole into their file. Remnants are the dead bytes that no hole covers.
//	sorted file     A file that a background job has written, in which each log is contiguous.
//	settled         A file that has no further work for sorting (sort.go).
//	linked file     A segment file that was imported from Apache Kafka by a hard link.
//	segment         A range of offsets that Kafka would keep in one file. It is computed, not stored.
//	checkpoint      A control record with the whole state of one log, written before older files are unlinked.
//	roster          A control record that lists all existing logs, for the same purpose.
//	incarnation     Distinguishes a log from a deleted one with the same ID.
//	corrupt file    A file with corruption in any part. Its live records are copied, so that it can be unlinked (corrupt_files.go).
//	set aside       To move a file out of the WAL, because it is unusable but not provably dead (replay_obsolete.go).
//	hole            Of a log: offsets whose records were lost to corruption. A gap is offsets without records, as after compaction.
//
// # The end of a log
//
// Kafka's log end offset is four offsets here, because writes are asynchronous. Each is at or above the next one:
//
//	         the records below it
//	Next     have offsets, and may still wait in the write queue
//	Written  are published, and may be only in the ring
//	InFile   are in the file, and survive kill -9
//	Flushed  are synced, and survive a power failure
//
// Written does not imply InFile. positions.go has an example.
//
// # Map of the files
//
// Names that are easy to confuse:
//
//	rewrite*     schedules erasure, reclamation, sorting and merging. None of them removes a live record.
//	clean*       is Kafka's log compaction (cleanup.policy=compact), called "compaction by key". It removes records.
//	copy*        is the rewrite that both use: read runs, write a sorted file, check the copy.
//	positions    reports how far a log is written, in the file and flushed. A position (format.Position) is a byte in the WAL.
//	recover      is the startup as a whole; replay* is the part that applies unsealed files.
//	repair*      corrects transaction state that contradicts the records.
//	read_verify* verifies what a reader gets; read_verifier has the rules, which check uses too.
//	check        checks a range of a running log; scrub checks all files in the background; verify* checks a stopped directory.
//	index_parity lets internal/index restore corrupt tables; index_rebuild and replay* replace the whole index.
//	read_errors  turns persistently failing reads into holes.
//
// All files, by purpose:
//
//	API             engine, log, admin, types, errors, tune
//	Directory       directory*, moves (replicas between directories), disk (free space and the reserve)
//	Writing         append, space_throttle, wal_*, publish (applies written frames), positions, truncate*, sync_meter
//	Reading         read* (read_bytes has the only ways to the bytes), batches, recent (from memory), find* (by timestamp), walk (the batches of an entry)
//	Log state       checkpoint, transactions, repair*
//	Files           control (record bodies), position, file_table, file_list, recycle*, wal_zeroer, written (bytes by cause)
//	Index           memory_index (unsealed files), seal* (from memory to internal/index), index_parity
//	Scheduling      background (the tasks), jobs (their progress), file_removal
//	Rewriting       rewrite*, sort and sort_* (the levels), clean*, copy*, sorted* (the file, its writing and its commit)
//	Deleting        retain*, hold, segments (Kafka's segment boundaries), expiry* (the deletion deadline), erase*, unlink*, survey
//	Startup         recover, replay*, incarnations, index_agreement, index_rebuild, doubt
//	Corruption      check, read_errors, scrub*, corrupt_files, holes*, verify*, dump
//	Tiered storage  tiered*, store_check
//	Kafka import    import, linked* (segments that are served in place)
//
// # Parts
//
// The packages below internal/ cannot refer to the engine. These are pure, which test/arch checks:
//
//	format       file headers, frames and control records
//	indexkey     the keys of the index
//	stored       the values of the index: entries, runs, holes, segments and the state of a log
//	varint       the reader of the index's values and of stored state
//	leaderepoch  the leader epochs of a log
//	producer     the producers and transactions of a log: validation, the last stable offset, snapshots
//	compaction   which records compaction by key removes
//	catalog      the statistics of the files, and the pickers that choose the next step of rewriting
//
// The others have locks or do I/O:
//
//	flow          admits appends (back-pressure)
//	index         the Pebble index: its keys, summaries, pending removals and repair
//	datafile      reads one WAL file or sorted file, with its erasure list
//	diskio        exact reads, and the classification of I/O errors
//	ring, mapped  keep recent WAL data in memory, for direct and for buffered files
//	iosched       schedules background work between the WAL's syncs
//	parity        restores damaged pages
//
// # Tests of the whole engine
//
// metamorphic_test.go compares random operations with a model, crash_points_test.go simulates power failures, and
// io_error_test.go fails each file operation in turn. Their flags make them run longer.
package log
