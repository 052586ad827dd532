package shard

import (
	"slices"

	"github.com/streambus/streambus/internal/machine"
	"github.com/streambus/streambus/internal/planted"
	"github.com/streambus/streambus/kafkaproto"
	"github.com/streambus/streambus/partition"
)

// Courier takes the messages of machines to the nodes that lead their places.
type Courier interface {
	// Deliver finds who leads each place and tries once to get an answer; what goes to one node may go in one request. done is
	// called once for each send, with its index, from any goroutine and perhaps before Deliver returns. Without inline Deliver must not
	// block: the goroutine may be the storage engine's. With it, it may append to partitions of this node.
	Deliver(sends []machine.Send, inline bool, done func(i int, answer any, err error))
	// Precedes returns whether all that a message to a place leads to is appended to the write-ahead log of the coordinator's own partition,
	// as Partition.Precedes has it. The message then leaves when its records are written.
	Precedes(coordinator *partition.Partition, to machine.Place) bool
}

// waitingSend is a message that leaves when the high watermark has reached an offset, however long that takes.
type waitingSend struct {
	waitsFor  kafkaproto.Offset
	continued bool // it leaves when the records up to that offset are written
	send      machine.Send
}

// dueSends takes out the messages whose records are committed. mu is held.
//
// Each message counts as an input without an answer until the machine has seen its outcome. So new requests are refused early enough
// that there is always room for outcomes.
func (s *shard) dueSends(high kafkaproto.Offset) []machine.Send {
	var out []machine.Send
	s.waitingSends = slices.DeleteFunc(s.waitingSends, func(w waitingSend) bool {
		due := w.waitsFor <= high || w.continued && w.waitsFor <= s.writtenTo || planted.Is(planted.MarkersEarly)
		if due {
			out = append(out, w.send)
		}
		return due
	})
	if len(s.waitingSends) == 0 {
		s.waitingSends = nil
	}
	s.unanswered.Add(int64(len(out)))
	return out
}

// deliver gives messages to the courier.
func (s *shard) deliver(incarnation uint64, sends []machine.Send, inline bool) {
	if len(sends) == 0 {
		return
	}
	s.host.o.Courier.Deliver(sends, inline, func(i int, answer any, err error) {
		if report := s.host.o.Events.Retrying; report != nil && err != nil {
			report("coordinator_request", err, "coordinator", s.host.o.Topic, "topic", sends[i].To.Topic, "partition", sends[i].To.Partition)
		}
		s.queueOutcome(incarnation, machine.Outcome{Send: sends[i], Answer: answer, Err: err})
	})
}

// queueOutcome queues the outcome of a message, even if the queue is full. The outcome of a message that a dropped machine has sent
// is thrown away: the present one has decided by itself what is to be sent again. The loop is handed over, because this goroutine may
// be the storage engine's.
func (s *shard) queueOutcome(incarnation uint64, o machine.Outcome) {
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.state == ended || s.incarnation != incarnation || o.Err != nil && planted.Is(planted.OutcomeLost) {
		s.unanswered.Add(-1)
		return
	}
	s.queue = append(s.queue, queued{input: o, outcome: true})
	s.startLoop()
}
