package formats

import (
	"runtime"
	"runtime/debug"
	"sync"

	"github.com/streambus/streambus/internal/system/resources"
)

// ParserSlots bounds the processors and memory that the process uses for parsing and comparing. The registry, the REST proxy and the console
// all take their slots from it. It is sized on first use, after the node has set the runtime's memory limit.
var ParserSlots = sync.OnceValue(func() *Slots { return NewSlots(slotCount(runtime.GOMAXPROCS(0), debug.SetMemoryLimit(-1))) })

// memoryPerSlot is several times what the largest new schema needs.
const memoryPerSlot = 512 << 20

func slotCount(processors int, memoryLimit int64) int {
	return int(max(2, min(int64(processors/2), memoryLimit/memoryPerSlot)))
}

// Slots is a semaphore whose keys are principals.
type Slots = resources.Semaphore[string]

// NewSlots returns n free slots, of which one principal gets at most half. Acquire fails only when its context ends.
func NewSlots(n int) *Slots {
	return resources.NewSemaphore[string](resources.SemaphoreLimits{Slots: n, SlotsPerKey: max(1, n/2)})
}
