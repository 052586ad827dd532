package log

import (
	"maps"
	"time"

	"github.com/streambus/streambus/internal/disk/diskspace"
	"github.com/streambus/streambus/internal/system/env"
	"github.com/streambus/streambus/kafkaproto"
	"github.com/streambus/streambus/log/internal/index"
	"github.com/streambus/streambus/log/internal/producer"
)

// FlushPolicy specifies when written data is synced.
type FlushPolicy int8

const (
	// FlushDefault means the engine's policy in a LogConfig, and FlushAlways in Options.
	FlushDefault FlushPolicy = iota
	// FlushAlways syncs after every write. Concurrent appends share a sync.
	FlushAlways
	// FlushInterval syncs written data within the flush interval.
	FlushInterval
	// FlushNever leaves write-back to the operating system. A file is still synced before it is sealed.
	FlushNever
	// flushDeferred is FlushAlways after Log.DeferSyncs.
	flushDeferred
)

// Defaults of Options.
const (
	DefaultFileBytes          = 128 << 20
	DefaultRecycle            = 1 << 30
	DefaultFlushInterval      = 100 * time.Millisecond
	DefaultProducerExpiration = 24 * time.Hour
	DefaultUnsealedAlways     = 256 << 20
	DefaultUnsealed           = 2 << 30
	DefaultCompactRun         = 256 << 10
	DefaultCompactDead        = 1 << 20
	DefaultSortedFile         = 512 << 20
	DefaultCleanInterval      = 15 * time.Second
	DefaultCleanMap           = 128 << 20
	DefaultDeletionDeadline   = 24 * time.Hour
	DefaultCopyBuffer         = 32 << 20
	QuarantineTime            = 7 * 24 * time.Hour
)

// Options are the settings of an Engine. Directory and Env are required. For all other fields, zero means the default.
type Options struct {
	Directory *Directory
	Env       env.Env

	FlushPolicy   FlushPolicy   // FlushAlways if zero
	FlushInterval time.Duration // of FlushInterval
	// FileBytes is the size at which a WAL file is sealed, at most 1 GiB.
	FileBytes int64
	// RecycleBytes is the total size of the dead WAL files that are kept for reuse (1 GiB). Negative means none.
	RecycleBytes int64
	// UnsealedMaxBytes limits the total size of the unsealed files, which a recovery must replay. Appends block at this
	// limit.
	UnsealedMaxBytes int64
	// ReserveBytes is the free disk space below which appends fail. The default is DefaultReserve, and negative means
	// no reserve.
	ReserveBytes int64
	// Space owns the disk space that the engine shares with other writers. If it is set, its reserve replaces ReserveBytes.
	Space *diskspace.Dir
	// OutOfSpace reports that the file system lacks space or inodes, whatever its free bytes. The disk then counts as full. It may be nil.
	OutOfSpace func() bool
	// ProducerExpiration is the time after which an idle producer expires, like producer.id.expiration.ms.
	ProducerExpiration time.Duration
	// ProducerMemoryShort reports that idle producers should expire early (internal/producer/idle.go). It may be nil.
	ProducerMemoryShort func() bool
	// MaintenanceInterval is how often the free disk space is checked and dead files are removed (1 s).
	MaintenanceInterval time.Duration
	// RetentionInterval is how often retention runs, as log.retention.check.interval.ms (5 min).
	RetentionInterval time.Duration
	// CompactRunBytes is the size of an efficient read (256 KiB). Sorting joins the runs of a log that are below 5/8 of it, and aims at twice it.
	CompactRunBytes int64
	// CompactDeadBytes is how many bytes of a file must be dead before reclamation copies its live records (1 MiB, or
	// less for small WAL files).
	CompactDeadBytes int64
	// CompactBytesPerSecond limits the copy rate of reclamation and sorting, unless they fall behind or space is low. Zero leaves the
	// rate to the I/O scheduler.
	CompactBytesPerSecond int64
	// CopyJobs is how many steps of reclamation and sorting may run at once when they fall behind (1). It also limits the parallel
	// compactions of the index. A recovery reads one more file than that at once.
	CopyJobs int
	// CleanInterval is how often compaction by key looks for logs to compact (15 s). CleanMapBytes is the memory for the keys of one pass
	// (128 MiB).
	CleanInterval time.Duration
	CleanMapBytes int64
	// SortedFileBytes is about the size of the files that rewrites create (512 MiB). This default and that of FileBytes are
	// lowered to a quarter of DefaultReserve, unless there is no reserve.
	SortedFileBytes int64
	// DeletionDeadline is the time within which deleted records leave the disk, even if space is plentiful (24 h).
	DeletionDeadline time.Duration
	// ExpiryDelay is the additional time for records that have merely expired (6 times DeletionDeadline). Negative: none.
	ExpiryDelay time.Duration
	// QuarantineTime is how long a quarantined log is kept (7 days).
	QuarantineTime time.Duration
	// CopyBufferBytes is the buffer of each copy job (32 MiB). Sorting and each cleaner thread read into a quarter of that. A write takes
	// at most a quarter too.
	CopyBufferBytes int64
	// PageCacheBytes is the page cache that the directory can count on. It limits the input of a sorting step, and of parallel steps.
	// Zero means unknown.
	PageCacheBytes int64
	// FreePageCache returns the page cache that the directory can use now. A sorting step exceeds PageCacheBytes up to that, if this saves another
	// copy. It is called at each MaintenanceInterval, and may be nil.
	FreePageCache func() int64
	// IndexCacheBytes is the size of the index's block cache (4 MiB), and IndexOpenFiles the limit of its file descriptors (48).
	IndexCacheBytes int64
	IndexOpenFiles  int
	// AcceptCorruption opens a directory even if synced frames are corrupt. Their logs get a hole, where reads fail
	// with ErrCorrupt, or end early if they have no later frame. Directory.LostRecords reports that this has happened.
	// Unless Refetch is set, blocks that the disk cannot read count as corrupt too.
	AcceptCorruption bool
	// OnlyReplicas limits AcceptCorruption: these logs have no other copy. Open fails if one of them is known to be corrupt, or if a
	// lost file may have held its records. After a corrupt range of unknown logs, Directory.InDoubt lists those that may be incomplete.
	OnlyReplicas []kafkaproto.TopicPartition
	// Refetch indicates that the caller fetches all other logs again from their first hole. They then also get a hole
	// where a corrupt range may have held a truncation, although the records there are intact.
	Refetch bool
	// MaxReadFiles limits the files that unreleased Reads keep open; reads get shorter near it. Zero means no limit.
	// An eighth of that number, and at least 32 files, stay open between reads.
	MaxReadFiles int
	// CPUBusy reports whether the processors are near their limit. Background work then yields more. It is called at each
	// MaintenanceInterval, and may be nil.
	CPUBusy func() bool
	// WALIO selects direct or buffered writes. With WALBuffered, sorted files are buffered too.
	WALIO WALIO
	// RecentBytes limits the recent WAL data that is served from this process's memory. Zero means none, or 256 MiB with WALDirect.
	RecentBytes int64

	Events Events
	// OnFailed is called once, on any goroutine, when a write or a sync has failed for a reason other than a full disk.
	// From then on reads and writes fail.
	OnFailed func(error)

	indexLimits        index.Limits
	verifiedIndexBytes int64 // replaces maxVerifiedAtStart in tests
}

// Events holds the callbacks for events in the engine. Each may be nil. They must not block or call the engine.
type Events struct {
	Synced     func(took time.Duration)
	Sealed     func(file uint32, bytes int64, entries int)
	Unlinked   func(file uint32)
	Full       func(full bool, free uint64)
	Recovered  func(Recovery)
	Corruption func(*CorruptionError)
	// Recovering is called every 10 seconds while Open reads the files of a directory, with how many of those reads are done.
	Recovering func(dir string, done, total int)
	// IndexRebuilt is called when a lost or corrupt index is rebuilt from the files.
	IndexRebuilt func(reason error)
	Quarantined  func(id kafkaproto.TopicPartition)
	Retained     func(id kafkaproto.TopicPartition, start kafkaproto.Offset)
	// Deleted is called for each log that DeleteLogs has deleted, with its offsets.
	Deleted func(id kafkaproto.TopicPartition, start, end kafkaproto.Offset)
	// Truncated is called when the records from end to oldEnd have been removed.
	Truncated func(id kafkaproto.TopicPartition, end, oldEnd kafkaproto.Offset)
	// Trouble is called for a retriable error, such as a failed seal or a file that cannot be removed. The engine
	// retries later.
	Trouble func(what string, err error)
	// ErasureUnsupported is called when the file system turns out not to free holes. The engine then copies live records instead.
	ErasureUnsupported func(dir string, reason error)
	// WALIO is called by Open with the mode in effect, and when WALAuto falls back to buffered writes under load.
	WALIO func(mode WALIO, reason string)
}

// Recovery describes the work that Open performed.
type Recovery struct {
	Clean       bool          // everything was sealed
	Files       int           // unsealed files read
	Bytes       int64         // bytes read in them
	Frames      int           // intact frames applied
	CutFile     uint32        // file in which the WAL ended
	CutPosition int64         // position in that file
	Logs        int           // logs known
	Rebuilt     bool          // the index was rebuilt
	Took        time.Duration // by the clock of Env
}

// LogConfig is the part of a topic's configuration that concerns its logs. With the zero value a log keeps everything
// forever, and uses the engine's flush policy.
type LogConfig struct {
	Policy         FlushPolicy   // FlushDefault: the engine's
	FlushInterval  time.Duration // of FlushInterval; 0: the engine's
	Delete         bool          // cleanup.policy has delete, so the next two limits apply
	RetentionTime  time.Duration // below 0: no limit
	RetentionBytes int64         // below 0: no limit
	// MinAge protects YoungBatches, and all that follow them, from retention and compaction.
	MinAge time.Duration
	// Hold, unless nil, protects the newest HoldBytes of the records that its reader needs.
	Hold      CleanupHold
	HoldBytes int64
	// SuspendRetention leaves deletion to AdvanceStart and FollowStart. The two limits then only predict how long records live.
	SuspendRetention bool
	// Tiered indicates that the log is uploaded to an object store. RetentionTime and RetentionBytes are then the local
	// limits, and retention deletes only uploaded records.
	Tiered bool
	// References indicates that a Tiered log's batches may be references to records elsewhere. Retention then ignores the
	// local limits, and deletes all that is uploaded. A search by time returns only the batch of such a record.
	References bool
	// SameLimits indicates that the object store retains records no longer than the local disk.
	SameLimits bool
	Store      StoreChecker // verifies uploads before retention deletes the local copy; may be nil
	Compact    bool         // cleanup.policy has compact
	// SegmentBytes, SegmentTime and SegmentJitter determine where Kafka would roll a segment. Retention deletes whole
	// segments, and the last segment is not compacted by key, like Kafka's active one. Zero or less means no limit.
	SegmentBytes  int64
	SegmentTime   time.Duration
	SegmentJitter time.Duration
	Internal      bool // an internal topic: it has sorted files of its own, and may use the reserve
	// The remaining fields apply only with Compact.
	MinDirtyRatio    float64        // min.cleanable.dirty.ratio
	MinCompactionLag time.Duration  // younger records are not compacted
	MaxCompactionLag time.Duration  // older records are compacted whatever the ratio; zero or less: no limit
	DeleteRetention  time.Duration  // how long tombstones stay readable after they were compacted
	Replicas         ReplicaChecker // nil: the log has no other replica
}

// Ends holds the start and end offsets of a log. Start <= Local <= Flushed <= Written <= Next, except right after Start
// was advanced beyond the others.
type Ends struct {
	Start   kafkaproto.Offset // log start offset
	Local   kafkaproto.Offset // local log start offset: above Start if the oldest records are only in an object store
	Next    kafkaproto.Offset // next offset to assign: the log end offset, including appends that are not written yet
	Written kafkaproto.Offset // records below it are readable, but may be only in memory; see Log.Positions
	Flushed kafkaproto.Offset // records below it survive a power failure
}

// Origin identifies the source of an append, like Kafka's AppendOrigin.
type Origin int8

const (
	// OriginClient is a producer. Its sequence numbers are checked.
	OriginClient Origin = iota
	// OriginCoordinator is a coordinator that writes records or markers. Their sequence numbers are not checked.
	OriginCoordinator
	// OriginReplication is a source of batches that a leader has accepted. They are not validated again.
	OriginReplication
)

// Append is one request to append whole, valid batches.
type Append struct {
	// Data is stamped in place: base offset, leader epoch, and with LogAppendTime the timestamp. The engine owns it until it calls Done. The
	// caller has checked its structure and its CRCs.
	Data  []byte
	Epoch kafkaproto.LeaderEpoch
	// LogAppendTime stamps Now on every batch.
	LogAppendTime bool
	Now           kafkaproto.Timestamp
	// Follower keeps the offsets and epochs that are in the data.
	Follower bool
	Origin   Origin
	// TransactionVersion is the transaction version of the producer or coordinator (KIP-890), or 0 for any version
	// before 2. From version 2 on, a marker has the epoch of the next transaction, and an unknown producer must start
	// with sequence 0.
	TransactionVersion int16
	// Inline queues the data without waking the writer. The caller must call Log.WriteInline or Log.LeaveForSync as soon as it has
	// released its locks. Until then it must not wait for anything that may wait for the log to be written. So a request with several
	// partitions must not append inline: its second append may wait for a lock whose owner waits until the first one is written.
	Inline bool
	// Unawaited indicates that the caller does not wait for the data to be synced. Under FlushAlways it then shares the
	// next awaited sync, or is synced after a short delay (unawaitedFlush).
	Unawaited bool
	// NoWait exempts a small append from back-pressure, for a caller that must not block.
	NoWait bool
	// Postponable is for a caller that serves many logs, and so must not sleep while a nearly full disk slows appends down. It gets
	// Appended.Delay instead, or ErrThrottled.
	Postponable bool
	// Priority admits the append before those of producers. OriginCoordinator implies it.
	Priority bool
	// Backlog estimates the bytes that the caller is trying to append, to any log. Under back-pressure, an append with a small backlog
	// overtakes the others. It is at least len(Data).
	Backlog int
	// Done, unless nil, is called once when the engine no longer needs Data: with nil if the batches are readable, and
	// otherwise with an error. That is the written position (Log.Positions), so nil does not justify an acknowledgement.
	// Done runs without the log's locks, on the goroutine that is writing: the writer, the syncer, or a caller of
	// WriteInline. It must not block, and in particular must not wait for a sync. It is not called when Append returns
	// an error or a duplicate.
	Done func(error)
}

// Appended is the result of an Append.
type Appended struct {
	First, Last   kafkaproto.Offset
	LogStart      kafkaproto.Offset
	LogAppendTime kafkaproto.Timestamp // -1 unless stamped
	Duplicate     bool                 // the log has the batch already, at First to Last
	Delay         time.Duration        // how long a Postponable caller must wait before its next append to the log
}

// ReadRequest requests whole batches with offsets in [From, UpTo).
type ReadRequest struct {
	From, UpTo  kafkaproto.Offset
	MaxBytes    int
	MinOneBatch bool // the first batch is returned even if it is larger than MaxBytes
	// Cursor makes successive reads cheaper. Each reader has its own. It may be nil.
	Cursor *Cursor
	// MaxSpans lowers the limit of 1,024 spans. Zero keeps it.
	MaxSpans int
	// Deferrable allows an empty, Limited result at Options.MaxReadFiles even with MinOneBatch. The caller retries later.
	Deferrable bool
	// Consumer marks the read of a consumer. If it stops, the engine keeps the log's next records in the page cache for a while.
	Consumer bool
	// Follower marks a read for a follower, which checks the batches' CRCs itself. Read.Spans then verifies only what those omit.
	Follower bool
	// PackedMaxBytes, unless it is 0, replaces MaxBytes if the read may have packed batches.
	PackedMaxBytes int
}

// Read is a part of a log, as spans of files. Their bytes do not change until Release, and are only accessible through methods that
// verify them (read_bytes.go).
type Read struct {
	Bytes int
	Next  kafkaproto.Offset // where the next read continues; From if nothing was read
	// Limited reports that the limit on spans or open files ended the read before UpTo.
	Limited bool
	// MayBePacked is set if the read may have packed batches (kafkaproto.Batch.IsPacked). For batches from before the engine was
	// opened, only the verification finds that out.
	MayBePacked bool

	forFollower bool
	spans       []env.Span
	files       []*file
	pinned      []pinnedSpan
	fromDisk    *[]diskSpan // nil once they are verified
	log         *Log        // set with fromDisk
	copied      int         // so many leading bytes were verified by Copy
	failure     error       // of VerifyReads
	// release is set if the spans are of other files, see ReadOf.
	release func()
	// Memory for the usual case of one span.
	span [1]env.Span
	file [1]*file
	pin  [1]pinnedSpan
}

// TimestampOffset is a record found by its time.
type TimestampOffset struct {
	Timestamp   kafkaproto.Timestamp
	Offset      kafkaproto.Offset
	LeaderEpoch kafkaproto.LeaderEpoch
}

// ProducerState is a log's state of one producer (DescribeProducers).
type ProducerState = producer.ProducerState

// AbortedTxn is an aborted transaction: read_committed skips the producer's records from First to Last, which is the marker.
type AbortedTxn = producer.AbortedTxn

// Stats holds the engine's counters since it was opened, and its current sizes.
type Stats struct {
	Logs, OpenFiles, WALFiles, UnsealedFiles     int
	UnsealedBytes, QueuedBytes, LiveBytes        int64
	Size                                         int64 // of all logs together: see Log.Size
	Appends, AppendedBytes, Frames, WrittenBytes int64
	Writes, Syncs, Seals, Unlinks                int64
	ProducerBytes                                int64 // estimated memory of the loaded producer state
	Scrubbed                                     int64 // bytes that Engine.Scrub has read
	ScrubLate                                    bool  // its current or last pass has exceeded ScrubOptions.Deadline
	IndexCorrupt                                 bool  // beyond repair: the next start rebuilds the index
	Compacted                                    int64 // bytes of batches that rewrites copied
	Erased                                       int64 // bytes that erasure has freed in place
	Sorts                                        int64 // completed steps of the sorting job
	ParallelCopies                               int64 // steps of reclamation and sorting that began beside another
	CompactionBacklog                            int64 // Backlog.Reclaim plus Backlog.Sort
	Backlog                                      Backlog
	BackgroundPaused                             time.Duration // total pauses of background work in favour of producers
	Recycled                                     int64         // WAL files that were written over a spare
	Spares                                       int           // dead WAL files that are kept for reuse
	Cleaned                                      int64         // bytes of batches that compaction by key read
	CleanedAway                                  int64         // bytes that it removed
	SortedFiles                                  int
	Linked                                       LinkedStats
	MemoryEntries                                int
	Quarantined                                  []kafkaproto.TopicPartition
	Full                                         bool
	// WrittenByCause has the bytes that were written to all files of the directory, by the names in docs/sizing.md.
	WrittenByCause map[string]int64
}

// Backlog is the pending work of the background jobs.
type Backlog struct {
	Reclaim      int64 // live bytes that reclamation has to copy, and dead bytes that it has to erase
	Sort         int64 // live bytes that wait to be sorted
	Clean        int64 // dirty bytes of the logs that are due for compaction by key
	DeadBytes    int64 // allocated to sealed files, and no longer part of a log
	OverdueFiles int   // files that hold deleted records beyond Options.DeletionDeadline
}

// Add adds the counts and sizes of another engine.
func (s *Stats) Add(o Stats) {
	s.Logs, s.OpenFiles, s.WALFiles, s.UnsealedFiles = s.Logs+o.Logs, s.OpenFiles+o.OpenFiles, s.WALFiles+o.WALFiles, s.UnsealedFiles+o.UnsealedFiles
	s.Size, s.Linked = s.Size+o.Size, s.Linked.plus(o.Linked)
	s.UnsealedBytes, s.QueuedBytes, s.LiveBytes = s.UnsealedBytes+o.UnsealedBytes, s.QueuedBytes+o.QueuedBytes, s.LiveBytes+o.LiveBytes
	s.Appends, s.AppendedBytes, s.Frames, s.WrittenBytes = s.Appends+o.Appends, s.AppendedBytes+o.AppendedBytes, s.Frames+o.Frames, s.WrittenBytes+o.WrittenBytes
	s.Writes, s.Syncs, s.Seals, s.Unlinks = s.Writes+o.Writes, s.Syncs+o.Syncs, s.Seals+o.Seals, s.Unlinks+o.Unlinks
	s.Scrubbed, s.MemoryEntries = s.Scrubbed+o.Scrubbed, s.MemoryEntries+o.MemoryEntries
	s.Compacted, s.CompactionBacklog, s.SortedFiles = s.Compacted+o.Compacted, s.CompactionBacklog+o.CompactionBacklog, s.SortedFiles+o.SortedFiles
	s.ProducerBytes += o.ProducerBytes
	s.BackgroundPaused += o.BackgroundPaused
	s.Backlog.Reclaim += o.Backlog.Reclaim
	s.Backlog.Sort += o.Backlog.Sort
	s.Backlog.Clean += o.Backlog.Clean
	s.Backlog.DeadBytes += o.Backlog.DeadBytes
	s.Backlog.OverdueFiles += o.Backlog.OverdueFiles
	s.ScrubLate = s.ScrubLate || o.ScrubLate
	s.IndexCorrupt = s.IndexCorrupt || o.IndexCorrupt
	written := map[string]int64{}
	maps.Copy(written, s.WrittenByCause)
	for cause, bytes := range o.WrittenByCause {
		written[cause] += bytes
	}
	s.WrittenByCause = written
	s.Sorts += o.Sorts
	s.Erased += o.Erased
	s.ParallelCopies += o.ParallelCopies
	s.Recycled, s.Spares = s.Recycled+o.Recycled, s.Spares+o.Spares
	s.Cleaned, s.CleanedAway = s.Cleaned+o.Cleaned, s.CleanedAway+o.CleanedAway
	s.Quarantined, s.Full = append(s.Quarantined, o.Quarantined...), s.Full || o.Full
}
