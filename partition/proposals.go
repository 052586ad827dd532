package partition

import (
	"context"
	"errors"
	"fmt"
	"sync"
	"time"

	"github.com/streambus/streambus/controller"
	"github.com/streambus/streambus/internal/system/env"
	"github.com/streambus/streambus/kafkaproto"
	"github.com/streambus/streambus/partition/internal/worker"
	"github.com/streambus/streambus/partition/replication"
)

// maxProposed limits the partitions in one AlterPartition command. The remainder go into the next one.
const maxProposed = 2000

// proposalBackoff is the pause after an AlterPartition command of which any part has failed.
const proposalBackoff = 50 * time.Millisecond

// proposalSender sends ISR proposals to the controller, like Kafka's AlterPartitionManager. It batches many partitions
// into one command.
type proposalSender struct {
	m        *Manager
	worker   worker.Worker
	counters isrCounters

	mu      sync.Mutex
	waiting []*Partition
}

// partitionProposal is a partition with its proposal.
type partitionProposal struct {
	p *Partition
	replication.Proposal
}

// add queues a partition whose proposal is to be sent.
func (q *proposalSender) add(p *Partition) {
	q.mu.Lock()
	q.waiting = append(q.waiting, p)
	q.mu.Unlock()
	q.worker.Wake()
}

// nextBatch removes up to maxProposed partitions from the queue.
func (q *proposalSender) nextBatch() []*Partition {
	q.mu.Lock()
	defer q.mu.Unlock()
	batch := q.waiting
	q.waiting = nil
	if len(batch) > maxProposed {
		q.waiting = batch[maxProposed:]
		q.worker.Wake()
	}
	return batch[:min(len(batch), maxProposed)]
}

func (q *proposalSender) run() {
	var rows []partitionProposal
	taken := map[*Partition]bool{} // a partition is queued again if its leader epoch changes while it waits
	for _, p := range q.nextBatch() {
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

// send sends one command and passes the results to the partitions. It reports whether all proposals were accepted.
func (q *proposalSender) send(rows []partitionProposal) bool {
	c := controller.AlterPartition{BrokerID: q.m.nodeID, BrokerEpoch: q.m.brokerEpoch(), Partitions: make([]controller.AlterPartitionRow, len(rows))}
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

// brokerEpoch returns this node's broker epoch, or 0 if it is not registered.
func (m *Manager) brokerEpoch() int64 {
	if b, ok := m.image.Load().Broker(m.nodeID); ok {
		return b.Epoch
	}
	return 0
}

// submit sends a command to the controller, and waits for the result for up to replica.lag.time.max.ms.
func (m *Manager) submit(c controller.Command) (any, error) {
	ctx, cancel := context.WithTimeout(m.ctx, m.replica.lag)
	defer cancel()
	return m.quorum.Submit(ctx, c)
}

// active reports whether a broker is neither fenced nor shutting down. With a stalled disk, a broker can be shutting down indefinitely.
func (m *Manager) active(id int32) bool { return m.image.Load().Active(id) }

// checkISRs checks the ISRs of all partitions every half of replica.lag.time.max.ms, like Kafka's isr-expiration task.
func (m *Manager) checkISRs() {
	now := m.runningTime()
	for _, p := range m.Partitions() {
		p.checkISR(now)
	}
	m.applyMu.Lock()
	defer m.applyMu.Unlock()
	m.reportLostAgain()
	m.corruption.reportAgain()
	m.scheduleISRCheck()
}

func (m *Manager) scheduleISRCheck() { m.isrChecker.WakeAfter(max(m.replica.lag/2, time.Millisecond)) }
