//go:build plantedbugs

package tier

import (
	"fmt"
	"testing"

	"github.com/streambus/streambus/internal/testing/planted"
)

// The model must detect known bugs; otherwise a passing TestModel proves nothing.
func TestPlantedBugsAreFound(t *testing.T) {
	planted.Choose(planted.NoCounter)
	defer planted.Choose(planted.None)
	unclean := 0
	for seed := range 3000 {
		if err := newModelled(seed, false).run(&unclean); err != nil {
			fmt.Printf("%-34s found by seed %d: %v\n", planted.NoCounter, seed, err)
			return
		}
	}
	t.Error("it is not found")
}
