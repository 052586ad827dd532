// Package machine defines the types shared by StreamBus's pure state machines: the controller and the group, share and
// transaction coordinators. A machine makes decisions (Step) and applies records (Replay), and its driver does all I/O.
// Neither this package nor any machine may use a goroutine, clock, lock or socket: time, IDs and randomness are passed
// in as arguments.
//
// The drivers are controller/quorum, over Raft, and coordinator, over a partition. Read Result in machine.go first. step.go,
// session.go and timer_key.go have helpers for building a Result.
package machine

import "time"

// Ticket is a request ID: the driver assigns one to each input, and the Reply carries it. The Reply may be in the
// Result of a later input. For example, every JoinGroup of a rebalance gets its reply in the step of the last member to
// join.
type Ticket uint64

// Reply is the result of the request identified by Ticket. The driver releases it when the Records of the same Result
// and all earlier records are committed, so a client never learns anything that a failover could undo.
type Reply struct {
	Ticket Ticket
	Value  any   // the type is documented with the input; nil if Err is set
	Err    error // carries a Kafka error code (kafkaproto.Code)
}

// Timer schedules an input for the time At. It replaces any earlier timer with the same key. A zero At cancels the
// timer.
type Timer struct {
	Key string
	At  time.Time
}

// Place is a topic partition, identified by topic name. As the destination of a Send, it stands for the partition's
// current leader.
type Place struct {
	Topic     string
	Partition int32
}

// Send is a message to the leader of a partition. Like a Reply, it is held until the Records of the same Result are
// committed, but it never times out. The driver makes one delivery attempt and returns an Outcome to the machine as an
// input. If the machine is dropped first, the message may never be sent, so the next machine must derive from the log
// what to resend.
type Send struct {
	To      Place
	Message any // a type that the driver's coordinator.Courier can deliver
}

// Outcome is the input that reports the result of a Send. The machine decides whether to retry.
type Outcome struct {
	Send   Send
	Answer any   // the response; nil if Err is set
	Err    error // why delivery failed; the message may still have arrived
}

// Paused is the input that reports a pause of the process to a coordinator. It precedes the timers that became due during
// the pause, which must not count towards a client's timeout.
type Paused struct {
	For time.Duration
}

// Result is the output of one Step. R is the machine's record type. The driver writes the Records to the log and passes
// them to Replay. Only state changes that are expressed as records survive a failover.
type Result[R any] struct {
	Records []R
	// Producer is set if the Records belong to a transaction. They take effect when its commit marker is replayed.
	Producer *Producer
	// Loose allows the driver to split the Records into several batches, so that a crash may lose a suffix of them. It
	// is for steps that produce more than fits into one batch, and whose records are valid without those that follow.
	// By default, the Records are written atomically.
	Loose bool
	// Unawaited allows the driver to delay syncing the Records for a moment, because no request is waiting for them.
	Unawaited bool
	Replies   []Reply
	Timers    []Timer
	Sends     []Send
	Notes     []Note
}

// Note is a log message for operators. The driver logs it at level info.
type Note struct {
	Text  string
	Attrs []any // alternating keys and values, as in package slog
}

// Record is an entry in a coordinator's log. Key and Value use Kafka's formats. A nil Value is a tombstone.
type Record struct {
	Key   []byte
	Value []byte
}

// Producer is a producer ID and epoch. For a record in a coordinator's log, it identifies the transaction that the
// record belongs to.
type Producer struct {
	ID    int64 // -1 if there is no producer: the record takes effect immediately
	Epoch int16
}

// NoProducer is the Producer of a non-transactional record.
var NoProducer = Producer{ID: -1, Epoch: -1}
