package compat

import (
	"context"
	"fmt"
	"os"
	"slices"
	"strconv"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"
)

// Members of consumer groups that only send heartbeats, so many that the coordinator's own work shows.

// beater is such a member.
type beater struct {
	group, id, topic string
	epoch            int32
	has              []kmsg.ConsumerGroupHeartbeatRequestTopic
	tells            bool // the coordinator does not know yet what it has
	partitions       int
}

// beat sends a heartbeat, with the subscription if it is the first, and takes what it is given.
func (m *beater) beat(w *wire) error {
	req := kmsg.NewPtrConsumerGroupHeartbeatRequest()
	req.Version, req.Group, req.MemberID, req.MemberEpoch = 1, m.group, m.id, m.epoch
	if m.epoch == 0 {
		req.RebalanceTimeoutMillis, req.SubscribedTopicNames, req.Topics = 60_000, []string{m.topic}, []kmsg.ConsumerGroupHeartbeatRequestTopic{}
	} else if m.tells {
		req.Topics = m.has
	}
	answer, err := w.ask(req)
	if err != nil {
		return err
	}
	resp := answer.(*kmsg.ConsumerGroupHeartbeatResponse)
	if err := kerr.ErrorForCode(resp.ErrorCode); err != nil {
		return fmt.Errorf("%s in %s: %w", m.id, m.group, err)
	}
	m.epoch, m.tells = resp.MemberEpoch, resp.Assignment != nil
	if m.tells {
		m.has, m.partitions = []kmsg.ConsumerGroupHeartbeatRequestTopic{}, 0
		for _, t := range resp.Assignment.Topics {
			m.has = append(m.has, kmsg.ConsumerGroupHeartbeatRequestTopic{TopicID: t.TopicID, Partitions: t.Partitions})
			m.partitions += len(t.Partitions)
		}
	}
	return nil
}

// beaters makes members of one group.
func beaters(group, topic string, n int) []*beater {
	out := make([]*beater, n)
	for i := range out {
		out[i] = &beater{group: group, id: fmt.Sprintf("%s-%d", group, i), topic: topic}
	}
	return out
}

// awaitCoordinators has the broker create the groups' topic.
func awaitCoordinators(t testing.TB, b *broker) {
	t.Helper()
	admin := kadm.NewClient(openClient(t, b))
	eventually(t, "there are coordinators", func() bool { return admin.FindGroupCoordinators(t.Context(), "crowd").Error() == nil })
}

// TestThousandMembersJoinSequentially: computing their assignments does not delay the heartbeats of other groups on the same coordinator.
func TestThousandMembersJoinSequentially(t *testing.T) {
	parallel(t)
	notKafka(t)
	members, partitions, bound := 50, 500, time.Duration(0)
	if full {
		members, partitions, bound = 1000, 10_000, 5*time.Millisecond
	}
	b := startBroker(t, "--set", "offsets.topic.num.partitions=1", "--set", "group.consumer.assignment.interval.ms=0")
	createTopic(t, b, "wide", partitions)
	createTopic(t, b, "narrow", 10)
	awaitCoordinators(t, b)
	others := openWire(t, b.addr)
	bystanders := beaters("bystanders", "narrow", 10)
	for range 5 {
		for _, m := range bystanders {
			if err := m.beat(others); err != nil {
				t.Fatal(err)
			}
		}
	}
	joining, joined := context.WithCancel(t.Context())
	var took []time.Duration
	var beating sync.WaitGroup
	beating.Go(func() {
		for i := 0; joining.Err() == nil; i++ {
			began := time.Now()
			if err := bystanders[i%len(bystanders)].beat(others); err != nil {
				t.Error(err)
				return
			}
			took = append(took, time.Since(began))
			time.Sleep(time.Millisecond)
		}
	})
	w, all, began := openWire(t, b.addr), beaters("crowd", "wide", members), time.Now()
	for _, m := range all {
		if err := m.beat(w); err != nil {
			t.Fatal(err)
		}
	}
	joinedAfter := time.Since(began)
	eventually(t, "each has as many partitions as the others", func() bool {
		even := true
		for _, m := range all {
			if err := m.beat(w); err != nil {
				t.Fatal(err)
			}
			even = even && m.partitions == partitions/members
		}
		return even
	})
	joined()
	beating.Wait()
	slices.Sort(took)
	p99 := took[len(took)*99/100]
	t.Logf("%d members joined within %v; %d heartbeats of others took %v (median), %v (99 of 100)", members, joinedAfter, len(took), middle(took), p99)
	if bound > 0 {
		reportLatency(t, "p99 of other groups' heartbeats", p99, bound)
	}
}

// TestTenThousandMembersOverhead has each member send a heartbeat every 5 s.
func TestTenThousandMembersOverhead(t *testing.T) {
	notKafka(t)
	needLinux(t)
	if !full {
		t.Skip("COMPAT_FULL=1 runs it")
	}
	const groups, ofEach, every, measured, conns = 100, 100, 5 * time.Second, 30 * time.Second, 20
	b := startBroker(t)
	createTopic(t, b, "narrow", 100)
	awaitCoordinators(t, b)
	before := memory(t, b.pid(), "VmRSS")
	var beating sync.WaitGroup
	var ready sync.WaitGroup
	ready.Add(conns)
	for c := range conns {
		beating.Go(func() {
			w := openWire(t, b.addr)
			var mine []*beater
			for g := c; g < groups; g += conns {
				mine = append(mine, beaters(fmt.Sprintf("group-%d", g), "narrow", ofEach)...)
			}
			began := time.Now()
			for round := 0; ; round++ {
				if round == 3 { // all have what they are to have
					ready.Done()
				}
				for i, m := range mine {
					time.Sleep(time.Until(began.Add(time.Duration(round)*every + every*time.Duration(i)/time.Duration(len(mine)))))
					if time.Since(began) > 3*every+measured {
						return
					}
					if err := m.beat(w); err != nil {
						t.Error(err)
					}
				}
			}
		})
	}
	ready.Wait()
	used, from := cpuTime(t, b.pid()), time.Now()
	beating.Wait()
	share := (cpuTime(t, b.pid()) - used).Seconds() / time.Since(from).Seconds()
	t.Logf("%d members cost %.0f%% of a core, and %d MiB", groups*ofEach, 100*share, (memory(t, b.pid(), "VmRSS")-before)>>20)
	reportSpeed(t, share <= 0.5, "%.2f cores (target 0.5)", share)
}

// cpuTime is what a process has used of all processors.
func cpuTime(t testing.TB, pid int) time.Duration {
	t.Helper()
	stat, err := os.ReadFile(fmt.Sprintf("/proc/%d/stat", pid))
	if err != nil {
		t.Fatal(err)
	}
	_, rest, _ := strings.Cut(string(stat), ") ")
	words := strings.Fields(rest)
	user, err1 := strconv.Atoi(words[11])
	system, err2 := strconv.Atoi(words[12])
	if err1 != nil || err2 != nil {
		t.Fatalf("%q", stat)
	}
	return time.Duration(user+system) * 10 * time.Millisecond
}
