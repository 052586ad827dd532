package compat

import (
	"fmt"
	"math"
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"strconv"
	"strings"
	"testing"
	"time"
)

// A node is replaced, lost or added while the cluster works.

// movesWithin bounds how long all replicas of a node take to move on a busy machine.
const movesWithin = 10 * time.Minute

// addBroker starts one more node, which does not vote.
func (c *cluster) addBroker(dir string) {
	c.t.Helper()
	id, first := len(c.nodes)+1, c.nodes[0]
	b := prepareBroker(c.t, id, slices.Concat([]string{"--node-id", strconv.Itoa(id), "--join", first.cluster, "--set", "process.roles=broker"}, first.flags)...)
	b.dir = filepath.Join(dir, "data")
	b.start()
	c.nodes = append(c.nodes, b)
	c.whole()
}

// clusterState is what `streambus cluster describe` prints.
type clusterState struct {
	Controller int32
	Nodes      []struct{ ID, Leaders, Replicas, Bytes int64 }
	Totals     struct{ Partitions, Replicas, UnderReplicated, WithoutLeader, NotLedByPreferred int }
}

// awaitState asks a node until every partition has three replicas in sync and a condition holds.
func awaitState(t *testing.T, at *broker, what string, ok func(clusterState) bool) clusterState {
	t.Helper()
	for began := time.Now(); ; time.Sleep(500 * time.Millisecond) {
		s, err := tryCommandAs[clusterState](at.addr, "cluster describe") // it fails while there is no controller
		if err == nil && s.Totals.Replicas == 3*s.Totals.Partitions && s.Totals.UnderReplicated+s.Totals.WithoutLeader == 0 && ok(s) {
			t.Logf("%s after %v: %+v", what, time.Since(began).Round(time.Second), s)
			return s
		}
		if time.Since(began) > movesWithin {
			t.Fatalf("never: %s: %+v, %v", what, s, err)
		}
	}
}

// fourUnderLoad is four nodes to which Java, franz-go and librdkafka produce.
type fourUnderLoad struct {
	*cluster
	partitions int
	rate       int // of each client
	loads      []*load
}

const elasticTopic = "elastic"

func startFourUnderLoad(t *testing.T, flags ...string) *fourUnderLoad {
	notKafka(t)
	f := &fourUnderLoad{partitions: 1000, rate: 1667}
	if !full {
		t.Parallel()
		f.partitions, f.rate = 24, 100
	}
	f.cluster = startThree(t, flags...)
	f.addBroker(memoryDir(t))
	createTopic(t, f, elasticTopic, f.partitions)
	for _, client := range loadClientNames {
		f.loads = append(f.loads, startLoad(t, f.cluster, client, client, elasticTopic, f.partitions, f.rate, 0))
	}
	f.flow(1)
	return f
}

// flow waits for the acknowledgements of so many seconds.
func (f *fourUnderLoad) flow(seconds int) {
	var goals []int
	for _, l := range f.loads {
		goals = append(goals, l.acked()+seconds*f.rate)
	}
	for i, l := range f.loads {
		eventuallyWithin(f.t, movesWithin, l.name+" gets acknowledgements", func() bool { return l.acked() >= goals[i] })
	}
}

// end checks that no producer saw an error, and that nothing is lost or doubled.
func (f *fourUnderLoad) end() {
	f.flow(1)
	for _, l := range f.loads {
		l.stop()
	}
	checkTopic(f.t, f.cluster, elasticTopic, make([]int64, f.partitions), f.loads)
}

// p99 is that of the time from when a record was due to its acknowledgement, beyond that of its client's fastest record.
func (f *fourUnderLoad) p99(loads []*load, from, to time.Time) time.Duration {
	var all []time.Duration
	for _, l := range loads {
		took := func(a ack) time.Duration {
			return a.at.Sub(from) - time.Duration(a.n)*time.Second/time.Duration(f.rate)
		}
		fastest := time.Duration(math.MaxInt64)
		for _, a := range l.acks {
			fastest = min(fastest, took(a))
		}
		for _, a := range l.acks {
			if a.at.After(from) && a.at.Before(to) {
				all = append(all, took(a)-fastest)
			}
		}
	}
	slices.Sort(all)
	return all[len(all)*99/100]
}

// TestNodeReplacementUnderLoad drains a voter, restarts it with an empty disk, and rebalances replicas onto it.
func TestNodeReplacementUnderLoad(t *testing.T) {
	f := startFourUnderLoad(t)
	var calm time.Time
	if full {
		f.flow(20) // for the JVM
		calm = time.Now()
		f.flow(30)
	}
	began, old := time.Now(), f.node(3)
	commandAs[any](t, f.bootstrap(), "cluster drain 3")
	t.Logf("drained after %v", time.Since(began).Round(time.Second))
	old.stop()
	if err := os.RemoveAll(old.dir); err != nil {
		t.Fatal(err)
	}
	old.start()
	f.whole()
	if n := replicasOn(t, f, 3); n != 0 {
		t.Errorf("the drained node has %d replicas", n)
	}
	commandAs[any](t, f.bootstrap(), "cluster undrain 3")
	eventually(t, "a plan for the new node", func() bool { return len(commandAs[[]any](t, f.bootstrap(), "cluster balance")) > 0 })
	awaitState(t, old, "the new node has its share", func(s clusterState) bool { return float64(s.Nodes[2].Replicas) >= 0.9*float64(s.Totals.Replicas)/4 })
	ended := time.Now()
	f.end()
	compare := func(name string, loads ...*load) {
		before, during := f.p99(loads, calm, began), f.p99(loads, began, ended)
		reportSpeed(t, during < 2*before, "%s: p99 %v before, %v in the %v of the work (target: less than twice)", name, before, during, ended.Sub(began).Round(time.Second))
	}
	if full {
		compare("all records", f.loads...)
		for _, l := range f.loads {
			compare(l.name, l)
		}
	}
	f.verify()
}

// TestLostNodeIsRereplicated kills the active controller permanently, and expects recovery without an admin command.
func TestLostNodeIsRereplicated(t *testing.T) {
	dead := "balancer.dead.broker.ms=2000"
	if full {
		dead = "balancer.dead.broker.ms=30000"
	}
	f := startFourUnderLoad(t, "--set", "balancer.mode=on", "--set", dead)
	lost := awaitState(t, f.node(4), "a controller", func(s clusterState) bool { return s.Controller > 0 }).Controller
	f.node(lost).kill9()
	awaitState(t, f.node(4), "all replicas are on the others", func(s clusterState) bool { return s.Nodes[lost-1].Replicas == 0 })
	f.end()
}

var balancersMove = regexp.MustCompile(`balancer is reassigning a partition.* topic=(\S+) partition=(\d+) from="(.*?)" to="(.*?)"`)

// TestAutoBalancingOntoNewNode has topics with large, small and empty partitions.
func TestAutoBalancingOntoNewNode(t *testing.T) {
	notKafka(t)
	stored := int64(10e9) // on all disks together
	if !full {
		t.Parallel()
		stored = 60e6
	}
	c := newCluster(t, nil, twoInSync...)
	for _, b := range c.nodes {
		if full {
			b.dir = filepath.Join(t.TempDir(), "data")
		}
	}
	c.start()
	createTopic(t, c, "empty", 12)
	for topic, percent := range map[string]int64{"large": 75, "small": 25} {
		createTopic(t, c, topic, 24)
		commandAs[any](t, c.bootstrap(), fmt.Sprintf("bench produce --acks all --batch 100 --topic %s --bytes %d", topic, stored/3*percent/100))
	}
	c.addBroker(memoryDir(t))
	type move struct {
		Topic     string
		Partition int
		From, To  []int32
		Bytes     int64
	}
	var planned, made []string
	var copied int64
	for _, m := range commandAs[[]move](t, c.bootstrap(), "cluster balance --dry-run") {
		if slices.Equal(m.From, m.To) {
			continue // a preferred leader election, which the balancer does not log as a move
		}
		planned = append(planned, fmt.Sprintf("%s %d %v %v", m.Topic, m.Partition, m.From, m.To))
		copied += m.Bytes
	}
	commandAs[any](t, c.bootstrap(), "config set broker --default balancer.mode=on")
	s := awaitState(t, c.node(4), "the balancer is done", func(s clusterState) bool {
		made = nil
		for _, b := range c.nodes {
			for _, words := range balancersMove.FindAllStringSubmatch(b.logText(), -1) {
				made = append(made, strings.Join(words[1:], " "))
			}
		}
		return len(made) >= len(planned) && s.Totals.NotLedByPreferred == 0 && s.even()
	})
	slices.Sort(planned)
	if slices.Sort(made); !slices.Equal(made, planned) {
		t.Errorf("the balancer has moved\n%s\nthe dry run had printed\n%s", strings.Join(made, "\n"), strings.Join(planned, "\n"))
	}
	if t.Logf("%d bytes were moved", copied); float64(copied) > 1.2*float64(s.Nodes[3].Bytes) {
		t.Errorf("the new node has only %d bytes", s.Nodes[3].Bytes)
	}
}

// even says whether each node's replicas, bytes and leaderships are within 10% of the mean.
func (s clusterState) even() bool {
	var leaders, replicas, bytes int64
	for _, n := range s.Nodes {
		leaders, replicas, bytes = leaders+n.Leaders, replicas+n.Replicas, bytes+n.Bytes
	}
	near := func(has, sum int64) bool { return math.Abs(float64(has*int64(len(s.Nodes))-sum)) <= 0.1*float64(sum) }
	for _, n := range s.Nodes {
		if !near(n.Leaders, leaders) || !near(n.Replicas, replicas) || !near(n.Bytes, bytes) {
			return false
		}
	}
	return true
}
