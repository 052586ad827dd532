//go:build plantedbugs

package modeltest

import (
	"fmt"
	"testing"
	"time"

	"github.com/streambus/streambus/internal/testing/planted"
)

// TestPlantedBugsAreFound runs seeds that pass in TestLivenessSeeds, each with the fix of an availability bug reverted, and the plans
// of findByPlans.
func TestPlantedBugsAreFound(t *testing.T) {
	const bound = 45 * time.Second // most of these failures take that long
	findByPlans(t, bound)
	samples := filter(livenessSamples, func(s livenessSample) bool { return s.bug != planted.None })
	for i, s := range samples {
		samples[i].name = s.bug.String() // for `make sim-bugs RUN=`
	}
	runSamples(t, samples, func(t *testing.T, s livenessSample, seed uint64) {
		switch f := execute(t, generatePlan(seed), bound, false, fmt.Sprint("-planted=", int(s.bug))); {
		case f == nil:
			t.Errorf("%q is not found", s.bug)
		case f.check != s.check:
			t.Errorf("%q fails the check %q, want %q:\n%s", s.bug, f.check, s.check, f.output)
		default:
			fmt.Printf("%-34s found by seed %d of the model test: %s\n", s.bug, seed, f.check)
		}
	})
}

// findByPlans runs plans that pass in TestRegressions, each with the bug that it is about.
func findByPlans(t *testing.T, bound time.Duration) {
	for bug, want := range map[planted.Bug]struct{ plan, check string }{
		planted.FollowerReportsQueued: {"flush-follower-ring", killCheck},
		planted.LeaderCountsQueued:    {"flush-leader-ring", killCheck},
		planted.OfflineLeaderKept:     {"directory-election", "replica in a failed directory does not lead"},
		planted.LateMarkerAccepted:    {"late-marker", "offset invariants hold"},
		planted.LateCommandAccepted:   {"late-command", "late command has no effect"},
		planted.SuspendedLeaseTrusted: {"refused-broker", "replaced leader stops serving"},
	} {
		file := "testdata/" + want.plan + ".plan"
		t.Run(bug.String(), func(t *testing.T) {
			switch f := execute(t, readPlan(t, file), bound, false, fmt.Sprint("-planted=", int(bug))); {
			case f == nil:
				t.Errorf("%q is not found", bug)
			case f.check != want.check:
				t.Errorf("%q fails the check %q, want %q:\n%s", bug, f.check, want.check, f.output)
			default:
				fmt.Printf("%-34s found by %s of the model test: %s\n", bug, file, f.check)
			}
		})
	}
}
