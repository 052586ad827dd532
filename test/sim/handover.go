package sim

import (
	"bytes"
	"encoding/json"
	"io"
	"net"
	"slices"

	"github.com/streambus/streambus/controller"
	"github.com/streambus/streambus/internal/extension/handover"
	"github.com/streambus/streambus/kafkaproto"
)

// The controller's machine, handover.Exchange and the leaders are the real ones. This file only carries their messages.

const laneHandover = "handover"

// handoverConn is the controller's end of a connection to a leader.
type handoverConn struct {
	s         *Sim
	from      *process
	to        int32
	responses chan []byte // closed when the connection ends
	unread    bytes.Buffer
	closed    bool // belongs to the goroutine of Run
}

// requestHandover is what package quorum does with a request of the machine.
func (q *quorum) requestHandover(req handover.Request) {
	from, m := q.leader, q.machine
	x := handover.Begin(req, from.clock.Now(), q.s.plan.session(), 2*q.s.net.latency)
	c := &handoverConn{s: q.s, from: from, to: req.Leader, responses: make(chan []byte, len(req.Partitions)+1)}
	q.s.later(x.Timeout, "handover timeout", c.close)
	deliver := func(r handover.Result) {
		q.s.after(0, &event{owner: from.n, process: from, what: "handover result", do: func() {
			if q.machine == m {
				q.s.check.handedOver(req, r)
				q.push(&command{cmd: controller.HandoverResult{Result: r}})
			}
		}})
	}
	go func() {
		if err := x.Run(c, deliver); err != nil {
			deliver(x.Failure(from.clock.Now(), false))
		}
	}()
}

func (c *handoverConn) close() {
	if !c.closed {
		c.closed = true
		close(c.responses)
	}
}

// Write sends the request. A proxy may deliver it late, or twice.
func (c *handoverConn) Write(request []byte) (int, error) {
	c.s.after(0, &event{owner: c.from.n, process: c.from, what: "call " + laneHandover, do: func() {
		c.s.call(c.from.n.id, c.to, laneHandover, func(at *process, reply func(any)) { go c.serve(at, request, reply) }, func(_ any, err error) {
			if err != nil {
				c.close()
			}
		})
	}})
	return len(request), nil
}

func (c *handoverConn) serve(at *process, request []byte, reply func(any)) {
	client, server := net.Pipe()
	go at.manager.ServeHandover(server)
	_, _ = client.Write(request)
	for responses := json.NewDecoder(client); ; {
		var response json.RawMessage
		if err := responses.Decode(&response); err != nil {
			reply(nil)
			return
		}
		c.s.after(0, &event{owner: at.n, process: at, what: "handover response", do: func() {
			c.s.net.send(conn{c.to, c.from.n.id, laneHandover}, func() { c.receive(response) }, c.close)
		}})
	}
}

func (c *handoverConn) receive(response []byte) {
	if !c.closed && len(c.responses) < cap(c.responses) {
		c.responses <- response
	}
}

func (c *handoverConn) Read(p []byte) (int, error) {
	if c.unread.Len() == 0 {
		select {
		case response, open := <-c.responses:
			if !open {
				return 0, io.ErrUnexpectedEOF
			}
			c.unread.Write(response)
		case <-c.from.ended:
			return 0, errNet
		}
	}
	return c.unread.Read(p)
}

// leaderAck is a batch that a leader has acknowledged with acks=1, whether or not the response has arrived.
type leaderAck struct {
	epoch  kafkaproto.LeaderEpoch
	offset kafkaproto.Offset
	value  string // of its first record
}

// plannedChanges checks that only a failover loses acks=1 records of a partition.
type plannedChanges struct {
	acks []leaderAck
	// failovers are the leader epochs whose end may have lost records: the leader had failed, stayed without a response, or accepted writes
	// again before it learned of its successor, or the controller has recorded the loss.
	failovers []kafkaproto.LeaderEpoch
}

// handedOver is called with each result, before the controller gets it.
func (c *checks) handedOver(req handover.Request, r handover.Result) {
	for _, choice := range r.Choices {
		p := req.Partitions[choice.Index]
		id := kafkaproto.TopicPartition{Topic: choice.Topic, Partition: kafkaproto.PartitionID(choice.Partition)}
		c.s.note("quorum", "%s: node %d hands over epoch %d to %d", c.s.name(id), req.Leader, p.LeaderEpoch, choice.Successor)
		if choice.Unknown && !p.Optional || choice.LosesRecords {
			c.failsOver(id, kafkaproto.LeaderEpoch(p.LeaderEpoch))
		} else if choice.Successor != handover.NoSuccessor {
			c.handovers++
		}
	}
}

func (c *checks) failsOver(id kafkaproto.TopicPartition, epoch kafkaproto.LeaderEpoch) {
	h := c.part(id)
	h.planned.failovers = append(h.planned.failovers, epoch)
}

// handoverExpired is called when a leader has accepted writes again.
func (c *checks) handoverExpired(l *process) {
	for _, p := range l.manager.Partitions() {
		if epoch, err := p.Epoch(); err == nil {
			c.failsOver(p.ID(), epoch)
		}
	}
}

// epochEnded is called for each new leader epoch. brokers has the registrations and fencings up to that event.
func (c *checks) epochEnded(id kafkaproto.TopicPartition, old, next *controller.Partition, before *controller.Image, brokers map[int32]*controller.Broker) {
	was, registered := before.Broker(old.Leader)
	if !registered {
		return
	}
	now, l := brokers[old.Leader], c.s.node(old.Leader).process
	running := l != nil && l.no == processNumber(was) && !was.Fenced && !now.Fenced && now.Epoch == was.Epoch
	if running && l.manager != nil {
		p, err := l.manager.Partition(id)
		running = err != nil || p.Dir().Failed() == nil
	}
	if !running || next.Leader == controller.NoLeader { // a suspension takes a leader whose heartbeats are overdue for failed
		c.failsOver(id, old.LeaderEpoch)
	}
}

// checkLeaderAcks is given the final log.
func (c *checks) checkLeaderAcks(h *partHistory, at map[kafkaproto.Offset]record) {
	for _, a := range h.planned.acks {
		r, there := at[a.offset]
		if there && r.value == a.value {
			continue
		}
		// The record was lost before the epoch that has reused its offset.
		excused := func(e kafkaproto.LeaderEpoch) bool {
			return e >= a.epoch && (!there || e < r.epoch || r.epoch <= a.epoch)
		}
		if !slices.ContainsFunc(h.planned.failovers, excused) {
			c.failLost(h, short(a.value)+" was acknowledged with acks=1, saw only planned changes of leader", r, there)
			return
		}
	}
}
