package partition

import (
	"errors"
	"fmt"
	"sync"
	"time"

	"github.com/streambus/streambus/controller"
	"github.com/streambus/streambus/internal/system/env"
	"github.com/streambus/streambus/kafkaproto"
	"github.com/streambus/streambus/partition/replication"
)

// maxProposed limits the partitions in one AlterPartition command. The remainder go into the next one.
const maxProposed = 2000

// proposalBackoff is the pause after an AlterPartition command of which any part has failed.
const proposalBackoff = 50 * time.Millisecond

// proposalSender sends ISR proposals to the controller, like Kafka's AlterPartitionManager. It batches many partitions
// into one command, and has one command in flight at a time. Its goroutine runs only while there are proposals.
type proposalSender struct {
	logs     logReporter // reports logs for leader elections
	offline  offlineReporter
	disks    diskMonitor // reports replicas on slow disks
	m        *Manager
	counters isrCounters

	mu      sync.Mutex // acquired under Partition.mu; no other lock is acquired under it
	waiting []*Partition
	running bool
	closed  bool
	wg      sync.WaitGroup
}

// partitionProposal is a partition with its proposal.
type partitionProposal struct {
	p *Partition
	replication.Proposal
}

// add queues a partition whose proposal is to be sent.
func (q *proposalSender) add(p *Partition) {
	q.mu.Lock()
	defer q.mu.Unlock()
	if q.closed {
		return
	}
	q.waiting = append(q.waiting, p)
	if !q.running {
		q.running = true
		q.wg.Go(q.run)
	}
}

// nextBatch removes up to maxProposed partitions from the queue. It returns nil, which ends the goroutine, if the queue
// is empty or the Manager is closed. After Close, commands fail immediately, so continuing would requeue the proposals
// forever.
func (q *proposalSender) nextBatch() []*Partition {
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

func (q *proposalSender) run() {
	for {
		partitions := q.nextBatch()
		if partitions == nil {
			return
		}
		var rows []partitionProposal
		taken := map[*Partition]bool{} // a partition is queued again if its leader epoch changes while it waits
		for _, p := range partitions {
			if taken[p] {
				continue
			}
			taken[p] = true
			if proposal, ok := p.takeProposal(); ok {
				rows = append(rows, partitionProposal{p, proposal})
			}
		}
		if len(rows) > 0 && !q.send(rows) {
			env.Sleep(q.m.ctx, q.m.env.Clock, proposalBackoff)
		}
	}
}

// send sends one command and passes the results to the partitions. It reports whether all proposals were accepted.
func (q *proposalSender) send(rows []partitionProposal) bool {
	self, _ := q.m.broker(q.m.nodeID)
	c := controller.AlterPartition{BrokerID: q.m.nodeID, BrokerEpoch: self.Epoch, Partitions: make([]controller.AlterPartitionRow, len(rows))}
	for i, r := range rows {
		c.Partitions[i] = controller.AlterPartitionRow{ID: r.p.id, LeaderEpoch: r.LeaderEpoch, PartitionEpoch: r.PartitionEpoch, Protectors: r.Protectors}
		for _, m := range r.ISR {
			c.Partitions[i].ISR = append(c.Partitions[i].ISR, controller.ISRMember{ID: m.ID, Epoch: m.Epoch})
		}
	}
	value, err := q.m.quorum.Submit(q.m.ctx, c)
	results, ok := value.([]controller.AlterPartitionResult)
	if err == nil && (!ok || len(results) != len(rows)) {
		err = fmt.Errorf("%w: %d responses to %d proposals", kafkaproto.ErrUnknownServerError, len(results), len(rows))
	}
	q.m.reportRetry("isr_update", err, "partitions", len(rows))
	accepted := err == nil
	for i, r := range rows {
		if err != nil {
			// The command may have been applied regardless of the error, so report one that causes a retry.
			r.p.handleProposalResult(r.Proposal, replication.Decided{}, kafkaproto.ErrNotController.With("%w", err))
			continue
		}
		if results[i].Err != nil || results[i].Partition == nil {
			accepted = false
			if !errors.Is(results[i].Err, kafkaproto.ErrNewLeaderElected) { // the normal end of a reassignment
				q.m.reportRetry("isr_update", results[i].Err, append(r.p.logAttrs(), "partition_epoch", r.PartitionEpoch)...)
			}
			r.p.handleProposalResult(r.Proposal, replication.Decided{}, results[i].Err)
			continue
		}
		r.p.handleProposalResult(r.Proposal, decidedOf(results[i].Partition), nil)
	}
	return accepted
}

func (q *proposalSender) close() {
	q.mu.Lock()
	q.closed = true
	q.mu.Unlock()
	q.wg.Wait()
}

// broker returns a broker's metadata, or false if there is no broker with that ID.
func (m *Manager) broker(id int32) (controller.Broker, bool) {
	if b, ok := m.image.Load().Broker(id); ok {
		return *b, true
	}
	return controller.Broker{}, false
}

// active reports whether a broker is neither fenced nor shutting down. With a stalled disk, a broker can be shutting down indefinitely.
func (m *Manager) active(id int32) bool {
	b, ok := m.broker(id)
	return ok && b.Active()
}

// scheduleISRCheck checks the ISRs of all partitions every half of replica.lag.time.max.ms, like Kafka's isr-expiration
// task. applyMu is held.
func (m *Manager) scheduleISRCheck() {
	m.isrTimer = m.env.Clock.AfterFunc(max(m.replica.lag/2, time.Millisecond), func() {
		now := m.runningTime()
		for _, p := range m.Partitions() {
			p.checkISR(now)
		}
		m.applyMu.Lock()
		defer m.applyMu.Unlock()
		if !m.closed {
			m.reportLostAgain()
			m.scheduleISRCheck()
		}
	})
}
