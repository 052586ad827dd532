package sim

import (
	"fmt"
	"math"
	"slices"
	"strconv"
	"strings"

	"github.com/streambus/streambus/kafkaproto"
	"github.com/streambus/streambus/partition"
)

// transactionChecks check the transactions of movers: each commits entirely or not at all, and read_committed consumers
// see only committed records.
type transactionChecks struct {
	s         *Sim
	all       []*transaction
	positions map[*mover]int // up to which commits were acknowledged
	shown     map[kafkaproto.TopicPartition]map[kafkaproto.Offset]string
	stable    map[kafkaproto.TopicPartition]listed // the highest last stable offset that was reported
}

// transaction is one try of a mover to process a message.
type transaction struct {
	no      int // in the values of its records
	m       *mover
	message int
	parts   []transactionPart
	aborts  bool // the mover aborts it though nothing has failed
	// requested is the outcome that the mover requested. It is undecided if the mover ended before that.
	requested    ending
	acknowledged bool
}

type ending uint8

const (
	undecided ending = iota
	commits
	aborts
)

func (e ending) String() string { return [...]string{"undecided", "committed", "aborted"}[e] }

// transactionPart is what a transaction writes to one partition.
type transactionPart struct {
	id      kafkaproto.TopicPartition
	batches [][]string // values of the records
	// What the log has at the end of the run: records of the transaction, and the marker behind them.
	found  []string
	marker ending
}

func (c *transactionChecks) init(s *Sim) {
	c.s, c.positions = s, map[*mover]int{}
	c.shown, c.stable = map[kafkaproto.TopicPartition]map[kafkaproto.Offset]string{}, map[kafkaproto.TopicPartition]listed{}
}

// begin makes a try for a message. The partitions that it writes to depend on the message alone, but for the one of the doomed topic.
func (c *transactionChecks) begin(m *mover, message int, doomed bool, d dice) *transaction {
	t := &transaction{no: len(c.all), m: m, message: message, aborts: d.percent(12)}
	x := mix(uint64(m.no)<<32 + uint64(message))
	add := func(id kafkaproto.TopicPartition, batches int) {
		p := transactionPart{id: id}
		for b := range batches {
			p.batches = append(p.batches, []string{fmt.Sprintf("%d/%d", t.no, 2*b), fmt.Sprintf("%d/%d", t.no, 2*b+1)})
		}
		t.parts = append(t.parts, p)
	}
	first := int(x % uint64(c.s.plan.movedPartitions))
	for n := range c.s.plan.movedPartitions {
		if n == first || x>>(8+n)&1 > 0 {
			add(kafkaproto.TopicPartition{Topic: c.s.moved, Partition: kafkaproto.PartitionID(n)}, 1+int(x>>(16+n)&1))
		}
	}
	if doomed {
		add(kafkaproto.TopicPartition{Topic: c.s.doomed}, 1)
	}
	c.all = append(c.all, t)
	return t
}

// positionRead checks the position at which a new run of a mover begins.
func (c *transactionChecks) positionRead(m *mover, position int) {
	if position < c.positions[m] && !c.waived() {
		c.s.check.fail("%s begins at message %d, but %d were processed", m.id, position, c.positions[m])
	}
}

// committed records an acknowledged commit.
func (c *transactionChecks) committed(m *mover, position int) {
	c.positions[m] = max(c.positions[m], position)
}

// wasShown notes a record that a read_committed consumer has read.
func (c *transactionChecks) wasShown(id kafkaproto.TopicPartition, r record, who string) {
	if c.shown[id] == nil {
		c.shown[id] = map[kafkaproto.Offset]string{}
	}
	if was, ok := c.shown[id][r.offset]; ok && was != r.value && !c.waived() {
		c.s.check.fail("%s: offset %d was shown as %s, and %s was shown %s", c.s.name(id), r.offset, was, who, r.value)
	}
	c.shown[id][r.offset] = r.value
}

// checkLastStable checks a ListOffsets response. known is the highest result that was reported before the request was
// sent.
func (c *transactionChecks) checkLastStable(id kafkaproto.TopicPartition, a, known listed, who string) {
	if a.epoch >= known.epoch && a.offset < known.offset && !c.waived() {
		c.s.check.fail("%s: the last stable offset goes back from %d in epoch %d to %d in epoch %d, reported to %s", c.s.name(id), known.offset, known.epoch,
			a.offset, a.epoch, who)
	}
	if was := c.stable[id]; a.epoch > was.epoch || a.epoch == was.epoch && a.offset > was.offset {
		c.stable[id] = a
	}
}

// waived reports whether a log that transactions depend on may have lost records.
func (c *transactionChecks) waived() bool {
	for _, h := range c.s.check.parts {
		if h.waived != "" && h.waived != lostThreeRacks && slices.Contains([]kafkaproto.TopicID{c.s.moved, c.s.offsets, c.s.transactions}, h.id.Topic) {
			return true
		}
	}
	return false
}

// mayHang reports whether a mover's transactions may stay open forever, because their coordinator may have lost their
// state, or because the unclean election after a directory failure or an outage may have lost their markers.
func (c *transactionChecks) mayHang(m *mover) bool {
	if why := c.s.check.part(c.s.groupPartition(m.id)).waived; c.s.plan.outage != nil && why != "" && why != lostThreeRacks {
		return true
	}
	return c.s.check.part(m.coordinator()).waived != "" || c.s.plan.faults.directories != nil && c.waived()
}

// stillOpen names a partition with a transaction that has not ended; empty if there is none.
func (c *transactionChecks) stillOpen() string {
	for _, id := range c.s.check.all() {
		n := c.s.node(c.s.known(id).Leader)
		if n == nil || n.process == nil {
			return c.s.name(id) + " has no leader"
		}
		p, err := n.process.manager.Partition(id)
		if err != nil {
			return fmt.Sprintf("%s at node %d: %v", c.s.name(id), n.id, err)
		}
		if st := p.Status(); st.LastStable != st.HighWatermark && !isCleanupTopic(c.s, id) {
			if why := c.whyUnstable(p); why != "" {
				return fmt.Sprintf("%s is stable up to %d, and its high watermark is %d: %s", c.s.name(id), st.LastStable, st.HighWatermark, why)
			}
		}
	}
	return ""
}

// whyUnstable returns the reason why a partition is not stable up to its high watermark. It returns "" if the only open
// transactions are allowed to hang.
func (c *transactionChecks) whyUnstable(p *partition.Partition) string {
	producers, err := p.Producers()
	if err != nil {
		return err.Error()
	}
	hanging := 0
	for _, state := range producers {
		m := c.s.moverOf[state.ID]
		switch {
		case state.TxnStart < 0:
		case m == nil:
			return fmt.Sprintf("producer %d, which is no mover, has an open transaction", state.ID)
		case !c.mayHang(m):
			return fmt.Sprintf("a transaction of %s is open from %d on", m.id, state.TxnStart)
		default:
			hanging++
		}
	}
	if hanging == 0 {
		return "no transaction is open"
	}
	return ""
}

// checkEnd compares the final logs with the responses that movers and read_committed consumers have received.
func (c *transactionChecks) checkEnd() {
	if c.waived() {
		return
	}
	for n := range c.s.plan.movedPartitions {
		c.readLog(kafkaproto.TopicPartition{Topic: c.s.moved, Partition: kafkaproto.PartitionID(n)})
	}
	processed := map[*mover][]*transaction{}
	for _, t := range c.all {
		if c.checkParts(t) == commits {
			processed[t.m] = append(processed[t.m], t)
		}
	}
	for _, m := range c.s.movers {
		c.checkProcessed(m, processed[m])
	}
}

// readLog finds out what became of the transactions in one partition, and compares it with what was shown of it.
func (c *transactionChecks) readLog(id kafkaproto.TopicPartition) {
	open, visible := map[kafkaproto.ProducerID][]placed{}, map[kafkaproto.Offset]string{}
	n := c.s.node(c.s.known(id).Leader)
	err := readBatches(n.process.engineOf(id), id, 0, math.MaxInt64, func(b kafkaproto.Batch) error {
		if !b.IsControl() {
			return kafkaproto.Records(b, func(r kafkaproto.Record) error {
				p := c.partOf(id, string(r.Value))
				if p.found = append(p.found, string(r.Value)); p.marker != undecided {
					c.s.check.fail("%s: %s at offset %d is behind the marker of its transaction", c.s.name(id), r.Value, r.Offset)
				}
				open[b.ProducerID()] = append(open[b.ProducerID()], placed{r.Offset, string(r.Value), p})
				return nil
			})
		}
		kind, _, err := b.ControlType()
		for _, r := range open[b.ProducerID()] {
			if r.part.marker = aborts; kind == kafkaproto.ControlCommit {
				r.part.marker, visible[r.offset] = commits, r.value
			}
		}
		delete(open, b.ProducerID())
		return err
	})
	if err != nil {
		c.s.check.fail("%s: %v: %v", c.s.name(id), errUnreadable, err)
	}
	for offset, value := range c.shown[id] {
		if visible[offset] != value {
			c.s.check.fail("%s: offset %d was shown to a read_committed consumer as %s, which is of transaction %s", c.s.name(id), offset, value,
				c.partOf(id, value).marker)
			return
		}
	}
}

// placed is a record of a transaction that is still open where the log is read.
type placed struct {
	offset kafkaproto.Offset
	value  string
	part   *transactionPart
}

// partOf finds the transaction that a record belongs to.
func (c *transactionChecks) partOf(id kafkaproto.TopicPartition, value string) *transactionPart {
	no, _, _ := strings.Cut(value, "/")
	n, err := strconv.Atoi(no)
	if err == nil && n < len(c.all) {
		for i := range c.all[n].parts {
			if p := &c.all[n].parts[i]; p.id == id {
				return p
			}
		}
	}
	c.s.check.fail("%s has %q, which was never sent there", c.s.name(id), value)
	return &transactionPart{}
}

// checkParts checks that all parts of a transaction have the same outcome, and that it is the one reported to the
// mover.
func (c *transactionChecks) checkParts(t *transaction) ending {
	outcome := undecided
	for _, p := range t.parts {
		if p.id.Topic == c.s.moved && p.marker != undecided {
			if outcome != undecided && outcome != p.marker {
				c.s.check.fail("transaction %d of %s is committed in one partition and aborted in another", t.no, t.m.id)
			}
			outcome = p.marker
		}
	}
	if t.acknowledged && outcome != t.requested && (t.requested == commits || outcome == commits) {
		c.s.check.fail("transaction %d of %s: it was reported as %s, but it is %s", t.no, t.m.id, t.requested, outcome)
	}
	if outcome != commits {
		return outcome
	}
	for _, p := range t.parts {
		if p.id.Topic == c.s.moved && !slices.Equal(p.found, slices.Concat(p.batches...)) {
			c.s.check.fail("transaction %d of %s is committed, and %s has %v of it instead of %v", t.no, t.m.id, c.s.name(p.id), p.found, p.batches)
		}
	}
	return outcome
}

// checkProcessed checks that each message up to a mover's position was processed once.
func (c *transactionChecks) checkProcessed(m *mover, done []*transaction) {
	slices.SortStableFunc(done, func(a, b *transaction) int { return a.message - b.message })
	for i, t := range done {
		if t.message != i {
			c.s.check.fail("%s has committed message %d in transaction %d, where message %d is due", m.id, t.message, t.no, i)
			return
		}
	}
	if len(done) != m.position {
		c.s.check.fail("%s has committed %d messages, and its position is %d", m.id, len(done), m.position)
	}
}
