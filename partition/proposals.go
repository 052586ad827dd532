package partition

import (
	"errors"
	"fmt"
	"sync"
	"time"

	"github.com/streambus/streambus/controller"
	"github.com/streambus/streambus/internal/env"
	"github.com/streambus/streambus/kafkaproto"
	"github.com/streambus/streambus/replication"
)

// maxProposed bounds the partitions of one AlterPartition command. The others follow in the next one.
const maxProposed = 2000

// proposalPause is how long the manager waits after an AlterPartition that failed or has to be sent again.
const proposalPause = 50 * time.Millisecond

// proposals sends the proposed changes of ISRs to the controller, those of many partitions in one command. One command is in flight at a
// time. A goroutine runs while there are proposals.
type proposals struct {
	logs     logReporter // proposes leaders, as the rest proposes ISRs
	disks    diskMonitor // proposes the replicas that should give way to others
	m        *Manager
	counters isrCounters

	mu      sync.Mutex // taken with a partition's mu held; takes none itself
	waiting []*Partition
	running bool
	closed  bool
	ended   sync.WaitGroup
}

// proposed is a partition with its proposal.
type proposed struct {
	p *Partition
	replication.Proposal
}

// add queues a partition whose proposal is to be sent.
func (q *proposals) add(p *Partition) {
	q.mu.Lock()
	defer q.mu.Unlock()
	if q.closed {
		return
	}
	q.waiting = append(q.waiting, p)
	if !q.running {
		q.running = true
		q.ended.Go(q.run)
	}
}

// nextBatch removes up to maxProposed partitions from the queue. It returns nil, which ends the goroutine, if the queue is empty or the
// manager is closed. A closed manager must not go on: its commands fail at once, and the proposals would be queued again without end.
func (q *proposals) nextBatch() []*Partition {
	q.mu.Lock()
	defer q.mu.Unlock()
	n := min(len(q.waiting), maxProposed)
	batch := q.waiting[:n:n]
	if q.waiting = q.waiting[n:]; n == 0 || q.closed || q.m.ctx.Err() != nil {
		q.waiting, q.running = nil, false
		return nil
	}
	return batch
}

func (q *proposals) run() {
	for {
		partitions := q.nextBatch()
		if partitions == nil {
			return
		}
		var rows []proposed
		for _, p := range partitions {
			if want, ok := p.proposal(); ok {
				rows = append(rows, proposed{p, want})
			}
		}
		if len(rows) > 0 && !q.send(rows) {
			env.Sleep(q.m.ctx, q.m.env.Clock, proposalPause)
		}
	}
}

// send sends one command and passes the answers to the partitions. It returns whether all proposals were accepted.
func (q *proposals) send(rows []proposed) bool {
	self, _ := q.m.broker(q.m.nodeID)
	c := controller.AlterPartition{BrokerID: q.m.nodeID, BrokerEpoch: self.Epoch, Partitions: make([]controller.AlterPartitionRow, len(rows))}
	for i, r := range rows {
		c.Partitions[i] = controller.AlterPartitionRow{ID: r.p.id, LeaderEpoch: r.LeaderEpoch, PartitionEpoch: r.PartitionEpoch}
		for _, m := range r.ISR {
			c.Partitions[i].ISR = append(c.Partitions[i].ISR, controller.ISRMember{ID: m.ID, Epoch: m.Epoch})
		}
	}
	value, err := q.m.quorum.Submit(q.m.ctx, c)
	answers, ok := value.([]controller.AlterPartitionAnswer)
	if err == nil && (!ok || len(answers) != len(rows)) {
		err = fmt.Errorf("%w: %d responses to %d proposals", kafkaproto.ErrUnknownServerError, len(answers), len(rows))
	}
	q.m.retrying("isr_update", err, "partitions", len(rows))
	accepted := err == nil
	for i, r := range rows {
		if err != nil {
			// Whatever the error is, the command may have been executed.
			r.p.decided(r.Proposal, replication.Decided{}, kafkaproto.ErrNotController.With("%w", err))
			continue
		}
		if answers[i].Err != nil || answers[i].Partition == nil {
			accepted = false
			if !errors.Is(answers[i].Err, kafkaproto.ErrNewLeaderElected) { // that is how a reassignment completes
				q.m.retrying("isr_update", answers[i].Err, r.p.logAttrs()...)
			}
			r.p.decided(r.Proposal, replication.Decided{}, answers[i].Err)
			continue
		}
		r.p.decided(r.Proposal, decidedOf(answers[i].Partition), nil)
	}
	return accepted
}

func (q *proposals) close() {
	q.mu.Lock()
	q.closed = true
	q.mu.Unlock()
	q.ended.Wait()
}

// broker returns a broker of the metadata, and false if there is none with that id.
func (m *Manager) broker(id int32) (controller.Broker, bool) {
	m.mu.RLock()
	defer m.mu.RUnlock()
	if b, ok := m.image.Broker(id); ok {
		return *b, true
	}
	return controller.Broker{}, false
}

// active reports whether a broker is neither fenced nor shutting down. With a stalled disk, a broker can be shutting down indefinitely.
func (m *Manager) active(id int32) bool {
	b, ok := m.broker(id)
	return ok && b.Active()
}

// checkISRsLater checks the ISRs of all partitions after half of replica.lag.time.max.ms, as Kafka does, and then again and again.
func (m *Manager) checkISRsLater() {
	m.isrTimer = m.env.Clock.AfterFunc(max(m.replica.lag/2, time.Millisecond), func() {
		now := m.now()
		for _, p := range m.Partitions() {
			p.checkISR(now)
		}
		m.applying.Lock()
		defer m.applying.Unlock()
		if !m.closed {
			m.reportLostAgain()
			m.checkISRsLater()
		}
	})
}
