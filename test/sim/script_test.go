package sim

import (
	"testing"
	"time"
)

// scripted is a run on three nodes with one topic of one partition, whose faults a test chooses.
func scripted(seed uint64, broker policy, t topicPlan, script func(*Sim), changes ...func(*plan)) Result {
	o := Options{Seed: seed, Length: 20 * time.Second}
	p := makePlan(o)
	p.policy, p.powered, p.nodes = broker, false, 3
	p.config = makeConfig(&planDice{seed: seed}, broker)
	t.name, t.partitions, t.replicas = "t0", 1, 3
	p.topics, p.script = []topicPlan{t}, script
	p.faults.directories, p.stranded = nil, nil
	for _, change := range changes {
		change(&p)
	}
	return runPlan(o, p)
}

// mustHold fails the test if a scripted run has broken a guarantee.
func mustHold(t *testing.T, r Result) {
	t.Helper()
	collect()
	if len(r.Findings) > 0 {
		t.Fatalf("seed %d: %v\n%s%s", r.Seed, r.Findings, r.Plan, r.Log)
	}
}

// A topic that is flushed now and then, on brokers that flush always. The power of a follower fails while the leader is cut off:
// it must not be elected for what it had, because it may have it no more.
func TestBrokerThatLostUnflushedRecordsIsNotElected(t *testing.T) {
	for seed := range uint64(few(16)) {
		topic := topicPlan{own: true, rules: topicRules{policy: interval, minISR: 2}}
		r := scripted(3000+seed, always, topic, func(s *Sim) {
			id := s.topics[0].partition(0)
			s.later(time.Second, "one follower loses touch", func() {
				leader := s.known(id).Leader
				cut(s, leader, leader%3+1)
			})
			s.later(10*time.Second, "wait for an ack", func() {
				s.armed.atAck = func(*node) {
					leader := s.known(id).Leader
					follower := s.nodes[(leader+1)%3+1]
					for host := range int32(4) {
						cut(s, leader, host)
					}
					s.check.crashed(true)
					follower.kill(true)
					s.later(50*time.Millisecond, "restart", follower.start)
				}
			})
		})
		mustHold(t, r)
	}
}

// All nodes lose power, and one returns with a snapshot of its running process. It starts last, so it is the last to leave each ISR.
func TestDiskSnapshotDoesNotTruncateIntactReplicas(t *testing.T) {
	for seed := range uint64(max(2, few(4))) {
		topic := topicPlan{own: true, rules: topicRules{policy: always, minISR: 1 + int(seed%2)}}
		r := scripted(3100+seed, always, topic, func(s *Sim) {
			restored := s.nodes[1+seed%3]
			var snapshot *disk
			s.later(2*time.Second, "snapshot", func() { snapshot = restored.disk.clone(true, 0, dice{s, streamCrash, restored.id}) })
			s.later(6*time.Second, "power failure", func() {
				for _, n := range s.nodes[1:4] {
					s.check.crashed(true)
					n.kill(true)
					if n != restored {
						s.later(100*time.Millisecond, "restart", n.start)
					}
				}
				restored.disk = snapshot
				s.later(2*time.Second, "restart", restored.start)
			})
		})
		mustHold(t, r)
	}
}

// lateRequests is a run in which a third of the requests on the given lanes arrive late, under transaction version 1.
func lateRequests(seed uint64, lanes ...string) Result {
	script := func(s *Sim) { s.net.proxy.keep(lanes, 33, s.plan.length) }
	return scripted(seed, always, topicPlan{rules: topicRules{minISR: 2}}, script, func(p *plan) {
		p.faults.lateRequests = 1
		p.movers, p.movedPartitions = 2, maxMovedPartitions
		p.transactionVersion, p.transactionTimeout = 1, 20*time.Second
	})
}

// Under transaction version 1, the marker of a transaction has the same producer epoch as the next transaction.
func TestLateMarkerDoesNotEndLaterTransaction(t *testing.T) {
	for seed := range uint64(few(4)) {
		r := lateRequests(3200+seed, laneMarkers)
		mustHold(t, r)
		if r.late < 10 {
			t.Errorf("seed %d: only %d markers were late", r.Seed, r.late)
		}
	}
}

func TestEveryRequestBetweenNodesMayBeLate(t *testing.T) {
	for seed := range uint64(few(4)) {
		mustHold(t, lateRequests(3300+seed, nodeLanes...))
	}
}

// failedDirectory is a run in which a directory of node 1 fails while the other brokers are stopped.
func failedDirectory(t *testing.T, seed uint64, f directoryFaults) {
	f.node, f.laggards = 1, []int32{2, 3}
	r := scripted(seed, always, topicPlan{rules: topicRules{minISR: 1}}, func(*Sim) {}, func(p *plan) {
		p.length, p.faults.directories = 5*time.Second, &f
		p.topics[0].partitions = 3
	})
	mustHold(t, r)
	if r.survived == 0 {
		t.Errorf("seed %d: the failed directory had no committed records", seed)
	}
}

func TestUncleanElectionReplacesLeaderWithFailedDirectory(t *testing.T) {
	failedDirectory(t, 3400, directoryFaults{elect: true})
}

func TestEmptyDirectoryDoesNotTruncateRunningReplicas(t *testing.T) {
	failedDirectory(t, 3401, directoryFaults{empty: true, accept: true})
	failedDirectory(t, 3402, directoryFaults{empty: true, kill: true})
}

func TestRepairedDirectoryLosesNothing(t *testing.T) {
	failedDirectory(t, 3403, directoryFaults{})
	failedDirectory(t, 3404, directoryFaults{kill: true})
}

// Each node in turn has its connections refused, for less than a lease or for more. One of them is the active controller.
func TestReplacedLeaderStopsServingAfterConnectionReset(t *testing.T) {
	for i, last := range []time.Duration{sessionTime / 2, sessionTime * 3 / 2} {
		r := scripted(3500+uint64(i), always, topicPlan{rules: topicRules{minISR: 1}}, func(s *Sim) {
			for i, n := range s.nodes[1:4] {
				s.later(time.Second+time.Duration(i)*s.plan.length/3, "fault", func() { s.reject(n, last) })
			}
		}, func(p *plan) { p.topics[0].partitions = 3 })
		mustHold(t, r)
		if r.rejected == 0 {
			t.Errorf("seed %d: no leader was replaced", r.Seed)
		}
	}
}

// Below min.insync.replicas, a leader that is alone in the ISR can be replaced cleanly, by an eligible replica that has waited for it.
func TestLeaderReplacedByEligibleReplicaStopsServing(t *testing.T) {
	r := scripted(3510, always, topicPlan{rules: topicRules{minISR: 2}}, func(s *Sim) {
		replicas := s.known(s.topics[0].partition(0)).Replicas
		s.later(1*time.Second, "fault", func() { s.reject(s.node(replicas[2]), 4*time.Second) })
		s.later(3*time.Second, "fault", func() { s.reject(s.node(replicas[1]), 2*time.Second) })
		s.later(5*time.Second, "fault", func() { s.reject(s.node(replicas[0]), 4*sessionTime) })
	}, func(p *plan) { p.nodes, p.length = 5, 18*time.Second })
	mustHold(t, r)
	if r.rejected == 0 {
		t.Error("no leader was replaced")
	}
}

// cut cuts a link in both directions, until the end of all faults.
func cut(s *Sim, a, b int32) {
	s.net.setCut(a, b, true)
	s.net.setCut(b, a, true)
}
