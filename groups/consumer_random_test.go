package groups

import (
	"fmt"
	"hash/fnv"
	"math/rand"
	"slices"
	"testing"
	"time"

	"github.com/streambus/streambus/groups/assign"
	"github.com/streambus/streambus/groups/consumer"
	"github.com/streambus/streambus/internal/machine"
	"github.com/streambus/streambus/kafkaproto"
)

// Simulated consumers behave like Kafka's while responses are lost, members crash, topics and subscriptions change, and
// the coordinator fails over. No partition ever has two owners, and each has one after the group settles. The machine
// always matches a replay of its log, and is deterministic for a seed.
func TestNoPartitionHasTwoConsumers(t *testing.T) {
	const seeds, steps = 40, 400
	for seed := int64(1); seed <= seeds; seed++ {
		a := newConsumers(seed).run(t, steps)
		if seed%10 == 0 && newConsumers(seed).run(t, steps) != a {
			t.Fatalf("seed %d: two runs differ", seed)
		}
	}
}

// rebalanceTimeout applies to all consumers.
const rebalanceTimeout = 15 * time.Second

type consumers struct {
	*script
	seed    int64
	r       *rand.Rand
	members []*consumerClient
	made    int
	hash    uint64
	steps   []func() string // the most recent steps, printed on failure

	classics []*classicClient // nil if there are none
	changes  int              // number of times the group has changed its type
	was      string           // its previous type
}

// consumerClient simulates a Kafka consumer.
type consumerClient struct {
	id           string
	instance     *string
	topics       []string
	pattern      string
	epoch        int32 // 0 if it must join
	has          []string
	reported     bool     // has was reported to the coordinator
	toGet        []string // its last assignment
	changed      bool     // it must send its subscription
	full         bool     // it must send a full request, because a response was lost
	lastResponse time.Time
	revokes      time.Time // when its pending revocation began
	lose         bool      // drop the response to its request
}

func newConsumers(seed int64) *consumers {
	w := &consumers{script: newScript(), seed: seed, r: rand.New(rand.NewSource(seed))}
	w.o.Consumer.SessionTimeout = 20 * time.Second
	w.o.Consumer.AssignmentInterval = []time.Duration{0, time.Second, 3 * time.Second}[w.r.Intn(3)]
	w.heard = w.hear
	w.happen(func(c *cluster) { c.set("t", 3); c.set("u", 2); c.set("tt", 1) })
	return w
}

func (w *consumers) happen(change func(*cluster)) {
	w.cluster = w.cluster.with(change)
	w.step("", Metadata{Options: w.o, Topics: w.cluster})
}

func (w *consumers) run(t *testing.T, steps int) uint64 {
	for i := range steps {
		w.act()
		w.check(t)
		if i%20 == 0 {
			compare(t, w.m, w.replayed())
		}
	}
	w.settle(t)
	return w.hash
}

// check verifies that no two consumers that the coordinator may consider alive own the same partition.
func (w *consumers) check(t *testing.T) {
	t.Helper()
	check(t, w.m, w.timers)
	owners := map[string]string{}
	for _, c := range w.members {
		if w.now.Sub(c.lastResponse) >= w.o.Consumer.SessionTimeout || !c.revokes.IsZero() && w.now.Sub(c.revokes) >= rebalanceTimeout {
			continue // it may have been removed without noticing; Kafka's consumers leave after such a delay
		}
		for _, p := range c.has {
			if owners[p] != "" {
				w.fail(t, "%s belongs to %s and %s", p, owners[p], c.id)
			}
			owners[p] = c.id
		}
	}
	for _, c := range w.classics {
		if w.now.Sub(c.lastResponse) >= classicSession {
			continue
		}
		for _, p := range c.has {
			if owners[p] != "" {
				w.fail(t, "%s belongs to %s and %s", p, owners[p], c.name)
			}
			owners[p] = c.name
		}
	}
	if g := w.m.groups["g"]; g != nil && g.kind.Type() != w.was {
		w.was = g.kind.Type()
		w.changes++
		w.note("it is a %s group", w.was)
	}
}

func (w *consumers) fail(t *testing.T, text string, args ...any) {
	t.Helper()
	for _, s := range w.steps {
		t.Log(s())
	}
	t.Fatalf("seed %d: "+text, append([]any{w.seed}, args...)...)
}

func (w *consumers) note(text string, args ...any) {
	now := w.now.Sub(scriptStart)
	w.steps = append(w.steps[max(len(w.steps)-40, 0):], func() string { return fmt.Sprintf("%v: ", now) + fmt.Sprintf(text, args...) })
}

func (w *consumers) act() {
	if w.classics != nil && w.r.Intn(25) == 0 {
		for _, c := range slices.Clone(w.members) { // the group is downgraded if it has classic members
			w.stop(c)
		}
	}
	if w.classics != nil && w.r.Intn(2) == 0 {
		switch n := w.r.Intn(100); {
		case n < 80 && len(w.classics) > 0:
			w.actClassic(w.classics[w.r.Intn(len(w.classics))], w.r.Intn(20) == 0)
		case n < 95:
			w.startClassic()
		case len(w.classics) > 0:
			w.stopClassic(w.classics[w.r.Intn(len(w.classics))])
		}
		return
	}
	switch n := w.r.Intn(100); {
	case n < 60 && len(w.members) > 0:
		w.beat(w.members[w.r.Intn(len(w.members))], w.r.Intn(12) == 0)
	case n < 75:
		w.advance(time.Duration(w.r.Intn(3000)) * time.Millisecond)
	case n < 82:
		w.start()
	case n < 85 && len(w.members) > 0:
		w.stop(w.members[w.r.Intn(len(w.members))])
	case n < 90 && len(w.members) > 0:
		w.subscribe(w.members[w.r.Intn(len(w.members))])
	case n < 93:
		w.happen(w.changeTopics)
	case n < 95:
		w.note("failover")
		w.load()
		for _, c := range w.classics {
			c.waits = false
		}
	default:
		w.anything()
	}
}

func (w *consumers) start() {
	if len(w.members) >= 6 {
		return
	}
	w.made++
	c := &consumerClient{id: fmt.Sprintf("m%d", w.made), lastResponse: w.now}
	if w.r.Intn(3) == 0 {
		instance := fmt.Sprintf("i%d", w.r.Intn(3))
		c.instance = &instance
	}
	w.subscribe(c)
	w.members = append(w.members, c)
}

// stop ends a consumer, which either leaves or crashes. Its partitions become free once the coordinator notices.
func (w *consumers) stop(c *consumerClient) {
	w.members = slices.DeleteFunc(w.members, func(o *consumerClient) bool { return o == c })
	c.has = nil
	if c.epoch > 0 && w.r.Intn(3) > 0 {
		epoch := int32(-1)
		if c.instance != nil && w.r.Intn(2) == 0 {
			epoch = -2
		}
		w.note("%s leaves with %d", c.id, epoch)
		w.step(c.id, consumer.Heartbeat{Group: "g", MemberID: c.id, Epoch: epoch, InstanceID: c.instance, RebalanceTimeout: -1})
	}
}

func (w *consumers) subscribe(c *consumerClient) {
	c.topics, c.pattern, c.changed = []string{}, "", true
	if w.r.Intn(4) == 0 {
		c.pattern = []string{"t+", "u", ".*"}[w.r.Intn(3)]
		return
	}
	for _, name := range []string{"t", "u", "v"} {
		if w.r.Intn(3) > 0 {
			c.topics = append(c.topics, name)
		}
	}
}

func (w *consumers) changeTopics(c *cluster) {
	name := []string{"t", "u", "v", "tt", "ttt"}[w.r.Intn(5)]
	if now, ok := c.topics[name]; ok && w.r.Intn(4) == 0 {
		delete(c.topics, name)
	} else {
		c.set(name, int(now.Partitions)+1)
	}
	w.note("topics are %v", c.topics)
}

// beat sends a heartbeat. Before that, the consumer revokes the partitions that it lost, and then takes its new ones.
func (w *consumers) beat(c *consumerClient, lose bool) {
	in := consumer.Heartbeat{Group: "g", MemberID: c.id, Epoch: c.epoch, InstanceID: c.instance, RebalanceTimeout: -1, ClientID: "c"}
	if c.epoch > 0 && w.r.Intn(3) > 0 {
		now := slices.Clone(c.toGet)
		if !slices.Equal(now, c.has) {
			c.has, c.reported = now, false
		}
		c.revokes = time.Time{}
	}
	if c.epoch == 0 {
		c.has, c.toGet, c.reported, c.changed = nil, nil, false, true
		in.RebalanceTimeout, c.revokes = rebalanceTimeout, time.Time{}
	}
	if c.full {
		in.RebalanceTimeout = rebalanceTimeout
	}
	if c.changed || c.full {
		in.Topics, in.Pattern = c.topics, &c.pattern
	}
	if !c.reported {
		in.TellsOwned, in.Owned = true, partitionsOf(slices.Clone(c.has))
	}
	c.lose = lose
	w.step(c.id, in)
	w.note("%s beats with %d, has %v, subscribed to %v %q, drops the response: %v", c.id, in.Epoch, c.has, in.Topics, c.pattern, lose)
}

func (w *consumers) hear(name string, a machine.Reply) {
	h := fnv.New64a()
	fmt.Fprint(h, w.hash, name, showReply(a), w.now.UnixMilli(), len(w.log))
	w.hash = h.Sum64()
	for _, c := range w.classics {
		if c.name == name {
			w.hearClassic(c, a)
		}
	}
	i := slices.IndexFunc(w.members, func(c *consumerClient) bool { return c.id == name })
	if i < 0 {
		return
	}
	c := w.members[i]
	if c.lose {
		c.reported, c.full = false, true
		return
	}
	w.note("%s receives %s", name, showReply(a))
	resp, ok := a.Value.(*consumer.HeartbeatResponse)
	switch {
	case ok:
		c.epoch, c.lastResponse, c.changed, c.reported = resp.Epoch, w.now, false, true
		c.full = false
		if resp.IsAssigned {
			c.toGet = nil
			for _, t := range resp.Assigned {
				for _, p := range t.Partitions {
					c.toGet = append(c.toGet, fmt.Sprintf("%s/%d", nameOf(t.Topic), p))
				}
			}
			if c.revokes.IsZero() && slices.ContainsFunc(c.has, func(p string) bool { return !slices.Contains(c.toGet, p) }) {
				c.revokes = w.now
			}
		}
	case kafkaproto.Code(a.Err) == kafkaproto.ErrUnreleasedInstanceID.Num, kafkaproto.Code(a.Err) == kafkaproto.ErrFencedInstanceID.Num:
		c.has, c.epoch = nil, 0
		w.members = slices.Delete(w.members, i, i+1) // its process exits
	default:
		c.has, c.epoch = nil, 0
	}
}

// anything sends a random, possibly invalid request.
func (w *consumers) anything() {
	id := fmt.Sprintf("x%d", w.r.Intn(3))
	epoch := int32(w.r.Intn(8) - 2)
	instance := fmt.Sprintf("i%d", w.r.Intn(4))
	in := consumer.Heartbeat{Group: "g", MemberID: id, Epoch: epoch, RebalanceTimeout: time.Second, TellsOwned: true, Topics: []string{"u", "t", "u"}}
	if w.r.Intn(2) == 0 && epoch != 0 {
		in.InstanceID = &instance
	}
	if epoch > 0 && w.r.Intn(2) == 0 {
		in.Owned = assign.Partitions{{Topic: topicID("t"), Partitions: []int32{0, 1}}}
	}
	w.note("%s sends %+v", id, in)
	w.step("anyone", in)
	w.step("anyone", consumer.DescribeGroup{Group: "g"})
	w.step("anyone", OffsetCommit{Group: "g", MemberID: id, Generation: epoch, KnowsEpochs: true, Retention: -1, Offsets: []CommitOffset{{Topic: "t", TopicID: topicID("t")}}})
}

// settle runs the remaining consumers until the group is stable. Every subscribed partition must then have an owner.
func (w *consumers) settle(t *testing.T) {
	for range 60 {
		for _, c := range slices.Clone(w.members) {
			w.beat(c, false)
			w.check(t)
		}
		for _, c := range w.classics {
			w.actClassic(c, false)
			w.check(t)
		}
		w.advance(time.Second)
	}
	if len(w.members)+len(w.classics) == 0 {
		return
	}
	g := w.m.groups["g"].kind
	if g.State() != "Stable" {
		w.fail(t, "the %s group is %s", g.Type(), g.State())
	}
	owned := 0
	for _, c := range w.classics {
		owned += len(c.has)
	}
	for _, c := range w.members {
		owned += len(c.has)
	}
	want := 0
	for name, topic := range w.cluster.topics {
		if g.Subscribes(name) {
			want += int(topic.Partitions)
		}
	}
	if owned != want {
		w.fail(t, "%d of %d partitions of the %s group have an owner", owned, want, g.Type())
	}
}
