package balance

import (
	"fmt"
	"math/rand/v2"
	"slices"
	"strconv"
	"strings"
	"testing"

	"github.com/cockroachdb/datadriven"
)

// The scripts in testdata describe a cluster by a line for each broker ("broker 1 rack=a drained") and for one or more partitions
// ("t 0-3 on=1,2,3 bytes=10"), and print its plan. Bytes are MiB.
func TestScripts(t *testing.T) {
	datadriven.Walk(t, "testdata", func(t *testing.T, path string) {
		datadriven.RunTest(t, path, func(t *testing.T, d *datadriven.TestData) string {
			last := Even
			if d.HasArg("only-duties") {
				last = Drained
			}
			return describe(Plan(parse(t, d.Input), last))
		})
	})
}

func describe(moves []Move, stuck []Stuck) string {
	var out strings.Builder
	for _, m := range moves {
		fmt.Fprintf(&out, "%s-%d: %v to %v", m.Topic, m.Partition, m.From, m.To)
		if m.Bytes > 0 {
			fmt.Fprintf(&out, " (%d MiB)", m.Bytes>>20)
		}
		fmt.Fprintf(&out, ": %s\n", m.Reason)
	}
	for _, s := range stuck {
		fmt.Fprintf(&out, "%s-%d stays on %d: %s\n", s.Topic, s.Partition, s.Broker, s.Reason)
	}
	if out.Len() == 0 {
		return "nothing to do\n"
	}
	return out.String()
}

func number(t *testing.T, text string) int {
	t.Helper()
	n, err := strconv.Atoi(text)
	if err != nil {
		t.Fatal(err)
	}
	return n
}

func parse(t *testing.T, text string) (c Cluster) {
	t.Helper()
	for line := range strings.Lines(text) {
		words := strings.Fields(line)
		values, flags := map[string]string{}, words[2:]
		for _, w := range flags {
			key, value, _ := strings.Cut(w, "=")
			values[key] = value
		}
		has := func(key string) bool { return slices.Contains(flags, key) }
		mib := func(key string) int64 {
			if values[key] == "" {
				return 0
			}
			return int64(number(t, values[key])) << 20
		}
		if words[0] == "broker" {
			c.Brokers = append(c.Brokers, Broker{ID: int32(number(t, words[1])), Rack: values["rack"], Down: has("down") || has("dead"), Dead: has("dead"),
				Drained: has("drained"), Cordoned: has("cordoned"), NoLeaders: has("no-leaders"), Size: mib("size"), Used: mib("used")})
			continue
		}
		p := Partition{Topic: words[0], Bytes: mib("bytes"), Internal: has("internal"), Moving: has("moving"), Pinned: has("pinned"), Leaderless: has("leaderless"), Growing: has("growing")}
		for id := range strings.SplitSeq(values["on"], ",") {
			p.Replicas = append(p.Replicas, int32(number(t, id)))
		}
		first, last, more := strings.Cut(words[1], "-")
		if !more {
			last = first
		}
		for n := number(t, first); n <= number(t, last); n++ {
			p.Number = int32(n)
			c.Partitions = append(c.Partitions, p)
		}
	}
	return c
}

// model is a cluster that chance has made, with what is promised of its plans.
type model struct {
	t    *testing.T
	seed uint64
	c    Cluster
	left map[string][]int32 // the brokers that each partition's replicas were moved away from
}

func randomCluster(r *rand.Rand) (c Cluster) {
	racks := 1 + r.IntN(4)
	for id := range int32(2 + r.IntN(8)) {
		b := Broker{ID: id, Rack: fmt.Sprint(r.IntN(racks))}
		switch r.IntN(12) {
		case 0:
			b.Down = true
		case 1:
			b.Down, b.Dead = true, true
		case 2:
			b.Drained = true
		case 3:
			b.Cordoned = true
		case 4:
			b.NoLeaders = true
		}
		c.Brokers = append(c.Brokers, b)
	}
	sized := r.IntN(2) == 0
	for topic := range 1 + r.IntN(5) {
		factor := 1 + r.IntN(min(3, len(c.Brokers)))
		for n := range int32(1 + r.IntN(20)) {
			p := Partition{Topic: fmt.Sprint("t", topic), Number: n, Internal: topic == 0, Leaderless: r.IntN(20) == 0, Pinned: r.IntN(10) == 0}
			if r.IntN(3) > 0 {
				p.Bytes = int64(r.IntN(8 << 30))
			}
			for _, id := range r.Perm(len(c.Brokers))[:factor] {
				p.Replicas = append(p.Replicas, int32(id))
				c.Brokers[id].Used += p.Bytes
			}
			c.Partitions = append(c.Partitions, p)
		}
	}
	for i := range c.Brokers {
		if sized {
			c.Brokers[i].Size = 40<<30 + int64(r.IntN(200<<30))
		}
	}
	return c
}

// badness counts what is against each goal but the last.
func badness(c Cluster) (n [Even]int) {
	s := newState(c)
	for _, p := range s.parts {
		for _, id := range p.now {
			if s.brokers[id].Dead {
				n[Live]++
			} else if s.brokers[id].Drained {
				n[Drained]++
			}
		}
		n[Racks] += max(0, min(len(p.now), s.racks)-p.spread())
	}
	for _, b := range s.order {
		if b.counts() && b.overfull(0) {
			n[Disks]++
		}
	}
	return n
}

// apply carries out a plan and checks each move.
func (m *model) apply(moves []Move) {
	m.t.Helper()
	for _, move := range moves {
		i := slices.IndexFunc(m.c.Partitions, func(p Partition) bool { return p.Topic == move.Topic && p.Number == move.Partition })
		p, name := &m.c.Partitions[i], fmt.Sprintf("%s-%d", move.Topic, move.Partition)
		if !slices.Equal(p.Replicas, move.From) || len(move.To) != len(move.From) || move.Reason == "" || slices.Equal(move.From, move.To) {
			m.t.Fatalf("seed %d: %s is on %v: %+v", m.seed, name, p.Replicas, move)
		}
		for at, id := range move.To {
			b := &m.c.Brokers[id]
			if slices.Contains(move.To[:at], id) {
				m.t.Fatalf("seed %d: twice on a broker: %+v", m.seed, move)
			}
			if slices.Contains(move.From, id) {
				continue
			}
			if b.Down || b.Drained || b.Cordoned || p.Leaderless {
				m.t.Fatalf("seed %d: to %+v: %+v", m.seed, *b, move)
			}
			if slices.Contains(m.left[name], id) {
				m.t.Fatalf("seed %d: back to broker %d, which it has left: %+v", m.seed, id, move)
			}
			b.Used += p.Bytes
		}
		for _, id := range move.From {
			if !slices.Contains(move.To, id) {
				m.left[name] = append(m.left[name], id)
				m.c.Brokers[id].Used -= p.Bytes
			}
		}
		p.Replicas = move.To
	}
}

// TestPlansLeadToTheirGoals makes clusters by chance and carries out their plans. A plan that is carried out to its end leaves nothing to do.
// After one that was interrupted, others come to an end, too.
func TestPlansLeadToTheirGoals(t *testing.T) {
	for seed := range uint64(4000) {
		r := rand.New(rand.NewPCG(seed, 1))
		m := &model{t: t, seed: seed, c: randomCluster(r), left: map[string][]int32{}}
		interrupted := r.IntN(3) == 0
		for round := 0; ; round++ {
			before := badness(m.c)
			moves, _ := Plan(m.c, Even)
			if len(moves) == 0 {
				break
			}
			if interrupted {
				moves = moves[:1+r.IntN(len(moves))]
				clear(m.left)
			}
			m.apply(moves)
			after := badness(m.c)
			if first := firstChange(before, after); first > 0 && after[first] > before[first] {
				t.Fatalf("seed %d, round %d: goal %d was missed %d times, and now %d times: %v, %v", seed, round, first, before[first], after[first], before, after)
			}
			if !interrupted && round > 0 || round > 100 {
				t.Fatalf("seed %d: there is more to do after round %d: %s", seed, round, describe(moves, nil))
			}
		}
	}
}

// firstChange returns the first goal that is reached more or less than before, or 0.
func firstChange(before, after [Even]int) Goal {
	for goal := Live; goal < Even; goal++ {
		if before[goal] != after[goal] {
			return goal
		}
	}
	return 0
}

// TestANewBrokerGetsItsShareAndNoMore: what moves to a broker that joins an even cluster is its share, and no other replica moves.
func TestANewBrokerGetsItsShareAndNoMore(t *testing.T) {
	var c Cluster
	for id := range int32(6) {
		c.Brokers = append(c.Brokers, Broker{ID: id})
	}
	for n := range int32(300) {
		c.Partitions = append(c.Partitions, Partition{Topic: "t", Number: n, Replicas: []int32{n % 5, (n + 1) % 5, (n + 2) % 5}})
	}
	moves, _ := Plan(c, Even)
	copies := 0
	for _, m := range moves {
		for _, id := range m.To {
			if !slices.Contains(m.From, id) {
				copies++
				if id != 5 {
					t.Errorf("%+v", m)
				}
			}
		}
	}
	if copies < 130 || copies > 150 {
		t.Errorf("%d of 900 replicas move to the sixth broker", copies)
	}
}

func BenchmarkPlan(b *testing.B) {
	var c Cluster
	for id := range int32(100) {
		c.Brokers = append(c.Brokers, Broker{ID: id, Rack: fmt.Sprint(id % 3), Drained: id == 7})
	}
	for n := range int32(20_000) {
		c.Partitions = append(c.Partitions, Partition{Topic: "t", Number: n, Replicas: []int32{n % 90, (n + 1) % 90, (n + 2) % 90}, Bytes: int64(n) << 16})
	}
	for b.Loop() {
		Plan(c, Even)
	}
}
