package groups

import (
	"fmt"
	"hash/fnv"
	"math/rand"
	"slices"
	"testing"
	"time"

	"github.com/streambus/streambus/groups/assign"
	"github.com/streambus/streambus/groups/streams"
	"github.com/streambus/streambus/internal/machine"
	"github.com/streambus/streambus/kafkaproto"
)

// Three simulated Kafka Streams processes run while responses are lost, threads crash, topics grow and the coordinator
// fails over. No task ever runs twice, and each runs after the group settles. The machine always matches a replay of
// its log, and is deterministic for a seed.
func TestNoTaskRunsTwice(t *testing.T) {
	const seeds, steps = 40, 400
	for seed := int64(1); seed <= seeds; seed++ {
		a := newApplication(seed).run(t, steps)
		if seed%10 == 0 && newApplication(seed).run(t, steps) != a {
			t.Fatalf("seed %d: two runs differ", seed)
		}
	}
}

type application struct {
	*script
	seed    int64
	r       *rand.Rand
	threads []*streamThread
	made    int
	hash    uint64
	steps   []string // the most recent steps, printed on failure
}

// streamThread simulates a Kafka Streams member.
type streamThread struct {
	id, process  string
	instance     *string
	epoch        int32 // 0 if it must join
	has, toGet   streams.Tasks
	reported     bool // has was reported to the coordinator
	lastResponse time.Time
	gives        time.Time // when its pending revocation began
	lose         bool      // drop the response to its request
}

func newApplication(seed int64) *application {
	w := &application{script: newScript(), seed: seed, r: rand.New(rand.NewSource(seed))}
	w.o.Streams.SessionTimeout = 20 * time.Second
	w.o.Streams.Standbys = w.r.Intn(3)
	w.heard = w.hear
	w.topology = &streams.Topology{Subtopologies: []streams.Subtopology{
		{ID: "0", Sources: []string{"t"}, Changelogs: []streams.InternalTopic{{Name: "s"}}}, {ID: "1", Sources: []string{"u"}},
	}}
	w.happen(func(c *cluster) { c.set("t", 3); c.set("s", 3); c.set("u", 2) })
	return w
}

func (w *application) happen(change func(*cluster)) {
	w.cluster = w.cluster.with(change)
	w.step("", Metadata{Options: w.o, Topics: w.cluster})
}

func (w *application) run(t *testing.T, steps int) uint64 {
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

func (w *application) act() {
	switch n := w.r.Intn(100); {
	case n < 65 && len(w.threads) > 0:
		w.beat(w.threads[w.r.Intn(len(w.threads))], w.r.Intn(12) == 0)
	case n < 78:
		w.advance(time.Duration(w.r.Intn(3000)) * time.Millisecond)
	case n < 86:
		w.start()
	case n < 90 && len(w.threads) > 0:
		w.stop(w.threads[w.r.Intn(len(w.threads))])
	case n < 93:
		n := 1 + w.r.Intn(5)
		w.note("u has %d partitions", n)
		w.happen(func(c *cluster) { c.set("u", n) })
	case n < 95:
		n := 1 + w.r.Intn(5)
		w.note("t has %d partitions", n)
		w.happen(func(c *cluster) { c.set("t", n) })
		w.happen(func(c *cluster) { c.set("s", n) })
	case n < 98:
		w.note("failover")
		w.load()
	default:
		w.step("anyone", streams.DescribeGroup{Group: "g"})
	}
}

func (w *application) start() {
	if len(w.threads) >= 6 {
		return
	}
	w.made++
	c := &streamThread{id: fmt.Sprintf("m%d", w.made), process: fmt.Sprintf("p%d", w.r.Intn(3)), lastResponse: w.now}
	if w.r.Intn(3) == 0 {
		instance := fmt.Sprintf("%s-i%d", c.process, w.r.Intn(2))
		c.instance = &instance
	}
	w.threads = append(w.threads, c)
}

// stop ends a thread, which either leaves or crashes.
func (w *application) stop(c *streamThread) {
	w.threads = slices.DeleteFunc(w.threads, func(o *streamThread) bool { return o == c })
	if c.epoch > 0 && w.r.Intn(3) > 0 {
		epoch := int32(-1)
		if c.instance != nil && w.r.Intn(2) == 0 {
			epoch = -2
		}
		w.note("%s leaves with %d", c.id, epoch)
		w.step(c.id, streams.Heartbeat{Group: "g", MemberID: c.id, Epoch: epoch, InstanceID: c.instance, RebalanceTimeout: -1})
	}
}

// beat sends a heartbeat. Before that, the thread revokes the tasks that it lost, and then takes its new ones.
func (w *application) beat(c *streamThread, lose bool) {
	in := streams.Heartbeat{Group: "g", MemberID: c.id, Epoch: c.epoch, InstanceID: c.instance, RebalanceTimeout: -1, ClientID: "c"}
	if c.epoch > 0 && w.r.Intn(3) > 0 {
		c.reported = c.reported && sameTasks(&c.has, &c.toGet)
		c.has, c.gives = c.toGet, time.Time{}
	}
	if c.epoch == 0 {
		c.has, c.toGet, c.reported, c.gives = streams.Tasks{}, streams.Tasks{}, false, time.Time{}
		in.RebalanceTimeout, in.Topology, in.Process = rebalanceTimeout, w.topology, &c.process
	}
	if !c.reported {
		has := c.has
		in.Active, in.Standby, in.Warmup = &has.Active, &has.Standby, &has.Warmup
	}
	c.lose = lose
	w.note("%s beats with %d, has %s, drops the response: %v", c.id, in.Epoch, showRoles(&c.has), lose)
	w.step(c.id, in)
}

func sameTasks(a, b *streams.Tasks) bool {
	return slices.Equal(a.Active, b.Active) && slices.Equal(a.Standby, b.Standby) && slices.Equal(a.Warmup, b.Warmup)
}

func (w *application) hear(name string, a machine.Reply) {
	h := fnv.New64a()
	fmt.Fprint(h, w.hash, name, showReply(a), w.now.UnixMilli(), len(w.log))
	w.hash = h.Sum64()
	i := slices.IndexFunc(w.threads, func(c *streamThread) bool { return c.id == name })
	if i < 0 {
		return
	}
	c := w.threads[i]
	if c.lose {
		c.reported = false
		return
	}
	w.note("%s receives %s", name, showReply(a))
	resp, ok := a.Value.(*streams.HeartbeatResponse)
	switch {
	case ok:
		c.epoch, c.lastResponse, c.reported = resp.Epoch, w.now, true
		if resp.IsAssigned {
			c.toGet = streams.Tasks{Active: resp.Active, Standby: resp.Standby, Warmup: resp.Warmup}
			if _, gone := c.has.Active.Split(c.toGet.Active); c.gives.IsZero() && len(gone) > 0 {
				c.gives = w.now
			}
		}
	case kafkaproto.Code(a.Err) == kafkaproto.ErrUnreleasedInstanceID.Num, kafkaproto.Code(a.Err) == kafkaproto.ErrFencedInstanceID.Num:
		w.threads = slices.Delete(w.threads, i, i+1) // its process exits
	default:
		c.has, c.epoch = streams.Tasks{}, 0
	}
}

// check verifies that no two threads that the coordinator may consider alive run the same task.
func (w *application) check(t *testing.T) {
	t.Helper()
	check(t, w.m, w.timers)
	runs := map[assign.Task]string{}
	for _, c := range w.threads {
		if w.now.Sub(c.lastResponse) >= w.o.Streams.SessionTimeout || !c.gives.IsZero() && w.now.Sub(c.gives) >= rebalanceTimeout {
			continue // it may have been removed without noticing
		}
		for _, task := range c.has.Active {
			if runs[task] != "" {
				w.fail(t, "%v is run by %s and %s", task, runs[task], c.id)
			}
			runs[task] = c.id
		}
	}
}

// settle runs the remaining threads until the group is stable. Every task must then run, with as many standbys as the
// number of processes allows.
func (w *application) settle(t *testing.T) {
	for range 60 {
		for _, c := range slices.Clone(w.threads) {
			w.beat(c, false)
			w.check(t)
		}
		w.advance(time.Second)
	}
	if len(w.threads) == 0 {
		return
	}
	if state := w.m.groups["g"].kind.State(); state != "Stable" {
		w.fail(t, "the group is %s", state)
	}
	active, standby, processes := 0, 0, map[string]bool{}
	for _, c := range w.threads {
		active, standby, processes[c.process] = active+len(c.has.Active), standby+len(c.has.Standby), true
	}
	stateful := int(w.cluster.topics["t"].Partitions)
	tasks, copies := stateful+int(w.cluster.topics["u"].Partitions), stateful*min(w.o.Streams.Standbys, len(processes)-1)
	if active != tasks || standby != copies {
		w.fail(t, "%d of %d tasks run, with %d of %d copies", active, tasks, standby, copies)
	}
}

func (w *application) fail(t *testing.T, text string, args ...any) {
	t.Helper()
	for _, s := range w.steps {
		t.Log(s)
	}
	t.Fatalf("seed %d: "+text, append([]any{w.seed}, args...)...)
}

func (w *application) note(text string, args ...any) {
	w.steps = append(w.steps[max(len(w.steps)-40, 0):], fmt.Sprintf("%v: ", w.now.Sub(scriptStart))+fmt.Sprintf(text, args...))
}
