package sim

import (
	"fmt"
	"strings"
	"time"

	"github.com/streambus/streambus/controller"
	"github.com/streambus/streambus/groups"
	"github.com/streambus/streambus/groups/classic"
	"github.com/streambus/streambus/internal/config"
	"github.com/streambus/streambus/internal/minisr"
	"github.com/streambus/streambus/kafkaproto"
	"github.com/streambus/streambus/log"
)

// maxMovedPartitions is how many partitions movers write to at most.
const maxMovedPartitions = 3

// policy is log.flush.policy, of the brokers or of a topic.
type policy uint8

const (
	always policy = iota
	interval
	never
	adaptive
)

func (p policy) String() string { return [...]string{"always", "interval", "never", "adaptive"}[p] }

func (p policy) flush() log.FlushPolicy {
	return [...]log.FlushPolicy{log.FlushAlways, log.FlushInterval, log.FlushNever, log.FlushAlways}[p]
}

// Options choose what a run is like. The zero value leaves everything to the seed.
type Options struct {
	Seed     uint64
	Length   time.Duration // of the part with faults; 0: between 15 s and a minute
	Powered  bool          // all nodes lose power at once, with all topics under `always`
	Tiered   bool          // all topics are tiered, to a store that fails
	Liveness bool          // an outage follows the random faults, and the nodes outside it must make progress (liveness.go)
	Adaptive bool          // the brokers have the flush policy `adaptive`, and racks lose power (adaptive.go)
	Growth   bool          // the cluster has the default settings, and between one and four brokers (growth.go); excludes Liveness and Adaptive
	// Trace gets every line of the event log at once.
	Trace func(string)
}

// plan is what a seed becomes before anything happens.
type plan struct {
	seed           uint64
	length         time.Duration // with faults
	nodes          int           // brokers
	outage         *outage       // nil: no liveness phase
	policy         policy        // of the brokers
	config         *config.Config
	flushInterval  time.Duration
	fileBytes      int64
	parallelCopies bool // the storage engines rewrite several files at once
	snapshotGap    int
	topics         []topicPlan
	cleanups       []cleanupPlan
	stranded       *strandedPlan // nil: no such topic
	groupShards    int
	producers      int
	membersOf      []int  // members of each group
	newer          []bool // whether the coordinator assigns the group's partitions
	// assignmentInterval is how long such groups keep an assignment at least.
	assignmentInterval time.Duration
	powered            bool // all lose power at once, once
	// Movers, the partitions that they write to, those of __transaction_state, and the version of transactions that all use.
	movers, movedPartitions, transactionShards int
	transactionVersion                         int16
	transactionTimeout                         time.Duration
	sharers, shareShards                       int     // members of the share group, and partitions of __share_group_state; 0: there is none
	successions                                int     // leaders that are replaced while they hold acknowledgements of the share group's members
	timeout                                    timeout // of a mover that writes, before it aborts the transaction
	moves                                      int     // of partitions to other nodes
	elastic                                    bool    // an operator changes the cluster, and consumers also read from followers
	growth                                     bool    // Options.Growth
	faults                                     faultMix
	script                                     func(*Sim) // instead of chance, in tests: called when the workload begins
}

// topicRules are what a topic promises.
type topicRules struct {
	policy  policy
	minISR  int
	unclean bool
}

type topicPlan struct {
	name       string
	partitions int
	replicas   int
	rules      topicRules
	own        bool // the policy is set on the topic, and differs from that of the brokers
	tiered     bool
}

// makePlan makes all random choices that hold for the whole run.
func makePlan(o Options) plan {
	d := &planDice{seed: o.Seed}
	p := plan{seed: o.Seed, length: o.Length, powered: o.Powered}
	if p.length == 0 {
		// All have equally many faults: in short runs they fall together, in long ones each has time to show what it does.
		p.length = []time.Duration{15 * time.Second, 20 * time.Second, 30 * time.Second, time.Minute}[d.below(4)]
	}
	p.nodes = 3
	if d.percent(15) {
		p.nodes = 5
	}
	if !o.Powered {
		p.powered = d.percent(10)
	}
	p.policy = []policy{always, always, always, interval, never}[d.below(5)]
	if p.powered {
		p.policy = always
	}
	p.flushInterval = []time.Duration{20 * time.Millisecond, 100 * time.Millisecond, time.Second}[d.below(3)]
	p.fileBytes = []int64{32 << 10, 64 << 10, 256 << 10}[d.below(3)]
	p.snapshotGap = 1 + d.below(20)
	p.groupShards = 1 + d.below(3)
	p.producers = 3 + d.below(3)
	for range 1 + d.below(2) {
		p.membersOf = append(p.membersOf, 1+d.below(3))
	}
	for i := range 1 + d.below(3) {
		p.topics = append(p.topics, makeTopic(d, &p, i))
	}
	p.movers, p.movedPartitions, p.transactionShards = d.below(4), 1+d.below(maxMovedPartitions), 1+d.below(3)
	if p.transactionVersion = 2; d.percent(40) {
		p.transactionVersion = 1
	}
	p.transactionTimeout = []time.Duration{300 * time.Millisecond, time.Second, 4 * time.Second, 20 * time.Second}[d.below(4)]
	p.timeout = timeout{[]time.Duration{30 * time.Millisecond, 300 * time.Millisecond, requestTimeout}[d.below(3)], []int{1, 3, 8}[d.below(3)]}
	p.faults = makeFaults(d, &p)
	p.config = makeConfig(d, p.policy)
	for range p.membersOf {
		p.newer = append(p.newer, d.percent(50))
	}
	p.assignmentInterval = []time.Duration{0, time.Second}[d.below(2)]
	if d.percent(30) {
		p.sharers, p.shareShards = 1+d.below(3), 1+d.below(2)
		p.successions = 1 + d.below(2)
	}
	tiered := d.percent(40) || o.Tiered
	for i := range p.topics {
		p.topics[i].tiered = tiered
	}
	if d.percent(40) {
		p.moves = 3 + d.below(15)
	}
	p.elastic = d.percent(30)
	for _, c := range cleanupPlans {
		if d.percent(30) {
			p.cleanups = append(p.cleanups, c)
		}
	}
	if o.Liveness {
		p.addOutage(d)
	}
	if d := featureDice(o.Seed, streamProxy); d.percent(35) {
		p.faults.lateRequests = 1 + d.below(3)
	}
	if d := featureDice(o.Seed, streamRejections); d.percent(30) {
		p.faults.rejections = 1 + d.below(3)
	}
	if d := featureDice(o.Seed, streamDirectories); d.percent(25) && p.outage == nil && !p.elastic {
		p.addDirectoryFaults(d)
	}
	if d := featureDice(o.Seed, streamStranded); d.percent(40) {
		p.stranded = makeStrandedPlan(d)
	}
	if o.Adaptive {
		p.useAdaptive()
	}
	if o.Growth {
		p.useGrowth()
	}
	return p
}

// dedicatedControllers returns their number, or 0 if the brokers vote.
func (p *plan) dedicatedControllers() int {
	switch {
	case p.outage != nil:
		return p.outage.controllers
	case p.faults.directories != nil, p.faults.shrink != nil, p.growth:
		return 3
	}
	return 0
}

// operated reports whether there is an operator, and an additional non-voting node for it to add.
func (p *plan) operated() bool { return p.elastic && p.script == nil }

// spareNodes returns the number of brokers that an operator can add.
func (p *plan) spareNodes() int {
	switch {
	case p.growth:
		return maxGrowthNodes - p.nodes
	case p.operated():
		return 1
	}
	return 0
}

func makeTopic(d *planDice, p *plan, i int) topicPlan {
	t := topicPlan{name: fmt.Sprintf("t%d", i), partitions: 1 + d.below(3), replicas: min(3, p.nodes), rules: topicRules{policy: p.policy, minISR: 1 + d.below(2)}}
	if d.percent(10) {
		t.replicas = 2
	}
	if d.percent(12) && !p.powered {
		t.rules.unclean = true
	}
	if d.percent(25) && !p.powered {
		t.own = true
		t.rules.policy = always
		if p.policy == always {
			t.rules.policy = interval
		}
	}
	return t
}

// configs are the topic's, as CreateTopics takes them.
func (t topicPlan) configs() map[string]*string {
	out := map[string]*string{}
	set := func(k, v string) { out[k] = &v }
	set("min.insync.replicas", fmt.Sprint(t.rules.minISR))
	set("unclean.leader.election.enable", fmt.Sprint(t.rules.unclean))
	switch {
	case t.own && t.rules.policy == always:
		set("flush.messages", "1")
	case t.own:
		set("flush.policy", "interval")
		set("flush.ms", "50")
	}
	if t.tiered {
		tieredConfigs(set, uint64(t.partitions+len(t.name)))
	}
	return out
}

func makeConfig(d *planDice, p policy, overrides ...string) *config.Config {
	set := []string{
		"log.flush.policy=" + p.String(), "remote.log.storage.system.enable=true",
		fmt.Sprintf("broker.session.timeout.ms=%d", sessionTime.Milliseconds()),
		fmt.Sprintf("replica.lag.time.max.ms=%d", 1000+1000*d.below(4)),
		fmt.Sprintf("replica.fetch.wait.max.ms=%d", 100+100*d.below(5)),
		fmt.Sprintf("replica.fetch.backoff.ms=%d", 50+50*d.below(5)),
		fmt.Sprintf("num.replica.fetchers=%d", 1+d.below(2)),
	}
	c, _, err := config.Load(config.Sources{Set: append(set, overrides...)})
	if err != nil {
		panic(err) // the properties above are wrong
	}
	return c
}

func (p *plan) defaults() controller.Defaults {
	d := controller.Defaults{
		NumPartitions: 1, ReplicationFactor: 3, MinInSyncReplicas: 1, SessionTimeout: p.session(), ReturnWait: 2 * sessionTime, Handovers: true,
		InternalMinISR: map[string]minisr.Setting{kafkaproto.TransactionsTopic: 1, kafkaproto.ShareGroupsTopic: 1},
	}
	if p.growth {
		return growthDefaults(d)
	}
	return d
}

// session is broker.session.timeout.ms.
func (p *plan) session() time.Duration { return p.config.Duration("broker.session.timeout.ms") }

func (p *plan) groupOptions() groups.Options {
	return groups.Options{
		Classic: classic.Options{
			InitialRebalanceDelay: 200 * time.Millisecond, MinSessionTimeout: time.Second, MaxSessionTimeout: time.Minute, MaxSize: 100,
		},
		Consumer: p.consumerOptions(), Share: p.shareOptions(), MaxMetadataBytes: 4096, OffsetRetention: 24 * time.Hour, RetentionCheck: time.Hour,
	}
}

// text is the plan in a few lines.
func (p *plan) text() string {
	var b strings.Builder
	fmt.Fprintf(&b, "%v, %d nodes, policy %s, flush interval %v, files of %d KiB, %d producers, groups of %v members (the coordinator assigns: %v), powered %v\n",
		p.length, p.nodes, p.policy, p.flushInterval, p.fileBytes>>10, p.producers, p.membersOf, p.newer, p.powered)
	for _, t := range p.topics {
		fmt.Fprintf(&b, "topic %s: %d partitions, %d replicas, policy %s, min.insync.replicas %d, unclean elections %v, tiered %v\n",
			t.name, t.partitions, t.replicas, t.rules.policy, t.rules.minISR, t.rules.unclean, t.tiered)
	}
	fmt.Fprintf(&b, "%d movers, version %d of transactions with a timeout of %v, %d partitions with %d coordinators\n", p.movers, p.transactionVersion, p.transactionTimeout, p.movedPartitions, p.transactionShards)
	fmt.Fprintf(&b, "a share group of %d members, with %d coordinators; %d times a leader with their acknowledgements is replaced\n", p.sharers, p.shareShards, p.successions)
	fmt.Fprintf(&b, "%d times a partition moves; an operator, and reads from followers: %v\n", p.moves, p.operated())
	fmt.Fprintf(&b, "topics with cleanup: %+v\n", p.cleanups)
	fmt.Fprintf(&b, "faults: %s; %d periods with late requests, %d with refused connections\n", p.faults, p.faults.lateRequests, p.faults.rejections)
	if p.growth {
		fmt.Fprintf(&b, "brokers join and leave, and no topic has a replication factor or min.insync.replicas of its own\n")
	}
	if p.stranded != nil {
		fmt.Fprintf(&b, "topic %s: %+v\n", strandedTopic, *p.stranded)
	}
	if p.outage != nil {
		fmt.Fprintf(&b, "outage: %s\n", p.outage)
	}
	if p.faults.directories != nil {
		fmt.Fprintf(&b, "directory failures: %s\n", p.faults.directories)
	}
	if p.faults.shrink != nil {
		fmt.Fprintf(&b, "shrink to unsynced replicas: %+v\n", *p.faults.shrink)
	}
	return b.String()
}

// planDice makes the random choices of a plan, before there is a Sim.
type planDice struct{ seed, n uint64 }

// featureDice makes the choices of one feature, so that adding it leaves the rest of each seed's plan unchanged.
func featureDice(seed uint64, st stream) *planDice { return &planDice{seed: seed ^ uint64(st)<<56} }

func (d *planDice) next() uint64 {
	d.n++
	return mix(mix(d.seed) + d.n)
}

func (d *planDice) below(n int) int { return int(d.next() % uint64(n)) }

func (d *planDice) percent(p int) bool { return d.below(100) < p }
