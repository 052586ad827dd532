package sim

import (
	"cmp"
	"errors"
	"fmt"
	"slices"
	"sync/atomic"

	"github.com/streambus/streambus/controller"
	"github.com/streambus/streambus/kafkaproto"
)

// checks records everything that is observable from outside the nodes: the responses to clients, the metadata, and the
// contents of the disks. All of StreamBus's guarantees are checked against it.
type checks struct {
	s         *Sim
	findings  []string
	faults    int
	crashes   int // processes that were killed, by power failures too
	powered   int // power failures
	acks      int // acknowledged records
	read      int // records that consumers were shown
	progress  int // records that members of consumer groups (KIP-848) have committed
	served    int // probes that had to succeed, and did
	late      int // requests that arrived after their sender had given up, or again
	survived  int // committed records that running replicas had when an operator dealt with a failed directory
	rejected  int // probes that a replaced leader had to reject
	handovers int // successors that running leaders have chosen
	stored    int // records that only the object store had in the end
	// How often a check found a record below the log start, or replaced by compaction.
	deleted, compacted int
	parallelCopies     atomic.Int64
	parts              map[kafkaproto.TopicPartition]*partHistory
	lastReported       map[groupPart]*commitHistory
	shares             map[groupGeneration]map[kafkaproto.TopicPartition]string
	leaders            map[leadership]leaderOf
	txns               transactionChecks
	queue              queueChecks
	exposures          []exposure
	reportedLosses     int // partitions that have lost an acknowledged record under `adaptive`
	lossReports        lossCounts
	live               *liveness // nil outside the liveness phase

	lostDisks, returnsToOne int // see growth.go
}

// partHistory is what was seen of a partition.
type partHistory struct {
	id    kafkaproto.TopicPartition
	rules topicRules
	ours  bool // one of the clients' topics
	// waived is why nothing is promised for this partition any more; empty while the promises hold.
	waived      string
	acked       map[kafkaproto.Offset]ackedRecord
	sent        map[string]bool
	shown       map[kafkaproto.Offset]record   // to consumers
	high        kafkaproto.Offset              // the highest that was reported to a client
	latest      listed                         // of the latest leader epoch
	committed   []record                       // the committed records, indexed by offset
	compared    map[*process]kafkaproto.Offset // up to where a replica was compared
	complete    completeReplicas
	streak      writeStreak
	planned     plannedChanges
	losses      lossHistory
	overwritten bool // an offset that was acknowledged with acks=all was acknowledged again, for another record
	forced      bool // an operator has requested an unclean election
}

type ackedRecord struct {
	value string
	acks  int16
}

type leadership struct {
	id    kafkaproto.TopicPartition
	epoch kafkaproto.LeaderEpoch
}

type leaderOf struct {
	node, start int
}

func (c *checks) init(s *Sim) {
	c.s = s
	c.parts = map[kafkaproto.TopicPartition]*partHistory{}
	c.lastReported = map[groupPart]*commitHistory{}
	c.shares = map[groupGeneration]map[kafkaproto.TopicPartition]string{}
	c.leaders = map[leadership]leaderOf{}
	c.txns.init(s)
	c.queue.s = s
}

func (c *checks) fail(format string, args ...any) {
	text := fmt.Sprintf(format, args...)
	c.s.note("FOUND", "%s", text)
	if len(c.findings) < 10 {
		c.findings = append(c.findings, text)
	}
}

func (c *checks) failed() bool { return len(c.findings) > 0 }

func (c *checks) part(id kafkaproto.TopicPartition) *partHistory {
	h := c.parts[id]
	if h == nil {
		h = &partHistory{
			id: id, acked: map[kafkaproto.Offset]ackedRecord{}, sent: map[string]bool{}, shown: map[kafkaproto.Offset]record{},
			compared: map[*process]kafkaproto.Offset{}, rules: topicRules{policy: c.s.plan.policy, minISR: 1},
		}
		// Movers write only transactions, and the other two topics never defer a sync.
		if h.rules.policy == adaptive && slices.Contains([]kafkaproto.TopicID{c.s.moved, c.s.transactions, c.s.shared}, id.Topic) {
			h.rules.policy = always
		}
		for _, t := range c.s.topics {
			if t.id == id.Topic {
				h.rules, h.ours = t.rules, true
			}
		}
		if w := c.s.stranded; w != nil && w.id == id {
			h.rules.minISR = w.plan.minISR
		}
		c.parts[id] = h
	}
	return h
}

// order returns all partitions in an order that does not depend on chance.
func (c *checks) order() []*partHistory {
	out := make([]*partHistory, 0, len(c.parts))
	for _, h := range c.parts {
		out = append(out, h)
	}
	slices.SortFunc(out, func(a, b *partHistory) int { return a.id.Compare(b.id) })
	return out
}

// waive notes that a partition may lose records from now on, for a reason that its configuration allows.
func (c *checks) waive(h *partHistory, why string) {
	if h.waived == "" || h.waived == lostThreeRacks && why != lostThreeRacks { // other reasons waive more
		h.waived = why
		c.s.note("check", "%s: %s: records may be lost from here on", c.s.name(h.id), why)
	}
}

// crashed is called for every process that is killed. It waives the guarantees of partitions whose records need not
// survive that. Under `interval` and `never`, a record may be only in the page caches of the ISR. With
// min.insync.replicas=2 it survives one power failure, unless a directory fails too. During an upgrade, no other process may be killed: the
// older release cannot distinguish kill -9 from a power failure, and elects the last known leader (KIP-966).
func (c *checks) crashed(power bool) {
	c.crashes++
	if power {
		c.powered++
	}
	if c.powered == 0 {
		return
	}
	for _, id := range c.all() {
		h := c.part(id)
		if (h.rules.policy == interval || h.rules.policy == never) && (c.powered > 1 || h.rules.minISR < 2 || c.crashes > 1 && (c.s.plan.operated() || c.s.plan.faults.directories != nil)) {
			c.waive(h, "power was lost without a flush")
		}
	}
}

// all returns the partitions of the metadata.
func (c *checks) all() (out []kafkaproto.TopicPartition) {
	for t := range c.s.quorum.image.Topics() {
		for _, p := range t.Partitions {
			out = append(out, kafkaproto.TopicPartition{Topic: t.ID, Partition: p.ID})
		}
	}
	return out
}

// metadata checks a batch of the controller, event by event: a replica may join the ISR and be elected in the same batch.
func (c *checks) metadata(old, next *controller.Image, events []controller.Event, changes controller.Changes) {
	if changes.Features {
		c.releases(next)
	}
	latest := map[kafkaproto.TopicPartition]*controller.Partition{}
	brokers := registrations(old)
	for _, e := range events {
		if r, ok := e.(*controller.BrokerRegistered); ok {
			brokers[r.Broker.ID] = &r.Broker
		}
		if b, ok := e.(*controller.BrokerChanged); ok {
			changed := *brokers[b.ID]
			changed.Fenced = b.Fenced
			brokers[b.ID] = &changed
		}
		change, ok := e.(*controller.PartitionChanged)
		if !ok {
			continue
		}
		id := kafkaproto.TopicPartition{Topic: change.Topic, Partition: change.Partition.ID}
		if before, known := old.Partition(id); known {
			c.changed(id, cmp.Or(latest[id], before), &change.Partition)
			c.noteRemovedClaims(id, old, &change.Partition)
			if was := cmp.Or(latest[id], before); was.LeaderEpoch != change.Partition.LeaderEpoch {
				c.epochEnded(id, was, &change.Partition, old, brokers)
			}
			c.part(id).complete.update(c.s, brokers, &change.Partition)
			if c.live != nil {
				c.live.changed(id, cmp.Or(latest[id], before), &change.Partition)
			}
		}
		latest[id] = &change.Partition
	}
	c.checkClaims(old, next, changes)
}

func (c *checks) changed(id kafkaproto.TopicPartition, old, p *controller.Partition) {
	h := c.part(id)
	switch {
	case p.LeaderEpoch < old.LeaderEpoch, p.PartitionEpoch < old.PartitionEpoch:
		c.fail("%s: epochs go back: leader epoch %d to %d, partition epoch %d to %d", c.s.name(id), old.LeaderEpoch, p.LeaderEpoch, old.PartitionEpoch, p.PartitionEpoch)
	case p.Leader >= 0 && old.Leader != p.Leader && p.LeaderEpoch == old.LeaderEpoch:
		c.fail("%s: nodes %d and %d lead in epoch %d", c.s.name(id), old.Leader, p.Leader, p.LeaderEpoch)
	}
	if old.Leader != p.Leader || old.LeaderEpoch != p.LeaderEpoch || !slices.Equal(old.ISR, p.ISR) {
		c.s.note("quorum", "%s: leader %d epoch %d isr %v elr %v (%d)", c.s.name(id), p.Leader, p.LeaderEpoch, p.ISR, p.ELR, p.PartitionEpoch)
	}
	// The event in which a replica joins the ISR may also end a move, and make that replica the leader, if the former one goes. That begins one leader epoch. An
	// election that ends a move begins two.
	joined := old.Leader >= 0 && old.Moving() && !p.Moving() && slices.Contains(p.ISR, p.Leader) &&
		!slices.Contains(p.Replicas, old.Leader) && p.LeaderEpoch == old.LeaderEpoch+1
	if p.Leader >= 0 && p.Leader != old.Leader && !slices.Contains(old.ISR, p.Leader) && !slices.Contains(old.ELR, p.Leader) &&
		!slices.Contains(old.LastKnownELR, p.Leader) && !joined {
		if c.live != nil {
			c.live.checkUncleanElection(h, p)
		}
		if !h.rules.unclean && !h.forced {
			c.fail("%s: node %d was elected, which is neither in the ISR %v nor eligible %v", c.s.name(id), p.Leader, old.ISR, old.ELR)
		}
		c.waive(h, fmt.Sprintf("node %d was elected though it may lack records", p.Leader))
	}
}

// sending notes records that a producer is about to send.
func (c *checks) sending(id kafkaproto.TopicPartition, values []string) {
	h := c.part(id)
	for _, v := range values {
		h.sent[v] = true
	}
}

// acked notes an acknowledgement.
func (c *checks) acked(id kafkaproto.TopicPartition, p *producer, base kafkaproto.Offset, values []string) {
	h := c.part(id)
	for i, v := range values {
		at := base + kafkaproto.Offset(i)
		if was, ok := h.acked[at]; ok && was.value != v && was.acks == p.acks && p.acks != 1 && h.waived == "" {
			c.fail("%s: offset %d was acknowledged for %s and for %s", c.s.name(id), at, short(was.value), short(v))
		}
		if was, ok := h.acked[at]; !ok || was.acks == 1 {
			h.acked[at] = ackedRecord{v, p.acks}
		} else if was.value != v && p.acks != 1 {
			h.overwritten = true
		}
	}
	c.acks += len(values)
	if known := c.s.known(id); known != nil {
		h.streak.add(known.LeaderEpoch, c.s.now())
	}
	if p.acks != 1 {
		c.s.ackReceived()
	}
	if p.acks != 1 && h.waived == "" {
		for i, v := range values {
			if r, ok := h.shown[base+kafkaproto.Offset(i)]; ok && r.value != v {
				c.fail("%s: offset %d was acknowledged for %s, consumers were shown %s there", c.s.name(id), base+kafkaproto.Offset(i), short(v), short(r.value))
			}
		}
	}
}

// short is a value without its padding.
func short(v string) string {
	for i := len(v) - 1; i >= 0; i-- {
		if v[i] == '/' {
			return v[:i]
		}
	}
	return v
}

// producerRejected is called when an idempotent producer's batch is rejected for its sequence number, although all
// earlier batches were acknowledged.
func (c *checks) producerRejected(id kafkaproto.TopicPartition, p *producer, b *outBatch, err error) {
	if h := c.part(id); h.waived == "" {
		c.fail("%s: %s, whose earlier batches are all acknowledged, got %v for %s", c.s.name(id), p.name, err, short(b.values[0]))
	}
}

// seen notes a record that a consumer has read.
func (c *checks) seen(id kafkaproto.TopicPartition, r record, who string) {
	h := c.part(id)
	c.read++
	if !h.sent[r.value] {
		c.fail("%s: %s was shown %s at offset %d, which was never sent", c.s.name(id), who, short(r.value), r.offset)
		return
	}
	was, ok := h.shown[r.offset]
	if ok && was != r && h.waived == "" {
		c.fail("%s: offset %d was shown as %s of epoch %d, and %s was shown %s of epoch %d", c.s.name(id), r.offset, short(was.value), was.epoch, who, short(r.value), r.epoch)
		return
	}
	h.shown[r.offset] = r
	if a, ok := h.acked[r.offset]; ok && a.acks != 1 && a.value != r.value && h.waived == "" {
		c.fail("%s: offset %d was acknowledged for %s, %s was shown %s", c.s.name(id), r.offset, short(a.value), who, short(r.value))
	}
}

func (c *checks) shownHigh(id kafkaproto.TopicPartition, high kafkaproto.Offset) {
	h := c.part(id)
	h.high = max(h.high, high)
}

// outOfRange is called when a consumer gets OFFSET_OUT_OF_RANGE for the offset up to which it has read.
func (c *checks) outOfRange(id kafkaproto.TopicPartition, from kafkaproto.Offset, who string) {
	if h := c.part(id); h.waived == "" {
		c.fail("%s: %s got an out-of-range error for offset %d", c.s.name(id), who, from)
	}
}

// latestKnown returns the most advanced ListOffsets response that any client has received.
func (c *checks) latestKnown(id kafkaproto.TopicPartition) listed { return c.part(id).latest }

// latest checks a ListOffsets response. known is the value of latestKnown when the request was sent. A former leader
// that does not know of its successor may return a lower offset.
func (c *checks) latest(id kafkaproto.TopicPartition, a, known listed, who string) {
	h := c.part(id)
	if a.epoch >= known.epoch && a.offset < known.offset && h.waived == "" {
		c.fail("%s: the latest offset goes back from %d in epoch %d to %d in epoch %d, reported to %s", c.s.name(id), known.offset, known.epoch, a.offset, a.epoch, who)
	}
	if a.epoch > h.latest.epoch || a.epoch == h.latest.epoch && a.offset > h.latest.offset {
		h.latest = a
	}
	h.high = max(h.high, a.offset)
}

// leads notes that a process leads in an epoch.
func (c *checks) leads(id kafkaproto.TopicPartition, epoch kafkaproto.LeaderEpoch, l *process) {
	k, now := leadership{id, epoch}, leaderOf{int(l.n.id), l.no}
	if was, ok := c.leaders[k]; ok && was != now {
		c.fail("%s: node %d after start %d and node %d after start %d lead in epoch %d", c.s.name(id), was.node, was.start, now.node, now.start, epoch)
	}
	c.leaders[k] = now
}

var errUnreadable = errors.New("the log can't be read")
