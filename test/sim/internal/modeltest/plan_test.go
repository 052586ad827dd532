package modeltest

import (
	"encoding/json"
	"fmt"
	"math/rand/v2"
	"reflect"
	"slices"
	"strings"
	"testing"
)

// plan is a list of operations. As text, each line has an operation's name and its arguments in JSON; # starts a comment line.
type plan []operation

func nameOf(op operation) string { return reflect.TypeOf(op).Elem().Name() }

func (k operationKind) new() operation {
	return reflect.New(reflect.TypeOf(k.prototype).Elem()).Interface().(operation)
}

func format(op operation) string {
	args, err := json.Marshal(op)
	if err != nil {
		panic(err)
	}
	return nameOf(op) + " " + string(args)
}

func (p plan) String() string {
	var text strings.Builder
	for _, op := range p {
		fmt.Fprintln(&text, format(op))
	}
	return text.String()
}

// count returns how many of the plan's operations are of the given kinds.
func (p plan) count(kinds []operationKind) (n int) {
	for _, op := range p {
		if slices.ContainsFunc(kinds, func(k operationKind) bool { return nameOf(k.prototype) == nameOf(op) }) {
			n++
		}
	}
	return n
}

// has reports whether the plan has an operation of the same kind as prototype.
func (p plan) has(prototype operation) bool {
	return p.count([]operationKind{{prototype: prototype}}) > 0
}

func parsePlan(text string) (plan, error) {
	var p plan
	for line := range strings.Lines(text) {
		name, args, _ := strings.Cut(strings.TrimSpace(line), " ")
		if name == "" || name[0] == '#' {
			continue
		}
		i := slices.IndexFunc(allOperations, func(k operationKind) bool { return nameOf(k.prototype) == name })
		if i < 0 {
			return nil, fmt.Errorf("unknown operation %q", name)
		}
		op := allOperations[i].new()
		decoder := json.NewDecoder(strings.NewReader(args))
		decoder.DisallowUnknownFields()
		if err := decoder.Decode(op); err != nil {
			return nil, fmt.Errorf("arguments of %s: %w", name, err)
		}
		p = append(p, op)
	}
	return p, nil
}

// generator is a seed's source of arguments. Its ranges are small, so that operations meet in the same partition, producer and key.
type generator struct {
	*rand.Rand
	topics    int
	producers []int
	keys      int
}

func newGenerator(seed uint64) *generator {
	g := &generator{Rand: rand.New(rand.NewPCG(seed, 0))}
	g.topics = pick(g, 1, 1, 2)
	g.producers = g.Perm(4)[:1+g.IntN(3)]
	g.keys = pick(g, 2, 6, 26)
	return g
}

// enable chooses a seed's kinds from a table, and repeats each by its weight.
func (g *generator) enable(table []operationKind) []operationKind {
	var kinds []operationKind
	for len(kinds) == 0 {
		for _, k := range table {
			if g.Float64() < k.enabled {
				kinds = append(kinds, slices.Repeat([]operationKind{k}, k.weight)...)
			}
		}
	}
	return kinds
}

func (g *generator) operation(kinds []operationKind) operation {
	op := pick(g, kinds...).new()
	op.generate(g)
	return op
}

// hasRecovery selects the half of the seeds that get recovery operations.
func hasRecovery(seed uint64) bool { return seed%10 < 5 }

// hasHungDisks selects a fifth of the seeds, none of which has recovery operations.
func hasHungDisks(seed uint64) bool { return seed%10 == 7 || seed%10 == 9 }

// hasSnapshots selects another fifth, without the fixed seeds, which must stay quick.
func hasSnapshots(seed uint64) bool {
	return (seed%10 == 5 || seed%10 == 8) && !slices.Contains(fixedSeeds, seed)
}

// hasMixedFlushPolicies selects half of the seeds with hung disks or snapshots, without the fixed seeds.
func hasMixedFlushPolicies(seed uint64) bool {
	return (seed%10 == 5 || seed%10 == 9) && !slices.Contains(fixedSeeds, seed)
}

// hasDelays selects a third of the seeds of every other kind, without the fixed seeds.
func hasDelays(seed uint64) bool { return seed%3 == 0 && !slices.Contains(fixedSeeds, seed) }

// hasIceberg selects two sevenths of the seeds of every other kind, without the fixed seeds.
func hasIceberg(seed uint64) bool { return seed%7 < 2 && !slices.Contains(fixedSeeds, seed) }

// hasLiveness selects the remaining tenth of the seeds, without the fixed seeds.
func hasLiveness(seed uint64) bool { return seed%10 == 6 && !slices.Contains(fixedSeeds, seed) }

func generatePlan(seed uint64) plan {
	g := newGenerator(seed)
	if hasDiskless(seed) {
		g.topics = 2 // so that transactions and groups span both kinds of topic
	}
	kinds := g.enable(basicOperations)
	var p plan
	for i := range g.topics {
		create := &createTopic{}
		create.generate(g)
		create.Topic = i
		p = append(p, create)
	}
	for range 20 + g.IntN(60) {
		p = append(p, g.operation(kinds))
	}
	if hasRecovery(seed) {
		kinds = g.enable(recoveryOperations)
		for range min(3+g.IntN(10), len(kinds)) {
			p = slices.Insert(p, g.topics+g.IntN(len(p)-g.topics+1), g.operation(kinds))
		}
	}
	if hasHungDisks(seed) {
		for range 1 + g.IntN(3) {
			p = slices.Insert(p, g.topics+g.IntN(len(p)-g.topics+1), g.operation(diskOperations))
		}
	}
	if hasSnapshots(seed) {
		for range 1 + g.IntN(2) {
			at := g.topics
			for _, kind := range snapshotOperations {
				at += g.IntN(len(p) - at + 1)
				p = slices.Insert(p, at, g.operation([]operationKind{kind}))
				at++
			}
		}
	}
	if hasDelays(seed) {
		for range 1 + g.IntN(3) {
			p = slices.Insert(p, g.topics+g.IntN(len(p)-g.topics+1), g.operation(delayOperations))
		}
	}
	if hasIceberg(seed) {
		p = slices.Insert(p, g.topics+g.IntN(10), operation(&setIceberg{Topic: g.topic(), IntervalMs: pick(g, 0, 500)}))
		for range 1 + g.IntN(5) {
			p = slices.Insert(p, g.topics+g.IntN(len(p)-g.topics+1), g.operation(icebergOperations))
		}
	}
	if hasUncleanElections(seed) {
		p = slices.Insert(p, g.topics+g.IntN(len(p)-g.topics+1), g.operation(uncleanOperations))
	}
	if hasMixedFlushPolicies(seed) {
		p = slices.Insert(p, g.topics+g.IntN(len(p)-g.topics+1), g.operation(flushOperations))
	}
	if hasDiskless(seed) {
		p = g.addDiskless(p)
	}
	if hasLiveness(seed) {
		for _, f := range hostFeatures {
			p = f.addTo(p, seed, *g)
		}
		if g.oneIn(2) {
			p = append(p, &dedicateControllers{})
		}
		p = append(p, g.operation(g.enable(livenessOperations)))
	}
	return p
}

// feature is a group of operations with its own random stream, so that adding it changes no other operation of a seed.
type feature struct {
	stream   uint64 // unique, and not 0
	kinds    []operationKind
	oneIn    int // seeds
	maxCount int // operations in a plan
}

// hostFeatures are for the seeds with a liveness phase, whose clusters have what they need.
var hostFeatures = []feature{
	{stream: 1, kinds: lateOperations, oneIn: 2, maxCount: 6},
	{stream: 2, kinds: rejectionOperations, oneIn: 3, maxCount: 1},
	{stream: 3, kinds: directoryOperations, oneIn: 3, maxCount: 1},
}

// sampleSeeds is the number of seeds from which TestLivenessSeeds takes its samples. They get no features, and so stay quick.
const sampleSeeds = 100_000

// addTo takes a copy of the seed's generator, for its ranges.
func (f feature) addTo(p plan, seed uint64, g generator) plan {
	g.Rand = rand.New(rand.NewPCG(seed, f.stream))
	if seed < sampleSeeds || !g.oneIn(f.oneIn) {
		return p
	}
	kinds := g.enable(f.kinds)
	for range min(1+g.IntN(f.maxCount), len(kinds)) {
		p = slices.Insert(p, g.topics+g.IntN(len(p)-g.topics+1), g.operation(kinds))
	}
	return p
}

func pick[T any](g *generator, from ...T) T { return from[g.IntN(len(from))] }

func (g *generator) oneIn(n int) bool { return g.IntN(n) == 0 }
func (g *generator) topic() int       { return g.IntN(g.topics) }
func (g *generator) producer() int    { return pick(g, g.producers...) }
func (g *generator) node() int32      { return pick(g, nodeIDs...) }

// nodes returns at least `least` different nodes in random order.
func (g *generator) nodes(minNodes int) []int32 {
	ids := slices.Clone(nodeIDs)
	g.Shuffle(len(ids), reflect.Swapper(ids))
	return ids[:minNodes+g.IntN(len(ids)-minNodes+1)]
}

// target names a partition. Partition is taken modulo the topic's current partition count.
type target struct {
	Topic     int `json:",omitempty"`
	Partition int `json:",omitempty"`
}

func (g *generator) target() target { return target{g.topic(), pick(g, 0, 0, 1, 2)} }

// batches returns one to three batches, in the notation of newBatch.
func (g *generator) batches() []string {
	batches := make([]string, 1+g.IntN(3))
	for i := range batches {
		for range pick(g, 1, 1, 2, 3, 7) {
			batches[i] += string(pick(g, 'a', 'a', 'a', 'a', 'A') + rune(g.IntN(g.keys)))
		}
	}
	return batches
}

func TestSeedsAndPlanFilesAreReproducible(t *testing.T) {
	t.Parallel()
	for i := range uint64(100) {
		seed := i/2 + i%2*sampleSeeds
		parsed, err := parsePlan(generatePlan(seed).String())
		if err != nil || !reflect.DeepEqual(parsed, generatePlan(seed)) {
			t.Fatalf("seed %d: error %v, plan:\n%s", seed, err, parsed)
		}
	}
}
