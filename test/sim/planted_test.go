//go:build plantedbugs

package sim

import (
	"fmt"
	"slices"
	"testing"

	"github.com/streambus/streambus/internal/testing/planted"
)

// maxSeedsPerBug is within how many seeds each planted bug is to be found.
const maxSeedsPerBug = 2000

// livenessBugs show only while a fault lasts, so their seeds all have a liveness phase.
var livenessBugs = []planted.Bug{planted.LeaseForAllWrites, planted.UncleanElectionByOrder, planted.SurvivorsIgnored, planted.JoinsWithoutFetch}

// adaptiveBugs need the flush policy `adaptive`.
var adaptiveBugs = []planted.Bug{
	planted.FallbackTooLate, planted.TransactionUnsynced, planted.UnsyncedReplicaTrusted, planted.ProtectorRemoved, planted.ProtectorsReplacedEarly,
}

// A run that finds no bug means something only if the simulator finds planted bugs.
func TestPlantedBugsAreFound(t *testing.T) {
	others := slices.DeleteFunc(planted.All(), func(b planted.Bug) bool { return slices.Contains(livenessBugs, b) })
	for _, b := range slices.Concat(livenessBugs, others) {
		if b == planted.LateCommandAccepted {
			continue // it is in the real quorum, which the simulator replaces
		}
		if b == planted.NoCounter {
			continue // it takes elections at the worst moments, which package tier's own model has more of
		}
		if b == planted.CommitIndexUnlimited || b == planted.RaftHeartbeatFastPath {
			continue // they need the real Raft, which package quorum tests
		}
		if b == planted.FollowerReportsQueued || b == planted.LeaderCountsQueued {
			continue // they need nodes with different settings, which the model-based test has
		}
		t.Run(b.String(), func(t *testing.T) {
			planted.Choose(b)
			defer planted.Choose(planted.None)
			for i := range uint64(maxSeedsPerBug) {
				o := Options{Seed: 100_000 + i, Liveness: slices.Contains(livenessBugs, b), Adaptive: slices.Contains(adaptiveBugs, b)}
				if (b == planted.ProtectorRemoved || b == planted.ProtectorsReplacedEarly) && makePlan(o).faults.shrink == nil {
					continue
				}
				r := Run(o)
				collect()
				if len(r.Findings) > 0 {
					fmt.Printf("%-34s found by seed %d, the %d. that was tried: %s\n", b, r.Seed, i+1, r.Findings[0])
					planted.Choose(planted.None)
					run(t, o) // the finding must be due to the bug
					return
				}
			}
			t.Errorf("%v is not found by %d seeds", b, maxSeedsPerBug)
		})
	}
}
