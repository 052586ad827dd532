package compat

import (
	"context"
	"fmt"
	"slices"
	"sync"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kgo"
)

// One group whose members join, leave and die all the time, while a node is killed. What its members were told by their callbacks is held
// together afterwards: no partition had two owners, none was without one for long, and a rebalance without a death was soon over.

const (
	churnTopic   = "churned"
	churnSession = 6 * time.Second
	churnBeat    = 500 * time.Millisecond
	churnSpare   = 5 * time.Second // beyond the session, until a dead member's partitions have another owner
	churnSettled = 2 * time.Second // the median of rebalances without a death
)

// churnFlags give members of consumer groups the session that those of classic groups ask for.
var churnFlags = []string{
	"--set", "group.consumer.min.session.timeout.ms=1000", "--set", fmt.Sprintf("group.consumer.session.timeout.ms=%d", churnSession.Milliseconds()),
	"--set", "group.consumer.min.heartbeat.interval.ms=100", "--set", fmt.Sprintf("group.consumer.heartbeat.interval.ms=%d", churnBeat.Milliseconds()),
	"--set", "group.min.session.timeout.ms=1000", "--set", "group.initial.rebalance.delay.ms=500",
}

// churnSize is how large a run is. In each round some members join, leave or die.
type churnSize struct {
	members, partitions, each, rounds int
	every                             time.Duration
}

func churnSizeOfRun() churnSize {
	if full {
		return churnSize{members: 200, partitions: 1000, each: 10, rounds: 24, every: 5 * time.Second}
	}
	return churnSize{members: 12, partitions: 60, each: 2, rounds: 6, every: 1500 * time.Millisecond}
}

// What happened to partitions of a member, by its own callbacks; died is noted by the test.
const (
	churnAssigned = "assigned"
	churnRevoked  = "revoked"
	churnLost     = "lost"
	churnDied     = "died"
)

type churnEvent struct {
	at         time.Time
	member     *churnMember
	what       string
	partitions []int32
}

type churnMember struct {
	*mortal
	name   string
	client *kgo.Client
}

type churn struct {
	t       *testing.T
	c       *cluster
	size    churnSize
	opts    []kgo.Opt
	classic bool
	members []*churnMember
	joined  int
	closing sync.WaitGroup

	mu     sync.Mutex
	events []churnEvent
}

func TestGroupMembershipChurn(t *testing.T) {
	parallel(t)
	notKafka(t) // which is not killed here
	for name, opts := range map[string][]kgo.Opt{
		"consumer":    {kgo.ServerSideBalancer(), kgo.Balancers(kgo.StickyBalancer())},
		"cooperative": {kgo.Balancers(kgo.CooperativeStickyBalancer()), kgo.SessionTimeout(churnSession), kgo.HeartbeatInterval(churnBeat)},
	} {
		t.Run(name, func(t *testing.T) {
			ch := &churn{t: t, c: startThree(t, churnFlags...), size: churnSizeOfRun(), opts: opts, classic: name == "cooperative"}
			createTopic(t, ch.c, churnTopic, ch.size.partitions)
			ch.run()
		})
	}
}

func (ch *churn) run() {
	ch.t.Helper()
	defer ch.closing.Wait() // also after a failure, so that the cleanup does not overlap the node's restart
	ch.join(ch.size.members)
	eventually(ch.t, "every partition has an owner", func() bool { return ch.owned() == ch.size.partitions })
	pulse := startPulse(ch.t)
	began := time.Now()
	var quiet [][2]time.Time // rounds in which nobody died, nor did a session end
	for round := range ch.size.rounds {
		from := time.Now()
		disturbed := round == ch.size.rounds/2 || round%6 > 3 || round == 0
		switch {
		case round%6 == 4:
			ch.each(func(m *churnMember) { ch.kill(m) })
		case round%2 == 0:
			ch.each(func(m *churnMember) { ch.closing.Go(m.client.Close) })
		default:
			ch.join(ch.size.each)
		}
		if round == ch.size.rounds/2 {
			node := ch.c.nodes[1]
			node.kill9()
			ch.closing.Go(node.start)
		}
		time.Sleep(time.Until(from.Add(ch.size.every)))
		if !disturbed {
			quiet = append(quiet, [2]time.Time{from, time.Now()})
		}
	}
	eventually(ch.t, "every partition has an owner again", func() bool { return ch.owned() == ch.size.partitions })
	ch.closing.Wait()
	ch.judge(quiet, pulse.held(began, time.Now()))
}

// join starts members.
func (ch *churn) join(n int) {
	ch.t.Helper()
	for range n {
		ch.joined++
		m := &churnMember{mortal: newMortal(ch.t), name: fmt.Sprintf("member %d", ch.joined)}
		told := func(what string) func(context.Context, *kgo.Client, map[string][]int32) {
			return func(_ context.Context, _ *kgo.Client, of map[string][]int32) { ch.note(m, what, of[churnTopic]) }
		}
		m.client = m.open(ch.t, ch.c, slices.Concat(backSoon, ch.opts, []kgo.Opt{
			kgo.ConsumerGroup("churn"), kgo.ConsumeTopics(churnTopic), kgo.DisableAutoCommit(), kgo.FetchMaxWait(5 * time.Second),
			kgo.OnPartitionsAssigned(told(churnAssigned)), kgo.OnPartitionsRevoked(told(churnRevoked)), kgo.OnPartitionsLost(told(churnLost)),
		})...)
		ch.members = append(ch.members, m)
		go func() {
			for m.ctx.Err() == nil && !m.client.PollFetches(m.ctx).IsClientClosed() {
			}
		}()
	}
}

// each takes the oldest members out of the group.
func (ch *churn) each(do func(m *churnMember)) {
	for _, m := range ch.members[:ch.size.each] {
		do(m)
	}
	ch.members = ch.members[ch.size.each:]
}

func (ch *churn) kill(m *churnMember) {
	m.die()
	ch.note(m, churnDied, nil)
	ch.closing.Go(m.client.Close)
}

func (ch *churn) note(m *churnMember, what string, partitions []int32) {
	ch.mu.Lock()
	defer ch.mu.Unlock()
	if what == churnDied || m.ctx.Err() == nil && len(partitions) > 0 {
		ch.events = append(ch.events, churnEvent{time.Now(), m, what, slices.Clone(partitions)})
	}
}

// holdings follows who has which partition.
type holdings struct {
	owner   map[int32]*churnMember
	free    map[int32]time.Time // since when a partition has no owner
	doubted map[[2]any]string   // a partition that somebody got while the former owner had it, which may have been fenced
	found   *findings
	longest time.Duration
	fenced  int
}

func (h *holdings) take(e churnEvent) {
	switch e.what {
	case churnAssigned:
		for _, p := range e.partitions {
			if old := h.owner[p]; old != nil && old != e.member {
				h.doubted[[2]any{p, old}] = fmt.Sprintf("partition %d was given to %s while %s had it", p, e.member.name, old.name)
			} else if since, ok := h.free[p]; ok {
				h.longest = max(h.longest, e.at.Sub(since))
			}
			delete(h.free, p)
			h.owner[p] = e.member
		}
	case churnDied:
		for p, owner := range h.owner {
			if owner == e.member {
				delete(h.owner, p)
				h.free[p] = e.at
			}
		}
	default:
		for _, p := range e.partitions {
			if h.owner[p] == e.member {
				delete(h.owner, p)
				h.free[p] = e.at
			} else if _, ok := h.doubted[[2]any{p, e.member}]; ok && e.what == churnLost {
				delete(h.doubted, [2]any{p, e.member}) // the coordinator had not heard of it for a session
				h.fenced++
			}
		}
	}
}

func (ch *churn) follow() *holdings {
	ch.mu.Lock()
	defer ch.mu.Unlock()
	h := &holdings{owner: map[int32]*churnMember{}, free: map[int32]time.Time{}, doubted: map[[2]any]string{}, found: &findings{}}
	for _, e := range ch.events {
		h.take(e)
	}
	return h
}

func (ch *churn) owned() int { return len(ch.follow().owner) }

// judge allows for the time in which the machine did not let anybody work.
func (ch *churn) judge(quiet [][2]time.Time, held time.Duration) {
	ch.t.Helper()
	most := churnSession + churnSpare
	if ch.classic {
		// If two die in a rebalance and one has joined already, the group waits for the other's session. Only then does the first one's begin, as in Kafka.
		most = 2*churnSession + churnSpare/2
	}
	h := ch.follow()
	reportLatency(ch.t, "longest time without an owner", h.longest, most+5*held)
	for _, words := range h.doubted {
		h.found.add("%s", words)
	}
	var settled []time.Duration
	for _, round := range quiet {
		last := round[0]
		for _, e := range ch.events {
			if e.at.After(round[0]) && e.at.Before(round[1]) {
				last = e.at
			}
		}
		settled = append(settled, last.Sub(round[0]))
	}
	slices.Sort(settled)
	ch.t.Logf("%d members over %d partitions, %d changes: no owner for %v at most, settled within %v (median), %v (longest); %d partitions of members that were fenced; the machine stood still for %v",
		ch.size.members, ch.size.partitions, len(ch.events), h.longest, middle(settled), last(settled), h.fenced, held)
	reportLatency(ch.t, "median rebalance without a death", middle(settled), churnSettled+held)
	if !h.found.none() {
		ch.t.Errorf("%v", h.found)
	}
}
