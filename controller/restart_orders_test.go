package controller

import (
	"fmt"
	"math/rand/v2"
	"slices"
	"testing"
	"time"

	"github.com/streambus/streambus/internal/minisr"
)

// Every stop is clean. Brokers also stop again before the others have started, and the controller may start long before them. The brokers
// of odd seeds open claims, and the others run release 0.8.0.
func TestCleanStopsAndStartsInAnyOrderKeepAllRecords(t *testing.T) {
	for seed := range uint64(1000) {
		r := rand.New(rand.NewPCG(seed, 1))
		defaults := Defaults{MinInSyncReplicas: minisr.Setting(1 + r.IntN(2)), ReturnWait: time.Hour}
		factor, elr := 2+r.IntN(2), r.IntN(4) > 0
		s := newSite(t, defaults, elr, shuffledIDs(r, factor)...)
		restart, claims := s.restart, seed%2 == 1
		if claims {
			s.listClaimsFeature()
			restart = s.upgrade
		}
		acked, lost := s.ends[1], false
		serve := func() {
			p := *s.state()
			if !s.running[p.Leader] {
				return
			}
			lost = lost || s.ends[p.Leader] < acked
			if claims {
				s.updateClaim(p.Leader, ClaimOpened, 0)
			}
			acked++
			s.ends[p.Leader] = acked
		}
		replicate := func() {
			if p := s.state(); s.running[p.Leader] {
				for _, id := range s.replicas {
					if s.running[id] {
						s.ends[id] = s.ends[p.Leader]
						if claims && id != p.Leader {
							s.updateClaim(id, ClaimKept, 0)
						}
					}
				}
			}
		}
		rejoin := func() {
			p := *s.state()
			if !s.running[p.Leader] {
				return
			}
			replicate()
			isr := removeIf(p.Replicas, func(id int32) bool { return !s.running[id] && !slices.Contains(p.ISR, id) })
			if len(isr) > len(p.ISR) {
				p.ISR, p.ELR, p.LastKnownELR = updateELR(&p, isr, NoLeader, false, defaults.MinInSyncReplicas)
				p.PartitionEpoch++
				events := []Event{&PartitionChanged{Topic: outagePartition.Topic, Partition: p}}
				s.replay(append(events, UnprovenReplicas{s.machine.Image()}.obsoleteMarks(events)...))
				s.history = append(s.history, "rejoin: "+partition(&p))
			}
		}
		for step := 0; step < 10 && !lost; step++ {
			id := int32(1 + r.IntN(factor))
			switch {
			case r.IntN(5) == 0: // the controller stops first
				s.history = append(s.history, "all stop")
				clear(s.running)
				s.newController()
				for _, id := range shuffledIDs(r, factor)[:r.IntN(factor+1)] {
					s.pass(time.Millisecond)
					s.do(FenceBroker{ID: id, Epoch: s.epoch(id)})
				}
				s.run(witnessDelay + siteTick)
			case s.running[id]:
				if s.state().Leader == id {
					replicate() // the handover
				}
				s.do(BrokerHeartbeat{ID: id, Epoch: s.epoch(id), WantShutdown: true})
				s.do(FenceBroker{ID: id, Epoch: s.epoch(id)})
				s.running[id] = false
			default:
				restart(id)
			}
			serve()
			s.run([]time.Duration{0, siteTick, 2 * time.Second, 12 * time.Second}[r.IntN(4)])
			serve()
			if !lost && r.IntN(2) == 0 {
				rejoin()
				serve()
			}
			s.history = append(s.history, fmt.Sprint("  ends ", s.ends))
		}
		if !lost {
			for _, id := range s.replicas {
				if !s.running[id] {
					restart(id)
				}
			}
			s.run(30 * time.Second)
			serve()
			lost = lost || s.state().Leader == NoLeader
		}
		if lost {
			t.Errorf("seed %d: min ISR %d, ELR %v", seed, defaults.MinInSyncReplicas, elr)
			for _, line := range s.history {
				t.Log(line)
			}
		}
	}
}
