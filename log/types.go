package log

import (
	"time"

	"github.com/streambus/streambus/internal/env"
	"github.com/streambus/streambus/kafkaproto"
)

// FlushPolicy says when what is written becomes durable.
type FlushPolicy int8

const (
	// FlushDefault stands for the engine's policy in a LogConfig, and for FlushAlways in Options.
	FlushDefault FlushPolicy = iota
	// FlushAlways syncs what is written at once. Appends that come together share a sync.
	FlushAlways
	// FlushInterval syncs what is written at the latest after the flush interval.
	FlushInterval
	// FlushNever leaves it to the operating system. A file is synced when it is sealed.
	FlushNever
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
	DefaultCompactRate        = 64 << 20
	DefaultSortedFile         = 512 << 20
	DefaultCleanInterval      = 15 * time.Second
	DefaultCleanMap           = 128 << 20
	DefaultDeletionDeadline   = 24 * time.Hour
	DefaultCopyBuffer         = 32 << 20
	QuarantineTime            = 7 * 24 * time.Hour
)

// Options are the settings of an Engine. Directory and Env are required. Zero stands for the default of every other one.
type Options struct {
	Directory *Directory
	Env       env.Env

	FlushPolicy   FlushPolicy   // FlushAlways if zero
	FlushInterval time.Duration // of FlushInterval
	// FileBytes is the size at which a WAL file is sealed, at most 1 GiB.
	FileBytes int64
	// RecycleBytes is the total size of dead WAL files that are kept to be written again (1 GiB). Negative: none.
	RecycleBytes int64
	// UnsealedMaxBytes is the largest total size of files that are not sealed, which a start must read. Appends wait when it is reached.
	UnsealedMaxBytes int64
	// ReserveBytes is how much of the disk is left free: with less free room appends fail. Default: see DefaultReserve. Negative: none.
	ReserveBytes int64
	// ProducerExpiration is after how long an idle producer is forgotten, as producer.id.expiration.ms.
	ProducerExpiration time.Duration
	// MaintenanceInterval is how often the disk's free room is checked, and dead files are removed (1 s).
	MaintenanceInterval time.Duration
	// RetentionInterval is how often retention runs, as log.retention.check.interval.ms (5 min).
	RetentionInterval time.Duration
	// CompactRunBytes is how many bytes of a log should lie side by side in a file. Compaction joins shorter runs (256 KiB).
	CompactRunBytes int64
	// CompactDeadBytes is how many bytes of a file must be dead before compaction copies the rest to another file (1 MiB, less for small
	// WAL files).
	CompactDeadBytes int64
	// CompactBytesPerSecond is how fast compaction copies (64 MiB). It is faster if its backlog is large.
	CompactBytesPerSecond int64
	// CleanInterval is how often compaction by key looks for logs to compact (15 s). CleanMapBytes is the memory for the keys of one pass
	// (128 MiB).
	CleanInterval time.Duration
	CleanMapBytes int64
	// SortedFileBytes is about the size of the files that compaction writes (512 MiB). This default and that of FileBytes are
	// lowered to a quarter of DefaultReserve, unless there is no reserve.
	SortedFileBytes int64
	// DeletionDeadline is the time within which deleted records leave the disk, even if space is plentiful (24 h).
	DeletionDeadline time.Duration
	// ExpiryDelay is the additional time for records that have merely expired (14 times DeletionDeadline). Negative: none.
	ExpiryDelay time.Duration
	// QuarantineTime is how long a quarantined log is kept (7 days).
	QuarantineTime time.Duration
	// CopyBufferBytes is the read buffer of reclamation and sorting (32 MiB). Each cleaner thread uses another quarter of that.
	CopyBufferBytes int64
	// PageCacheBytes is the page cache that the directory can count on. It limits the input of a sorting step. Zero means unknown.
	PageCacheBytes int64
	// IndexCacheBytes is the size of the index's block cache (4 MiB), and IndexOpenFiles the limit of its file descriptors (48).
	IndexCacheBytes int64
	IndexOpenFiles  int
	// AcceptCorruption opens a directory though frames that were synced are corrupt. Their logs get a hole, where reads fail with
	// ErrCorrupt, or end early if they have no later frame. Directory.LostRecords reports that this has happened.
	AcceptCorruption bool
	// OnlyReplicas limits AcceptCorruption: these logs have no other copy. Open fails if one of them is known to be corrupt, or if a
	// lost file may have held its records. After a corrupt range of unknown logs, Directory.InDoubt lists those that may be incomplete.
	OnlyReplicas []kafkaproto.TopicPartition
	// Refetch says that the caller fetches all other logs again from their first hole. They then also get one where a corrupt range may
	// have held a truncation, although the records there are intact.
	Refetch bool
	// MaxReadFiles limits the files that unreleased Reads keep open; reads get shorter near it. Zero means no limit.
	MaxReadFiles int
	// PaceSyncs delays frequent, small syncs by up to 1 ms if producers do not depend on them.
	PaceSyncs bool
	// WALIO selects direct or buffered writes.
	WALIO WALIO
	// RecentBytes limits the recent WAL data that is served from this process's memory. Zero means none, or 256 MiB with WALDirect.
	RecentBytes int64

	Events Events
	// OnFailed is called once, on any goroutine, when a write or a sync has returned another error than that of a full disk. From then on reads
	// and writes fail.
	OnFailed func(error)
}

// Events are called when something happens in the engine. Each may be nil. None may block or call the engine.
type Events struct {
	Synced     func(took time.Duration)
	Sealed     func(file uint32, bytes int64, entries int)
	Unlinked   func(file uint32)
	Full       func(full bool, free uint64)
	Recovered  func(Recovery)
	Corruption func(*CorruptionError)
	// IndexRebuilt is called when the index was lost or damaged, and is rebuilt from the files.
	IndexRebuilt func(reason error)
	Quarantined  func(id kafkaproto.TopicPartition)
	Retained     func(id kafkaproto.TopicPartition, start kafkaproto.Offset)
	// Trouble is called for an error after which the engine tries again later (a seal that failed, a file that can't be removed).
	Trouble func(what string, err error)
	// WALIO is called by Open with the mode in effect, and when WALAuto gives up direct writes under load.
	WALIO func(mode WALIO, reason string)
}

// Recovery is what a start found.
type Recovery struct {
	Clean       bool          // everything was sealed
	Files       int           // unsealed files read
	Bytes       int64         // bytes read in them
	Frames      int           // intact frames applied
	CutFile     uint32        // file in which the WAL ended
	CutPosition int64         // where
	Logs        int           // logs known
	Rebuilt     bool          // the index was rebuilt
	Took        time.Duration // by the clock of Env
}

// LogConfig is a topic's configuration, as far as it concerns its logs. With the zero value a log keeps everything forever, and has the engine's
// flush policy.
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
	// Tiered says that an object store gets the log. Then the two limits are those of this disk, and retention deletes only what the store has.
	Tiered bool
	// SameLimits says that the store of a tiered log keeps records no longer than this disk.
	SameLimits bool
	Store      StoreChecker // of Tiered: it is asked before retention deletes. May be nil
	Compact    bool         // cleanup.policy has compact
	// SegmentBytes, SegmentTime and SegmentJitter say where Kafka would begin a new segment. Retention deletes whole segments, and the last
	// segment is not compacted by key, like Kafka's active one. Below or equal 0: no limit.
	SegmentBytes  int64
	SegmentTime   time.Duration
	SegmentJitter time.Duration
	Internal      bool // an internal topic: it has sorted files of its own, and may use the reserve
	// Of Compact:
	MinDirtyRatio    float64        // share of bytes not compacted yet above which the log is compacted
	MinCompactionLag time.Duration  // younger records are not compacted
	MaxCompactionLag time.Duration  // older records are compacted whatever the ratio; below or equal 0: no limit
	DeleteRetention  time.Duration  // how long tombstones stay readable after they were compacted
	Replicas         ReplicaChecker // nil: the log has no other replica
}

// Ends of a log. Start <= Local <= Flushed <= Written <= Next, except right after Start was moved beyond the others.
type Ends struct {
	Start   kafkaproto.Offset // log start offset: the first one that may be read
	Local   kafkaproto.Offset // the first one on this disk: above Start if only an object store has the oldest ones
	Next    kafkaproto.Offset // next to be assigned
	Written kafkaproto.Offset // below it everything can be read, but may be only in memory; see Log.Positions
	Flushed kafkaproto.Offset // below it everything survives a power cut
}

// Origin says who appends, as Kafka's AppendOrigin.
type Origin int8

const (
	// OriginClient has its sequence numbers checked.
	OriginClient Origin = iota
	// OriginCoordinator writes records and markers of a coordinator. Their sequence numbers are not checked.
	OriginCoordinator
	// OriginReplication has batches that a leader has accepted. They are not checked again.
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
	// TransactionVersion is what the producer or coordinator works under, 0 for all before version 2 (KIP-890). From 2 on a marker has
	// the epoch of the next transaction, and a producer that the log does not know begins with sequence 0.
	TransactionVersion int16
	// Inline queues the data without waking the writer. The caller must call Log.WriteInline or Log.LeaveForSync as soon as it has
	// released its locks. Until then it must not wait for anything that may wait for the log to be written. So a request with several
	// partitions must not append inline: its second append may wait for a lock whose owner waits until the first one is written.
	Inline bool
	// Deprecated: Use Inline.
	Hold bool
	// Unawaited says that nobody waits until the data is flushed. Under FlushAlways it is flushed with the next data that somebody waits for,
	// or a moment later (unawaitedFlush).
	Unawaited bool
	// Done is called once, when the engine no longer needs Data: with nil when it can be read, else with an error. That is the queued
	// position (Log.Positions), so nil is no acknowledgement. Done runs without locks
	// of the log, on the goroutine that writes: the writer's, the syncer's, or one that calls WriteInline. It must not block, so it must
	// not wait for a sync either. It is not called when Append returns an error or a duplicate. May be nil.
	Done func(error)
}

// Appended is the answer to an Append.
type Appended struct {
	First, Last   kafkaproto.Offset
	LogStart      kafkaproto.Offset
	LogAppendTime kafkaproto.Timestamp // -1 unless stamped
	Duplicate     bool                 // the log has the batch already, at First to Last
}

// ReadRequest asks for whole batches from From up to but not including UpTo.
type ReadRequest struct {
	From, UpTo  kafkaproto.Offset
	MaxBytes    int
	MinOneBatch bool // the first batch is returned even if it is larger than MaxBytes
	// Cursor makes successive reads cheaper. Each reader has its own. It may be nil.
	Cursor *Cursor
	// MaxSpans lowers the limit of 1,024 spans. Zero keeps it.
	MaxSpans int
	// Deferrable allows an empty, Limited result when Options.MaxReadFiles is reached. The caller retries later.
	Deferrable bool
}

// Read is a part of a log, as spans of files. Their bytes do not change until Release.
type Read struct {
	Spans []env.Span
	Bytes int
	Next  kafkaproto.Offset // where the next read continues; From if nothing was read
	// Limited reports that the limit on spans or open files ended the read before UpTo.
	Limited bool

	files []*file
	// release is set if the spans are of other files, see ReadOf.
	release func()
	// Memory for the usual case of one span.
	span [1]env.Span
	file [1]*file
}

// TimestampOffset is a record found by its time.
type TimestampOffset struct {
	Timestamp   kafkaproto.Timestamp
	Offset      kafkaproto.Offset
	LeaderEpoch kafkaproto.LeaderEpoch
}

// ProducerState is a log's state of one producer (DescribeProducers).
type ProducerState struct {
	ID               kafkaproto.ProducerID
	Epoch            kafkaproto.ProducerEpoch
	LastSequence     int32             // -1: none
	LastOffset       kafkaproto.Offset // of its last batch, -1: none
	OffsetDelta      int32             // of that batch: last offset minus first
	LastTimestamp    kafkaproto.Timestamp
	CoordinatorEpoch int32
	TxnStart         kafkaproto.Offset // first offset of the open transaction, -1: none
}

// AbortedTxn is an aborted transaction: read_committed skips the producer's records from First to Last, which is the marker.
type AbortedTxn struct {
	Producer    kafkaproto.ProducerID
	First, Last kafkaproto.Offset
	// LastStable was the last stable offset right after the marker. Transactions with a later marker began there or above. So a search for those
	// that began below an offset stops at the first one whose LastStable is not below it.
	LastStable kafkaproto.Offset
}

// Stats are counts since the engine was opened, and its current sizes.
type Stats struct {
	Logs, OpenFiles, WALFiles, UnsealedFiles     int
	UnsealedBytes, QueuedBytes, LiveBytes        int64
	Size                                         int64 // of all logs together: see Log.Size
	Appends, AppendedBytes, Frames, WrittenBytes int64
	Writes, Syncs, Seals, Unlinks                int64
	ProducerBytes                                int64 // estimated memory of the loaded producer state
	Scrubbed                                     int64 // bytes that Engine.Scrub has read
	Compacted                                    int64 // bytes of batches that compaction copied
	CompactionBacklog                            int64 // Backlog.Reclaim plus Backlog.Sort
	Backlog                                      Backlog
	Recycled                                     int64 // WAL files that were written over a spare
	Spares                                       int   // dead WAL files that are kept for that
	Cleaned                                      int64 // bytes of batches that compaction by key read
	CleanedAway                                  int64 // and how many of them it dropped
	SortedFiles                                  int
	Linked                                       LinkedStats
	MemoryEntries                                int
	Quarantined                                  []kafkaproto.TopicPartition
	Full                                         bool
}

// Backlog is the pending work of the background jobs.
type Backlog struct {
	Reclaim      int64 // live bytes that reclamation has to copy
	Sort         int64 // live bytes that wait to be sorted
	Clean        int64 // dirty bytes of the logs that are due for compaction by key
	DeadBytes    int64 // in sealed files, and no longer part of a log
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
	s.Backlog.Reclaim += o.Backlog.Reclaim
	s.Backlog.Sort += o.Backlog.Sort
	s.Backlog.Clean += o.Backlog.Clean
	s.Backlog.DeadBytes += o.Backlog.DeadBytes
	s.Backlog.OverdueFiles += o.Backlog.OverdueFiles
	s.Recycled, s.Spares = s.Recycled+o.Recycled, s.Spares+o.Spares
	s.Cleaned, s.CleanedAway = s.Cleaned+o.Cleaned, s.CleanedAway+o.CleanedAway
	s.Quarantined, s.Full = append(s.Quarantined, o.Quarantined...), s.Full || o.Full
}
