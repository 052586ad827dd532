package coordinator

import (
	"log/slog"
	"time"

	"github.com/streambus/streambus/internal/machine"
	"github.com/streambus/streambus/internal/system/env"
	"github.com/streambus/streambus/kafkaproto"
	"github.com/streambus/streambus/partition"
)

// Machine is the pure state machine that a shard drives, the counterpart of Kafka's CoordinatorShard. Its methods are
// never called concurrently.
type Machine interface {
	// Step processes one input. t is the request ID that the reply must carry, or 0 if no reply is expected. The reply
	// may be part of a later step's result.
	Step(now time.Time, t machine.Ticket, input any) machine.Result[machine.Record]
	// Replay applies one log record. It is called during the load, and for each new record right after the Step that
	// produced it. The record's bytes are valid only until Replay returns. After an error, the machine is discarded.
	Replay(offset int64, p machine.Producer, r machine.Record) error
	// ReplayMarker commits or aborts the transaction that p has open in this partition.
	ReplayMarker(offset int64, p machine.Producer, commit bool)
	// Loaded is called once, after the whole log has been replayed and before the first request. If a value was
	// published (Host.Publish), a Step with that value precedes it.
	Loaded(now time.Time) machine.Result[machine.Record]
}

// Options configures a Host. The first six fields are required.
type Options struct {
	Env        env.Env
	NodeID     int32
	Topic      string // the internal topic, such as "__consumer_offsets"
	Partitions *partition.Manager
	New        func(partition int32, epoch kafkaproto.LeaderEpoch) Machine
	Timer      func(key string) any // builds the input for an expired timer
	// Writes reports whether an input always produces records. While the disk is full, the shard rejects such inputs
	// before the machine sees them. Otherwise the log would reject the records, the machine would be dropped, and all
	// its clients would have to wait for a reload. Writes may be nil.
	Writes func(input any) bool
	// Lease is the partition.Options.Lease of Partitions. Once the lease has expired, a coordinator serves requests
	// only while the followers of its partition confirm its leadership, because a successor may have newer state. Lease
	// is called for every input.
	Lease func() time.Time

	// Courier delivers the machines' messages, such as transaction markers. It may be nil if they send none.
	Courier Courier

	Codec kafkaproto.Codec // compression of new batches (offsets.topic.compression.codec)
	// CommitTimeout is how long a reply waits for the high watermark (offsets.commit.timeout.ms). The default is 5 s.
	CommitTimeout time.Duration
	// LoadBytes is the size of one read during a load (offsets.load.buffer.size). The default is 5 MiB.
	LoadBytes int
	// QueueLimit is the maximum number of requests per shard that are queued or await their reply. The default is
	// 100,000.
	QueueLimit int
	Logger     *slog.Logger
	Events     Events
}

// Events holds callbacks for metrics and logging. Any of them may be nil, and none may block.
type Events struct {
	// Loaded is called when a shard has been loaded. took is measured with the clock of Env.
	Loaded func(partition int32, records int, took time.Duration)
	// Failed is called when a shard could not be loaded, or when its machine was dropped after a failed append or a
	// panic.
	Failed func(partition int32, err error)
	// Appended is called after each append to the log, with the number of records and of the steps that produced them.
	Appended func(partition int32, records, steps int)
	// Retrying is called when a message, such as a transaction marker, could not be delivered. The machine decides
	// whether to resend it. attrs are slog attributes.
	Retrying func(operation string, err error, attrs ...any)
}
