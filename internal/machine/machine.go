// Package machine has the types that all pure state machines of StreamBus share: the controller, the group coordinators and the
// transaction coordinator. A machine decides (Step) and applies records (Replay); its driver does everything else. Nothing in here has
// a goroutine, a clock, a lock or a socket, and no machine may have one either: time, ids and randomness come in as arguments.
//
// Drivers: controller/quorum (over raft) and shard (over a partition). Read Result first.
package machine

import "time"

// Ticket says which input a Reply answers. The driver gives each input a ticket. The Reply may be in the Result of a later input: a
// JoinGroup is answered by the step of the last member that joins.
type Ticket uint64

// Reply is an answer to the input that came with Ticket. It leaves when the Records of the same Result are committed, and all records
// before them: so nobody is told anything that a failover takes back.
type Reply struct {
	Ticket Ticket
	Value  any   // what the machine's package says the input is answered with; nil if Err is set
	Err    error // carries its Kafka code (kafkaproto.Code)
}

// Timer asks for an input at a time. A second timer with the same key replaces the first; a zero At removes it.
type Timer struct {
	Key string
	At  time.Time
}

// Place names whoever leads a partition.
type Place struct {
	Topic     string
	Partition int32
}

// Send is a message to whoever leads a place. It leaves when the Records of the same Result are committed, like a Reply, however
// long that takes. The driver tries once; the machine that decided it gets an Outcome as an input. If that machine is dropped
// before, nothing may have been sent: the next one decides from its log what is to be sent again.
type Send struct {
	To      Place
	Message any // what the driver's courier can carry
}

// Outcome is the input that tells what became of a Send. To try again is the machine's to decide.
type Outcome struct {
	Send   Send
	Answer any   // what came back; nil if Err is set
	Err    error // why there is no answer. The message may have arrived all the same
}

// Result is all that one Step decided. R is the machine's type of records. They are written to the log and given to Replay, which is the
// only way to change the state that survives a failover.
type Result[R any] struct {
	Records []R
	// Producer is set when the Records belong to a transaction: they count when its commit marker is replayed.
	Producer *Producer
	// Loose allows to write the Records in parts, of which a crash may lose the last. It is for steps that decide more than fits into a batch, and
	// whose first records are valid without the others. All other Records are written all or none.
	Loose bool
	// Unawaited allows to flush the Records a moment later. It is for those that nobody asks for soon.
	Unawaited bool
	Replies   []Reply
	Timers    []Timer
	Sends     []Send
	Notes     []Note
}

// Note is something that operators may want to read. The driver logs it, at level info.
type Note struct {
	Text  string
	Attrs []any // keys and values by turns, as package slog takes them
}

// Record is an entry of a coordinator's log, key and value in Kafka's own formats. A nil Value is a tombstone.
type Record struct {
	Key   []byte
	Value []byte
}

// Producer is whose transaction a record of a coordinator's log belongs to.
type Producer struct {
	ID    int64 // -1: none, the record counts at once
	Epoch int16
}

// NoProducer belongs to a record outside of any transaction.
var NoProducer = Producer{ID: -1, Epoch: -1}
