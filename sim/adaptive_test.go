package sim

import (
	"testing"
	"time"
)

func TestGuaranteesHoldUnderAdaptiveFlushing(t *testing.T) {
	for seed := range uint64(few(24)) {
		run(t, Options{Seed: 6000 + seed, Adaptive: true})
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
