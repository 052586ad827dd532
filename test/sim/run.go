package sim

import (
	"errors"
	"fmt"
	"runtime"
	"slices"
	"time"

	"github.com/streambus/streambus/controller"
	"github.com/streambus/streambus/internal/minisr"
	"github.com/streambus/streambus/kafkaproto"
)

// Result is the outcome of a run.
type Result struct {
	Seed     uint64
	Findings []string // empty: all promises were kept
	Log      string   // the event log's end
	Plan     string
	Hash     uint64 // of all events: the same for two runs of a seed
	Steps    int    // events
	Faults   int
	Acked    int // acknowledged records
	Read     int // records that consumers were shown
	Progress int // records that members of consumer groups (KIP-848) have committed
	Served   int // probes of the liveness phase that had to succeed, and did
	late     int // requests that arrived after their sender had given up, or again
	survived int // committed records that running replicas had when an operator dealt with a failed directory
	rejected int // probes that a replaced leader had to reject
	Stored   int // records that only the object store had in the end
	// The successors that running leaders have chosen.
	handovers int
	// The disks that a growing cluster has lost, and how often it has shrunk to one broker.
	lostDisks, returnsToOne int
	// How often a check found a record below the log start, or replaced by compaction.
	Deleted, Compacted int
	reportedLosses     int
	lossReports        lossCounts
	parallelCopies     int64
	Length             time.Duration
	// Disturbed is set if a step took so long, in real time, that Go may have preempted a goroutine in the middle of
	// it. Another run of the seed may then differ.
	Disturbed bool
}

// slice is how long Go lets a goroutine run without a pause before it takes the processor away from it (sysmon,
// forcePreemptNS): longer than any step on a machine that does nothing else.
const slice = 10 * time.Millisecond

// How long phases of a run may take at most. bootTime is for the start, settleTime for the recovery after all faults. Replicas are compared
// every probeTime. A transaction may be open for hangTime after that,
// and a partition without its consumer.
const (
	bootTime   = 30 * time.Second
	settleTime = 90 * time.Second
	probeTime  = 2 * time.Second
	hangTime   = 10 * time.Second
)

// Run runs a seed. Nothing else may run in the process meanwhile: Run sets GOMAXPROCS to 1, and finds out by the runtime's count of runnable
// goroutines when all of them wait.
func Run(o Options) Result { return runPlan(o, makePlan(o)) }

// runPlan runs a plan, which tests may have changed.
func runPlan(o Options, p plan) Result {
	procs := runtime.GOMAXPROCS(1)
	defer runtime.GOMAXPROCS(procs)
	s := &Sim{plan: p, counts: map[streamKey]uint64{}, moverOf: map[kafkaproto.ProducerID]*mover{}}
	s.trace = trace{hash: fnvOffset, maxLines: 600, full: o.Trace}
	s.countOutside()
	s.check.init(s)
	s.net.init(s)
	if p.topics[0].tiered {
		s.store = newStore(s)
	}
	s.nodes = []*node{nil}
	s.operator.s = s
	for id := 1; id <= p.nodes+p.spareNodes(); id++ {
		n := &node{id: int32(id), absent: id > p.nodes, older: p.operated()}
		n.init(s)
		s.nodes = append(s.nodes, n)
	}
	s.quorum.init(s)
	s.run()
	s.killAll()
	return s.result(o)
}

func (s *Sim) result(o Options) Result {
	return Result{
		Seed: o.Seed, Findings: s.check.findings, Log: s.trace.text(), Plan: s.plan.text(), Hash: s.trace.hash, Steps: s.steps,
		Faults: s.check.faults, Acked: s.check.acks, Read: s.check.read, Stored: s.check.stored, Progress: s.check.progress, Length: s.now(),
		parallelCopies: s.check.parallelCopies.Load(), reportedLosses: s.check.reportedLosses,
		Deleted: s.check.deleted, Compacted: s.check.compacted, Served: s.check.served, late: s.check.late, rejected: s.check.rejected, survived: s.check.survived,
		lostDisks: s.check.lostDisks, returnsToOne: s.check.returnsToOne,
		lossReports: s.check.lossReports, handovers: s.check.handovers, Disturbed: s.slowest >= slice,
	}
}

func (s *Sim) run() {
	for _, n := range s.quorum.members {
		s.later(dice{s, streamPlan, n.id}.between(0, 300*time.Millisecond), "start", n.start)
	}
	if !s.runUntil(bootTime, s.allServe) {
		s.check.fail("the cluster does not come up within %v", bootTime)
		return
	}
	if !s.createTopics() {
		return
	}
	s.addProducers()
	s.addGroups()
	s.addMovers()
	s.addSharers()
	for _, w := range s.cleanups {
		w.next()
	}
	if s.stranded != nil {
		s.stranded.next()
	}
	s.compareNowAndThen()
	if s.plan.operated() {
		s.operator.start()
	}
	if s.plan.growth {
		s.operator.startGrowth()
	}
	began := s.now()
	if s.plan.script != nil {
		s.plan.script(s)
	} else {
		s.scheduleFaults(began+time.Second, began+s.plan.length*9/10)
	}
	s.runUntil(began+s.plan.length, nil)
	if s.check.failed() {
		return
	}
	s.endFaults()
	if s.plan.outage != nil {
		s.plan.outage.run(s)
	}
	if s.plan.faults.directories != nil {
		s.plan.faults.directories.run(s)
	}
	if s.plan.faults.shrink != nil {
		s.plan.faults.shrink.run(s)
	}
	if s.check.failed() {
		return
	}
	s.stopping = true
	if !s.runUntil(s.now()+settleTime, s.hasRecovered) {
		s.failNotRecovered()
		return
	}
	if !s.runUntil(s.now()+hangTime, func() bool { return s.check.txns.stillOpen() == "" }) {
		if !s.check.failed() {
			s.check.fail("a transaction is open %v after the cluster has recovered: %s", hangTime, s.check.txns.stillOpen())
		}
		return
	}
	if !s.runUntil(s.now()+hangTime, func() bool { return s.check.ownerless() == "" }) && !s.check.failed() {
		s.check.fail("%v after the cluster has recovered: %s", hangTime, s.check.ownerless())
		return
	}
	for missing := s.check.queue.missing(); missing != ""; { // members may have much to catch up with, but they must get on
		var now string
		moved := s.runUntil(s.now()+2*hangTime, s.nowAndThen(func() bool { now = s.check.queue.missing(); return now != missing }))
		if s.check.failed() {
			return
		}
		if !moved {
			s.check.fail("%v after the cluster has recovered, a share group does not get on: %s", 2*hangTime, missing)
			return
		}
		missing = now
	}
	s.runUntil(s.now()+time.Second, nil)
	s.check.compareDisks(nil)
	s.check.awaitClosedClaims()
	s.check.checkEnd()
}

// nowAndThen is a condition that takes long to find out.
func (s *Sim) nowAndThen(holds func() bool) func() bool {
	next := s.now()
	return func() bool {
		if s.now() < next {
			return false
		}
		next = s.now() + 50*time.Millisecond
		return holds()
	}
}

func (s *Sim) allServe() bool {
	for _, n := range s.nodes[1:] {
		if !n.absent && (n.process == nil || !n.process.serving || !s.quorum.image.Active(n.id)) {
			return false
		}
	}
	return true
}

// awaitAllInSync fails the run unless all brokers come to serve, and all ISRs to be full.
func (s *Sim) awaitAllInSync() bool {
	if !s.runUntil(s.now()+settleTime, s.nowAndThen(func() bool { return s.allServe() && allInSync(s.quorum.image) })) {
		s.failNotRecovered()
	}
	return !s.check.failed()
}

// createTopics has the controller make the topics of the plan.
func (s *Sim) createTopics() bool {
	own := func(name string, partitions int) topicPlan {
		return topicPlan{name: name, partitions: partitions, replicas: min(3, s.plan.nodes)}
	}
	plans := append([]topicPlan{own(kafkaproto.OffsetsTopic, s.plan.groupShards)}, s.plan.topics...)
	plans = append(plans, own(kafkaproto.TransactionsTopic, s.plan.transactionShards), own(movedTopic, s.plan.movedPartitions), own(doomedTopic, 1))
	if s.plan.sharers > 0 {
		plans = append(plans, own(kafkaproto.ShareGroupsTopic, s.plan.shareShards))
	}
	firstCleanup := len(plans)
	for _, p := range s.plan.cleanups {
		plans = append(plans, own(p.name, 1))
	}
	var c controller.CreateTopics
	for i, t := range plans {
		create := controller.CreateTopic{Name: t.name, NumPartitions: -1, ReplicationFactor: -1, Configs: map[string]*string{}}
		if i > 0 && i <= len(s.plan.topics) {
			create.Configs = t.configs()
		}
		id := kafkaproto.TopicID{15: byte(i + 1)}
		if i >= firstCleanup {
			w := &cleanupWriter{client: client{s: s, name: t.name}, plan: s.plan.cleanups[i-firstCleanup], id: kafkaproto.TopicPartition{Topic: id}}
			create.Configs = w.plan.configs()
			s.cleanups = append(s.cleanups, w)
		}
		s.plan.setReplication(&create, t, i)
		c.Topics = append(c.Topics, create)
		c.IDs = append(c.IDs, id)
	}
	if s.plan.stranded != nil {
		s.addStrandedTopic(&c)
	}
	done := false
	s.nodes[1].process.submit(c, func(v any, err error) {
		results, _ := v.([]controller.CreateTopicResult)
		for _, a := range results {
			err = errors.Join(err, a.Err)
		}
		if err != nil {
			s.check.fail("topics can't be created: %v", err)
		}
		done = true
	})
	if !s.runUntil(s.now()+bootTime, func() bool { return done }) {
		s.check.fail("topics are not created within %v", bootTime)
		return false
	}
	rest := c.IDs[1+len(s.plan.topics):]
	s.offsets, s.transactions, s.moved, s.doomed = c.IDs[0], rest[0], rest[1], rest[2]
	if s.plan.sharers > 0 {
		s.shared = rest[3]
	}
	for i, t := range s.plan.topics {
		s.topics = append(s.topics, &topic{name: t.name, id: c.IDs[i+1], partitions: t.partitions, rules: t.rules})
	}
	return true
}

// setReplication chooses the replicas of the i-th topic, unless the run leaves that and the minimum ISR to the defaults.
func (p *plan) setReplication(create *controller.CreateTopic, t topicPlan, i int) {
	if p.growth {
		create.NumPartitions = int32(t.partitions)
		delete(create.Configs, minisr.Key)
		return
	}
	if setting, ok := p.defaults().InternalMinISR[t.name]; ok {
		create.Configs[minisr.Key] = new(fmt.Sprint(setting))
	}
	for n := range t.partitions {
		var on []int32
		for r := range t.replicas {
			on = append(on, int32((i+n+r)%p.nodes+1))
		}
		create.Assignments = append(create.Assignments, controller.Assignment{Partition: kafkaproto.PartitionID(n), Brokers: on})
	}
}

func (s *Sim) compareNowAndThen() {
	if s.stopping {
		return
	}
	s.later(probeTime, "probe", s.compareNowAndThen)
	s.check.compareReplicas()
	for _, w := range s.cleanups {
		w.checkReplicas(false)
	}
	if (dice{s, streamCheck, 0}).percent(10) {
		s.check.compareDisks(nil)
	}
}

// hasRecovered reports whether all brokers serve, all replicas are in sync, and all records that were sent are
// acknowledged.
func (s *Sim) hasRecovered() bool { return s.allServe() && s.notRecovered() == "" }

// notRecovered names something that has not recovered; empty if there is nothing.
func (s *Sim) notRecovered() string {
	if left := s.operator.tasks; len(left) > 0 {
		return "the operator can't " + left[0].name
	}
	for _, p := range s.producers {
		if !p.drained() {
			return p.name + " has records that are not acknowledged"
		}
	}
	for _, w := range s.cleanups {
		if !w.done {
			return "a request for topic " + w.name + " keeps failing"
		}
	}
	for _, m := range s.movers {
		if !m.done && !s.check.txns.mayHang(m) {
			return m.id + " has not come to an end"
		}
	}
	for t := range s.quorum.image.Topics() {
		for _, p := range t.Partitions {
			id := kafkaproto.TopicPartition{Topic: t.ID, Partition: p.ID}
			if len(p.ISR) < len(p.Replicas) || p.Leader < 0 || p.Moving() {
				return fmt.Sprintf("%s has leader %d, replicas %v, of which %v go, and ISR %v", s.name(id), p.Leader, p.Replicas, p.Removing, p.ISR)
			}
			if want := s.expectedProtectors(t, p); !slices.Equal(p.Protectors, want) {
				return fmt.Sprintf("%s has the protectors %v instead of %v", s.name(id), p.Protectors, want)
			}
			if why := s.leftOver(id, p); why != "" {
				return why
			}
			for _, r := range p.Replicas {
				if why := s.missingIn(s.node(r), id); why != "" {
					return why
				}
			}
		}
	}
	return ""
}

// missingIn describes the records that a replica lacks, or returns "".
func (s *Sim) missingIn(n *node, id kafkaproto.TopicPartition) string {
	on, err := n.process.manager.Partition(id)
	if err != nil {
		return fmt.Sprintf("%s at node %d: %v", s.name(id), n.id, err)
	}
	lead, err := s.node(s.known(id).Leader).process.manager.Partition(id)
	if err != nil {
		return fmt.Sprintf("%s at its leader: %v", s.name(id), err)
	}
	mine, want := on.Status(), lead.Status()
	if mine.HighWatermark != want.End || mine.Written != want.End {
		return fmt.Sprintf("%s at node %d is at %d with high watermark %d, the leader ends at %d", s.name(id), n.id, mine.Written, mine.HighWatermark, want.End)
	}
	return ""
}

func (s *Sim) failNotRecovered() {
	if s.check.failed() {
		return
	}
	why := s.notRecovered()
	for _, n := range s.nodes[1:] {
		if !n.absent && (n.process == nil || !n.process.serving || !s.quorum.image.Active(n.id)) {
			why = fmt.Sprintf("node %d does not serve", n.id)
		}
	}
	s.check.fail("%v after all faults have ended the cluster has not recovered: %s", settleTime, why)
}

// killAll ends all processes, so that no goroutine is left when the next run begins.
func (s *Sim) killAll() {
	s.over = true
	for _, n := range s.quorum.members {
		if n.process == nil {
			continue
		}
		l := n.process
		l.alive, n.process = false, nil
		n.disk.abandon()
		l.end()
		n.disk.release()
	}
	s.settle()
}

func (s *Sim) stoppedForGood() bool { return s.over }

func (s *Sim) topicName(id kafkaproto.TopicPartition) string {
	i := slices.IndexFunc(s.topics, func(t *topic) bool { return t.id == id.Topic })
	return s.topics[i].name
}
