package plan

import (
	"fmt"
	"slices"
	"testing"
)

func (w *world) run(steps int) {
	for range steps {
		w.advance()
		w.reconcile(-1)
	}
}

func (w *world) checkBalanced() {
	var counts []int
	for node := range w.size {
		counts = append(counts, w.replicas(node))
	}
	w.require(slices.Max(counts)-slices.Min(counts) <= 2, "replicas by broker: %v", counts)
}

func TestOperatorCanBeKilledAfterAnyAction(t *testing.T) {
	for name, begin := range map[string]func(w *world) (check func()){
		"upgrade": func(w *world) func() {
			w.revision = 2
			return func() { w.require(len(w.restarts) == len(w.nodes()), "restarts: %v", w.restarts) }
		},
		"upgrade beside a crashing pod": func(w *world) func() {
			w.pods[0] = &worldPod{phase: Down, revision: 1, crashed: true}
			w.revision = 2
			return func() { w.require(w.restarts[0] == 0, "restarts: %v", w.restarts) }
		},
		"invalid upgrade and rollback": func(w *world) func() {
			w.revision = 1
			w.run(200)
			w.require(len(w.restarts) == 1 && w.last.Rollout.Reason == PodFailed, "restarts: %v", w.restarts)
			w.revision = 0
			return func() { w.require(len(w.restarts) == 2, "restarts: %v", w.restarts) }
		},
		"correction of a revision that all pods crash with": func(w *world) func() {
			for _, p := range w.pods {
				*p = worldPod{phase: Down, revision: 1, crashed: true}
			}
			w.revision = 2
			return func() {}
		},
		"scale up": func(w *world) func() {
			w.resize(w.size + 2)
			return w.checkBalanced
		},
		"scale down during an upgrade": func(w *world) func() {
			w.resize(6)
			w.settle(-1)
			w.resize(4)
			w.revision = 2
			w.reconcile(-1)
			return func() { w.require(w.size == 4, "size %d", w.size) }
		},
		"scale up over removed nodes": func(w *world) func() {
			w.resize(3)
			w.settle(-1)
			w.resize(5)
			return w.checkBalanced
		},
		"abandoned scale-down": func(w *world) func() {
			w.resize(6)
			w.settle(-1)
			w.resize(3)
			w.run(12)
			w.require(w.drained[5], "the drain has not begun")
			w.resize(6)
			return w.checkBalanced
		},
	} {
		for seed := range uint64(6) {
			t.Run(fmt.Sprintf("%s/%d", name, seed), func(t *testing.T) {
				for killAt, actions := -1, 0; killAt <= actions; killAt++ {
					w := newWorld(t, seed)
					check := begin(w)
					actions = max(actions, w.settle(killAt))
					check()
				}
			})
		}
	}
}

func TestAbandonedScaleDownKeepsAnAdministratorsDrain(t *testing.T) {
	w := newWorld(t, 0)
	w.resize(6)
	w.settle(-1)
	w.drained[5] = true
	w.resize(4)
	w.run(100)
	w.require(w.last.Scale.Reason == Drained, "the drain has not finished")
	w.resize(6)
	w.run(100)
	w.require(w.last.Scale.Reason == Done && !w.drained[4] && w.drained[5], "drained: %v", w.drained)
}

func TestScalingKeepsAnAdministratorsDrain(t *testing.T) {
	for name, sizes := range map[string][]int32{"to zero and back": {0, 5}, "one node and back": {4, 5}, "to zero and further": {0, 7}, "up": {7}} {
		w := newWorld(t, 0)
		w.resize(5)
		w.settle(-1)
		w.drained[4] = true
		w.drained[6] = true
		replicas := w.replicas(4)
		for _, w.size = range sizes {
			w.run(200)
		}
		w.require(w.last.Scale.Reason == Done && w.drained[4] && w.drained[6], "%s: drained: %v", name, w.drained)
		w.require(w.size > 5 || w.replicas(4) == replicas, "%s: replicas moved, although no node is new", name)
		w.require(w.size == 5 || w.replicas(5) > 0, "%s: the new node is empty", name)
	}
}

// Upgrades, crashes and kills of the operator overlap at random. No action is unsafe, and a last valid upgrade always finishes.
func TestRandomHistoriesAreSafeAndFinish(t *testing.T) {
	for seed := range uint64(300) {
		t.Run(fmt.Sprint(seed), func(t *testing.T) {
			w := newWorld(t, seed)
			for range 400 {
				switch w.rng.IntN(60) {
				case 0:
					w.revision = w.rng.IntN(6)
				case 1, 2:
					w.resize(2 + w.rng.Int32N(6))
				case 3:
					if p := w.pods[w.nodes()[w.rng.IntN(len(w.nodes()))]]; p != nil && p.phase > Down {
						p.phase = Down
					}
				}
				w.advance()
				w.finishUpgrade()
				w.reconcile(w.rng.IntN(12) - 9)
			}
			w.revision = 2 * w.rng.IntN(4)
			w.settle(-1)
		})
	}
}
