package coordinator

import (
	"slices"

	"github.com/streambus/streambus/internal/machine"
	"github.com/streambus/streambus/internal/testing/planted"
	"github.com/streambus/streambus/kafkaproto"
	"github.com/streambus/streambus/partition"
)

// Courier delivers the messages of machines, such as transaction markers, to the leaders of their destination
// partitions. Package coordinator/txns/markerchannel implements it for the transaction coordinator.
type Courier interface {
	// Deliver looks up the leader of each destination and makes one delivery attempt. Messages for the same node may
	// share a request. done is called once for each send, with its index, on any goroutine, possibly before Deliver
	// returns.
	//
	// If inline is false, Deliver must not block, because it may be running on the storage engine's goroutine. If
	// inline is true, it may append to local partitions.
	Deliver(sends []machine.Send, inline bool, done func(i int, resp any, err error))
	// Precedes reports whether a message to the destination only causes appends that cannot become durable before the
	// coordinator's earlier records (see Partition.Precedes). Such a message is sent as soon as its records are
	// written, without waiting for them to be committed.
	Precedes(coordinator *partition.Partition, to machine.Place) bool
}

// pendingSend is a message that is sent when the high watermark reaches requiredOffset. Unlike a reply, it has no
// timeout: the machine would not learn that the message was never sent.
type pendingSend struct {
	requiredOffset kafkaproto.Offset
	continued      bool // send it as soon as the log is written up to requiredOffset
	send           machine.Send
}

// takeDueSends removes and returns the parked messages that may be sent: those whose records are committed, and
// continued ones whose records are written. s.mu must be held.
//
// Each message counts against Options.QueueLimit until the machine has seen its outcome. New requests are therefore
// rejected early enough to leave space in the queue for all outcomes.
func (s *shard) takeDueSends(high kafkaproto.Offset) []machine.Send {
	var out []machine.Send
	s.parkedSends = slices.DeleteFunc(s.parkedSends, func(w pendingSend) bool {
		due := w.requiredOffset <= high || w.continued && w.requiredOffset <= s.writtenTo || planted.Is(planted.MarkersEarly)
		if due {
			out = append(out, w.send)
		}
		return due
	})
	if len(s.parkedSends) == 0 {
		s.parkedSends = nil
	}
	s.inFlight.Add(int64(len(out)))
	return out
}

// deliver passes messages to the Courier and queues their outcomes.
func (s *shard) deliver(incarnation uint64, sends []machine.Send, inline bool) {
	if len(sends) == 0 {
		return
	}
	s.host.o.Courier.Deliver(sends, inline, func(i int, resp any, err error) {
		if report := s.host.o.Events.Retrying; report != nil && err != nil {
			report("coordinator_request", err, "coordinator", s.host.o.Topic, "topic", sends[i].To.Topic, "partition", sends[i].To.Partition)
		}
		s.queueOutcome(incarnation, machine.Outcome{Send: sends[i], Answer: resp, Err: err})
	})
}

// queueOutcome queues the outcome of a message, even if the queue is full. It discards the outcome if the machine that
// sent the message has been dropped, because the current machine has derived from the log what to resend. It never runs
// the loop inline, because it may be called on the storage engine's goroutine.
func (s *shard) queueOutcome(incarnation uint64, o machine.Outcome) {
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.state == unloaded || s.incarnation != incarnation || o.Err != nil && planted.Is(planted.OutcomeLost) {
		s.inFlight.Add(-1)
		return
	}
	s.queue = append(s.queue, queued{input: o, outcome: true})
	s.startLoop()
}
