package sim

import (
	"testing"
	"time"

	"github.com/streambus/streambus/partition/replication"
)

// strandedRun has five nodes, so that the quorum survives the leader and its follower.
func strandedRun(seed uint64, topic strandedPlan, f stranding) Result {
	script := func(s *Sim) { s.later(7*time.Second, "fault", func() { s.stranded.strand(f) }) }
	return scripted(seed, always, topicPlan{rules: topicRules{minISR: 2}}, script, func(p *plan) {
		p.nodes, p.length, p.stranded = 5, 35*time.Second, &topic
		p.producers, p.movers, p.sharers, p.cleanups = 0, 0, 0, nil
	})
}

// The checks of every run compare the reports with the losses. This test adds when there may be a loss at all.
func TestStrandedRecordsAreLostOnlyIfTheirLeaderIsLate(t *testing.T) {
	for i := range uint64(few(32)) {
		bits := i * 11 % 32 // so that a short run has a mixture
		f := stranding{pause: bits&1 > 0, late: bits&2 > 0, kill: bits&4 > 0, idle: bits&8 > 0}
		r := strandedRun(3600+i, strandedPlan{replicas: 2, minISR: 2, acks: replication.AcksLeader, retention: bits&16 > 0}, f)
		mustHold(t, r)
		if lost := r.lossReports.lost > 0; lost != (f.late && !f.idle) {
			t.Errorf("seed %d: %+v: lost: %v\n%s", r.Seed, f, lost, r.Log)
		}
	}
}

func TestStrandedLeaderOfAcksAllIsNeitherAwaitedNorReported(t *testing.T) {
	r := strandedRun(3700, strandedPlan{replicas: 2, minISR: 2, acks: replication.AcksAll}, stranding{late: true})
	mustHold(t, r)
	if r.lossReports != (lossCounts{}) {
		t.Errorf("%+v", r.lossReports)
	}
}
