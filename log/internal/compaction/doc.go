// Package compaction decides which records compaction by key removes. A log is cleaned in passes, and a pass has two steps:
//
//  1. A Map reads the dirty part, which is the records that no pass has cleaned yet, and stores the last offset of
//     each key. This step ends at the first uncleanable offset, or earlier if the map is full.
//  2. A Pass filters every batch from the log start offset on. The caller writes the result to a sorted file.
//
// Neither does any I/O. Step 2 cannot start at the dirty part: the superseded records are below it, and for each
// transaction marker the pass must know whether any batch of the transaction remains.
//
// Below the end of the map, the pass removes:
//
//   - A record whose key has a later offset in the map, and a record without a key, which a compacted topic should not
//     have.
//   - All records of aborted transactions.
//   - A tombstone whose delete horizon has passed. A consumer that reads the log from the start must have
//     delete.retention.ms to see it. So the first pass that finds a tombstone only writes the horizon, now +
//     delete.retention.ms, into the batch.
//   - A transaction marker, in the same two stages, once its transaction has no batch left.
//
// It keeps an unreadable batch whole. The topic may have had sampled validation before it was compacted.
//
// It keeps an empty batch header for:
//
//   - The last batch of each producer. Sequence numbers are checked against it after the producer state is rebuilt from
//     the log.
//   - The last batch of the cleanable part, so that the log keeps its end offset if nothing follows.
package compaction
