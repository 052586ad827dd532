package sim

import (
	"fmt"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/streambus/streambus/internal/system/env"
	"github.com/streambus/streambus/kafkaproto"
	"github.com/streambus/streambus/log"
)

// compareReplicas checks all running replicas: who leads, and whether all have the same records below their high watermarks.
func (c *checks) compareReplicas() {
	for _, n := range c.s.nodes[1:] {
		l := n.process
		if l == nil || !l.serving || l.closed {
			continue
		}
		for _, id := range c.all() {
			p, err := l.manager.Partition(id)
			if err != nil {
				continue
			}
			st := p.Status()
			if st.Leading {
				c.leads(id, st.LeaderEpoch, l)
			}
			c.compare(id, l, st.HighWatermark)
		}
	}
}

// compare reads the records below a replica's high watermark that were not compared yet.
func (c *checks) compare(id kafkaproto.TopicPartition, l *process, high kafkaproto.Offset) {
	h := c.part(id)
	if h.waived != "" || isCleanupTopic(c.s, id) {
		return
	}
	at := h.compared[l]
	if log, ok := l.engineOf(id).Log(id); ok && (id.Topic == c.s.shared || c.s.store != nil || c.s.isStranded(id)) {
		at = max(at, log.Ends().Local) // its coordinators or retention delete records, or the store has them
	}
	if high <= at {
		return
	}
	err := readLog(l.engineOf(id), id, at, high, func(r record) {
		if r.offset != at && h.waived == "" && !c.failed() {
			c.fail("%s: node %d has nothing at offset %d, below its high watermark %d", c.s.name(id), l.n.id, at, high)
		}
		at = r.offset + 1
		c.compareCommitted(h, r, l)
		c.compareEpoch(id, r, l)
	})
	if err != nil {
		c.s.note("check", "%s at node %d: %v", c.s.name(id), l.n.id, err)
		return
	}
	if at < high && !c.failed() {
		c.fail("%s: node %d ends at %d, below its high watermark %d", c.s.name(id), l.n.id, at, high)
	}
	h.compared[l] = at
}

// compareEpoch checks that a replica's leader epoch cache agrees with the epoch in a record's batch. Followers,
// consumers and tiered storage truncate by that cache.
func (c *checks) compareEpoch(id kafkaproto.TopicPartition, r record, l *process) {
	log, ok := l.engineOf(id).Log(id)
	if !ok || c.failed() {
		return
	}
	epoch, end := log.EndOfEpoch(r.epoch)
	_, begin := log.EndOfEpoch(r.epoch - 1)
	if (epoch != r.epoch || r.offset < begin || r.offset >= end) && r.offset >= log.Ends().Local {
		c.fail("%s: offset %d is of epoch %d, but node %d has epoch %d from %d to %d", c.s.name(id), r.offset, r.epoch, l.n.id, epoch, begin, end)
	}
}

// compareCommitted checks that a committed record is the same in all replicas.
func (c *checks) compareCommitted(h *partHistory, r record, l *process) {
	i := int(r.offset)
	for len(h.committed) <= i {
		h.committed = append(h.committed, record{offset: -1})
	}
	if h.committed[i].offset < 0 {
		h.committed[i] = r
	} else if h.committed[i] != r {
		c.fail("%s: offset %d, below the high watermark, is %s of epoch %d at node %d and was %s of epoch %d", c.s.name(h.id), r.offset,
			describe(r), r.epoch, l.n.id, describe(h.committed[i]), h.committed[i].epoch)
	}
}

func describe(r record) string {
	if strings.HasPrefix(r.value, "p") && strings.Count(r.value, "/") == 3 {
		return short(r.value)
	}
	return fmt.Sprintf("%q", r.value)
}

// compareDisks opens a copy of each disk, as a power cut at this moment would leave it in the worst case. Under `always` each member of the
// ISR must have everything below the high watermark, and everything that was acknowledged. highs are ends that were acknowledged just now,
// if any.
func (c *checks) compareDisks(highs map[kafkaproto.TopicPartition]kafkaproto.Offset) {
	if highs == nil {
		highs = map[kafkaproto.TopicPartition]kafkaproto.Offset{}
	}
	for _, id := range c.all() {
		if c.part(id).rules.policy != always {
			continue
		}
		known := c.s.known(id)
		if n := c.s.node(known.Leader); n != nil && n.process != nil && n.process.serving && !n.process.closed {
			if p, err := n.process.manager.Partition(id); err == nil {
				if st := p.Status(); st.Leading && st.LeaderEpoch == known.LeaderEpoch {
					highs[id] = max(highs[id], st.HighWatermark)
				}
			}
		}
	}
	if len(highs) == 0 {
		return
	}
	for _, n := range c.s.nodes[1:] {
		c.compareDisk(n, highs)
	}
}

func (c *checks) compareDisk(n *node, highs map[kafkaproto.TopicPartition]kafkaproto.Offset) {
	if (n.lostDirectory && !n.running()) || n.registeredWithLostDisk() {
		return // the controller cannot know it yet
	}
	d := n.disk.clone(true, 0, dice{c.s, streamCheck, n.id})
	d.abandoned, d.full = true, false // operations take no time
	ends := map[kafkaproto.TopicPartition]kafkaproto.Offset{}
	for _, path := range c.s.plan.logDirs() {
		e, done, err := openAside(d, path)
		if err != nil {
			if n.starts > 0 && n.process != nil && n.process.serving {
				c.fail("node %d: what a power cut would leave can't be opened: %v", n.id, err)
			}
			return
		}
		for id := range highs {
			if l, ok := e.Log(id); ok {
				ends[id] = max(ends[id], l.Ends().Written)
			}
		}
		done()
	}
	for _, id := range c.all() {
		high, ok := highs[id]
		if !ok || !slices.Contains(c.s.known(id).ISR, n.id) {
			continue
		}
		if end := ends[id]; end < high && c.part(id).waived == "" {
			c.fail("%s: the high watermark, or what was acknowledged, is %d, but node %d of the ISR %v has only %d on its disk", c.s.name(id), high, n.id, c.s.known(id).ISR, end)
		}
	}
}

// stoppedClock always shows the same time.
type stoppedClock struct{ now time.Time }

func (c stoppedClock) Now() time.Time                            { return c.now }
func (c stoppedClock) AfterFunc(time.Duration, func()) env.Timer { return stoppedTimer{} }
func (c stoppedClock) NewTimer(time.Duration) env.Timer          { return stoppedTimer{} }

type stoppedTimer struct{}

func (stoppedTimer) C() <-chan time.Time      { return nil }
func (stoppedTimer) Stop() bool               { return false }
func (stoppedTimer) Reset(time.Duration) bool { return false }

// openAside opens an engine on a copy of a disk.
func openAside(d *disk, path string) (*log.Engine, func(), error) {
	e := env.Env{Clock: stoppedClock{makeTime(startOfTime*1e9, 1)}, Rand: nodeRand{dice{d.s, streamCheck, d.n.id}}, FS: d}
	dir, err := log.OpenDirectory(e, path, d.n.id)
	if err != nil {
		return nil, nil, err
	}
	engine, err := log.Open(log.Options{Directory: dir, Env: e, ReserveBytes: -1})
	if err != nil {
		_ = dir.Close()
		return nil, nil, err
	}
	return engine, func() {
		_ = engine.Close()
		_ = dir.Close()
	}, nil
}

// checkEnd is called at the end of a run, when the cluster has recovered. All replicas must have the same records, and nothing that was
// promised may be missing.
func (c *checks) checkEnd() {
	c.compareReplicas()
	for _, h := range c.order() {
		c.checkLossReport(h)
		c.checkEndOf(h)
	}
	c.txns.checkEnd()
	for _, w := range c.s.cleanups {
		w.checkReplicas(true)
	}
}

func (c *checks) checkEndOf(h *partHistory) {
	known := c.s.known(h.id)
	if known == nil {
		return // its topic was deleted
	}
	n := c.s.node(known.Leader)
	if c.s.isStranded(h.id) {
		return // checkLossReport allows for its retention
	}
	if h.waived == lostThreeRacks && n != nil {
		c.checkAfterLoss(h, known)
	}
	if n == nil || n.process == nil || h.waived != "" {
		return
	}
	p, err := n.process.manager.Partition(h.id)
	if err != nil {
		c.fail("%s: %v", c.s.name(h.id), err)
		return
	}
	high := p.Status().HighWatermark
	if high < h.high {
		c.fail("%s: the high watermark ends at %d, but %d was shown", c.s.name(h.id), high, h.high)
	}
	all, stored, err := n.process.allRecords(h.id, high)
	c.stored += stored
	if err != nil {
		c.fail("%s: %v: %v", c.s.name(h.id), errUnreadable, err)
		return
	}
	c.checkPromises(h, all)
	if h.ours {
		c.checkOrder(h, all)
	}
}

// checkPromises looks for all records that were acknowledged, read or committed.
func (c *checks) checkPromises(h *partHistory, all []record) {
	at := map[kafkaproto.Offset]record{}
	for _, r := range all {
		at[r.offset] = r
	}
	for o, a := range h.acked {
		if r, ok := at[o]; a.acks != 1 && (!ok || r.value != a.value) {
			c.failLost(h, fmt.Sprintf("%s was acknowledged at offset %d", short(a.value), o), r, ok)
			return
		}
	}
	c.checkLeaderAcks(h, at)
	for o, s := range h.shown {
		if r, ok := at[o]; !ok || r != s {
			c.failLost(h, fmt.Sprintf("%s was shown at offset %d", short(s.value), o), r, ok)
			return
		}
	}
	for o, f := range h.committed {
		if h.id.Topic == c.s.shared && (len(all) == 0 || kafkaproto.Offset(o) < all[0].offset) {
			continue // its coordinators delete what they don't need
		}
		if r, ok := at[kafkaproto.Offset(o)]; f.offset >= 0 && (!ok || r != f) {
			c.failLost(h, fmt.Sprintf("%s was committed at offset %d", describe(f), o), r, ok)
			return
		}
	}
}

func (c *checks) failLost(h *partHistory, what string, r record, there bool) {
	if !there {
		c.fail("%s: %s and is gone", c.s.name(h.id), what)
		return
	}
	c.fail("%s: %s, and now %s of epoch %d is there", c.s.name(h.id), what, describe(r), r.epoch)
}

// checkOrder checks that each producer's records are in order, and those of an idempotent producer without a gap or a repetition. No record
// may be there that was not sent.
func (c *checks) checkOrder(h *partHistory, all []record) {
	next := map[int]int{}
	for _, r := range all {
		if !h.sent[r.value] {
			c.fail("%s: %s at offset %d was never sent", c.s.name(h.id), describe(r), r.offset)
			return
		}
		id, n := numbers(r.value)
		p := c.s.producers[id-1]
		if !p.idempotent {
			continue
		}
		if n != next[id] {
			c.fail("%s: offset %d is record %d of %s, which sends each once and in order; %d is due", c.s.name(h.id), r.offset, n, p.name, next[id])
			return
		}
		next[id] = n + 1
	}
}

// numbers returns the producer of a record, and the record's number among that producer's in the partition.
func numbers(value string) (producer, n int) {
	f := strings.SplitN(value, "/", 4)
	producer, _ = strconv.Atoi(f[0][1:])
	n, _ = strconv.Atoi(f[2])
	return producer, n
}
