package sim

import (
	"testing"
	"time"

	"github.com/streambus/streambus/controller"
)

func TestGuaranteesHoldUnderAdaptiveFlushing(t *testing.T) {
	for seed := range uint64(few(24)) {
		run(t, Options{Seed: 6000 + seed, Adaptive: true, Liveness: seed%4 == 3})
	}
}

func scriptedAdaptive(seed uint64, script func(*Sim)) Result {
	return scripted(seed, adaptive, topicPlan{rules: topicRules{policy: adaptive, minISR: 2}}, script, func(p *plan) { p.movers = 3 })
}

// This is also the control of the other tests: it fails if no record is acknowledged before its sync.
func TestSimultaneousPowerCutLosesRecordsAndReportsIt(t *testing.T) {
	for seed := range uint64(20) {
		r := scriptedAdaptive(6100+seed, func(s *Sim) {
			s.later(3*time.Second, "wait for an ack", func() { s.afterNextAck(s.powerFailure) })
		})
		mustHold(t, r)
		if r.reportedLosses > 0 {
			return
		}
	}
	t.Error("no run has lost a record")
}

// A rack is lost permanently, and the other two lose power later or with it.
func TestAdaptivePartitionsRecoverWithoutALostRack(t *testing.T) {
	for seed, together := range []bool{false, true} {
		mustHold(t, scriptedAdaptive(6200+uint64(seed), func(s *Sim) {
			cut := func(at time.Duration, nodes ...*node) {
				s.later(at, "power cut", func() {
					for _, n := range nodes {
						n.kill(true)
						if n.id != 3 {
							s.later(time.Second, "restart", n.start)
						}
					}
				})
			}
			cut(2*time.Second, s.nodes[3])
			if together {
				cut(2*time.Second, s.nodes[2])
			} else {
				cut(9*time.Second, s.nodes[1], s.nodes[2])
			}
			s.later(19*time.Second, "check", func() {
				for _, id := range s.check.all() {
					if p := s.known(id); p.Leader < 0 || len(p.ISR) != 2 {
						s.check.fail("%s has leader %d and ISR %v", s.name(id), p.Leader, p.ISR)
					}
				}
			})
		}))
	}
}

// The absent broker has left the ISR of this partition, but not those of the partitions that the third broker leads.
func TestAdaptivePartitionRecoversWithoutAReplicaThatWasNotInSync(t *testing.T) {
	mustHold(t, scriptedAdaptive(6301, func(s *Sim) {
		id := s.topics[0].partition(0)
		leader := s.known(id).Leader
		absent := s.node(leader%3 + 1)
		if s.quorum.leader.n.id == leader {
			s.check.fail("choose a seed in which the follower still reaches the controller")
		}
		s.later(time.Second, "a follower cannot fetch", func() { s.net.blocked[[2]int32{absent.id, leader}] = true })
		s.later(9*time.Second, "power cut", func() {
			absent.lost = true
			s.powerFailure()
		})
		s.later(19*time.Second, "check", func() {
			losses := controller.UnprovenReplicas{Image: s.quorum.image}.PossibleLosses(id.Topic)
			if p := s.known(id); p.Leader < 0 || len(losses) > 0 {
				s.check.fail("%s has leader %d, and the possible losses %v", s.name(id), p.Leader, losses)
			}
			absent.lost = false
			clear(s.net.blocked)
		})
	}))
}

func TestPartitionThatShrinksToUnsyncedReplicasLosesNothing(t *testing.T) {
	for name, c := range map[string]struct {
		replicas int
		shrink   unsyncedShrink
	}{
		"reassignment":   {3, unsyncedShrink{reassign: true}},
		"stale metadata": {4, unsyncedShrink{unaware: true, delays: [2]time.Duration{0, sessionTime + time.Second}}},
	} {
		t.Run(name, func(t *testing.T) {
			for seed := range uint64(3) {
				topic := topicPlan{rules: topicRules{policy: adaptive, minISR: 1}}
				mustHold(t, scripted(6400+seed, adaptive, topic, func(*Sim) {}, func(p *plan) {
					p.length = time.Second
					p.nodes = c.replicas
					p.topics[0].replicas = c.replicas
					p.faults.shrink = &c.shrink
				}))
			}
		})
	}
}
