package modeltest

import (
	"fmt"
	"sync"
	"testing"

	"github.com/streambus/streambus/internal/testing/planted"
)

// livenessSample selects a seed by its liveness phase, so that the samples still cover each kind of fault after the plans have changed.
type livenessSample struct {
	name    string
	matches func(plan) bool
	short   bool // runs with -short too
	// bug must fail the given check. TestPlantedBugsAreFound injects it.
	bug   planted.Bug
	check string
}

// endsWith matches the plans whose last operation has type T and is accepted.
func endsWith[T operation](dedicated bool, accept func(T) bool) func(plan) bool {
	return func(p plan) bool {
		op, ok := p[len(p)-1].(T)
		return ok && p.has(&dedicateControllers{}) == dedicated && accept(op)
	}
}

const (
	combined  = false
	dedicated = true
)

var livenessSamples = []livenessSample{
	{
		name: "quorum lost", short: true, bug: planted.LeaseForAllWrites, check: serviceCheck,
		matches: endsWith(dedicated, func(op *loseQuorum) bool { return op.How == "power" && op.Broker == 0 }),
	},
	{
		name: "leader without followers", short: true, bug: planted.JoinsWithoutFetch, check: isrCheck,
		matches: endsWith(combined, func(op *cutLinks) bool { return op.Listeners == "broker" && op.Drop == "all" && op.MinISR == 2 }),
	},
	{
		name: "power cut with a lost broker", short: true, bug: planted.SurvivorsIgnored, check: leaderCheck,
		matches: endsWith(combined, func(op *powerOffCluster) bool { return op.isPlain() && op.Lost != 0 && op.Stale == 0 }),
	},
	{
		name: "power cut with a lost and a stale broker", bug: planted.UncleanElectionByOrder, check: lossCheck,
		matches: endsWith(combined, func(op *powerOffCluster) bool { return op.isPlain() && op.Lost != 0 && op.Stale != 0 }),
	},
	{
		name: "power cut with a late broker and crashes",
		matches: endsWith(dedicated, func(op *powerOffCluster) bool {
			return !op.OneByOne && op.Lost != 0 && op.Late != 0 && op.Crashes != nil
		}),
	},
	{name: "crash at each step of a start", matches: endsWith(combined, func(op *powerOffNode) bool { return op.Stride == 1 })},
	{name: "quorum and a broker lost", matches: endsWith(combined, func(op *loseQuorum) bool { return op.Broker != 0 })},
	{name: "one-way partition", matches: endsWith(combined, func(op *cutLinks) bool { return op.Listeners == "all" && op.Drop == "sent" })},
	{name: "latency of 350 ms", matches: endsWith(dedicated, func(op *addLatency) bool { return op.RoundTripMs == 350 })},
	{name: "latency of 1 s", matches: endsWith(combined, func(op *addLatency) bool { return op.RoundTripMs == 1000 })},
	{name: "slow disk", matches: endsWith(combined, func(op *slowDisk) bool { return op.MinISR == 2 && op.SyncMs == 500 })},
}

// isPlain reports whether the topics have the default minimum ISR, and the nodes start together and at the first attempt.
func (op *powerOffCluster) isPlain() bool { return op.MinISR == 0 && op.Late == 0 && op.Crashes == nil }

// seed returns the first matching seed whose other operations are quick.
func (s livenessSample) seed(t *testing.T) uint64 {
	const maxOperations = 35
	for seed := range uint64(sampleSeeds) {
		if !hasLiveness(seed) || hasIceberg(seed) || hasDelays(seed) {
			continue
		}
		if p := generatePlan(seed); len(p) <= maxOperations && s.matches(p) {
			return seed
		}
	}
	t.Fatalf("no seed below %d matches %q", sampleSeeds, s.name)
	return 0
}

// runSamples runs samples at once, regardless of -parallel, because they mostly wait.
func runSamples(t *testing.T, samples []livenessSample, test func(t *testing.T, s livenessSample, seed uint64)) {
	var wg sync.WaitGroup
	for _, s := range samples {
		seed := s.seed(t)
		wg.Go(func() { t.Run(fmt.Sprint(s.name, ", seed ", seed), func(t *testing.T) { test(t, s, seed) }) })
	}
	wg.Wait()
}

func TestLivenessSeeds(t *testing.T) {
	t.Parallel()
	var all plan
	for _, s := range livenessSamples {
		all = append(all, generatePlan(s.seed(t))...)
	}
	for _, k := range livenessOperations {
		if !all.has(k.prototype) {
			t.Errorf("no sample contains %s", nameOf(k.prototype))
		}
	}
	samples := filter(livenessSamples, func(s livenessSample) bool { return s.short || !testing.Short() })
	runSamples(t, samples, func(t *testing.T, _ livenessSample, seed uint64) { testPlan(t, generatePlan(seed), false) })
}
