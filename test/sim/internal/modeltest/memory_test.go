package modeltest

import (
	"maps"
	"regexp"
	"runtime"
	"strings"
)

const memoryCheck = "memory does not grow with history"

const (
	transactionsPerCycle = 24
	maxCycles            = 256 // so many rounds that a buffer in use does not grow in all of them by chance
	leakPerTransaction   = 8   // bytes
)

// partitionCode matches the functions that allocate per-partition state.
var partitionCode = regexp.MustCompile(`^github\.com/streambus/streambus/(log|partition|replication)[./]`)

// isOwner is false for the functions that allocate for their caller: those of the standard library, and those that grow its buffer.
func isOwner(function string) bool {
	return strings.HasPrefix(function, "github.com/") && !strings.HasPrefix(function, "github.com/streambus/streambus/log.(*Read).Append")
}

// verifyMemory checks that a partition's replicas keep no memory for deleted history. A cycle writes transactions and deletes them again.
// Each round has twice as many cycles as the one before, so even a slice that grows by doubling grows in every round. Buffers and caches
// level off. A function leaks if its live allocations grow in proportion to the transactions in all rounds.
func (r *run) verifyMemory() {
	r.log.Info("checking memory")
	p := r.partition(target{})
	r.configure(p.topic, topicConfig{Policy: "delete"})
	tp := r.newInstance(0, longTransactionMillis)

	defer func(rate int) { runtime.MemProfileRate = rate }(runtime.MemProfileRate)
	runtime.MemProfileRate = 512 // samples nearly every allocation that is large enough to matter
	var suspects map[string]int64
	before := liveBytes()
	for cycles := 1; cycles <= maxCycles; cycles *= 2 {
		for range cycles {
			for i := range transactionsPerCycle {
				r.must("transactional write is acknowledged", r.writeTransactional(tp, p, "a"))
				r.endTransaction(tp, []outcome{committed, aborted}[i%2])
			}
			r.sealAndDelete(p)
		}
		after := liveBytes()
		growing := maps.Clone(after)
		maps.DeleteFunc(growing, func(function string, bytes int64) bool {
			cleared := suspects != nil && suspects[function] == 0
			return cleared || bytes-before[function] < int64(cycles*transactionsPerCycle*leakPerTransaction)
		})
		if len(growing) == 0 {
			return
		}
		r.log.Info("memory has grown", "cycles", cycles, "functions", len(growing))
		suspects = growing
		before = after
	}
	r.failf(memoryCheck, "live bytes by allocating function: %v", suspects)
}

// liveBytes returns the sampled live heap by the function that owns it.
func liveBytes() map[string]int64 {
	runtime.GC()
	runtime.GC() // empties sync.Pools
	var profile []runtime.MemProfileRecord
	n, ok := runtime.MemProfile(nil, false)
	for !ok {
		profile = make([]runtime.MemProfileRecord, 2*n)
		n, ok = runtime.MemProfile(profile, false)
	}
	live := map[string]int64{}
	for _, site := range profile[:n] {
		frames := runtime.CallersFrames(site.Stack())
		frame, more := frames.Next()
		for more && !isOwner(frame.Function) {
			frame, more = frames.Next()
		}
		if partitionCode.MatchString(frame.Function) {
			live[frame.Function] += site.InUseBytes()
		}
	}
	return live
}
