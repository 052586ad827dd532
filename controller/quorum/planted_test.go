//go:build plantedbugs

package quorum

import (
	"fmt"
	"testing"

	"github.com/streambus/streambus/internal/testing/bubble"
	"github.com/streambus/streambus/internal/testing/planted"
)

// TestSeededFaults means something only if it fails without the guards of append_guard.go.
func TestPlantedBugsAreFound(t *testing.T) {
	const maxSeeds = 2000
	for _, b := range []planted.Bug{planted.CommitIndexUnlimited, planted.RaftHeartbeatFastPath} {
		t.Run(b.String(), func(t *testing.T) {
			planted.Choose(b)
			defer planted.Choose(planted.None)
			for seed := uint64(1); seed <= maxSeeds; seed++ {
				var findings []string
				bubble.Test(t, func(t *testing.T) { findings = runSeed(t, seed) })
				if len(findings) > 0 {
					fmt.Printf("%-34s found by seed %d: %s\n", b, seed, findings[0])
					return
				}
			}
			t.Errorf("%v is not found by %d seeds", b, maxSeeds)
		})
	}
}
