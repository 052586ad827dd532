package modeltest

import (
	"context"
	"errors"
	"path"
	"slices"
	"strings"
	"sync"
	"time"

	"github.com/streambus/streambus/internal/system/env"
	"github.com/streambus/streambus/internal/testing/faultynet"
)

// hosts are the machines of a cluster whose plan has liveness operations: their network, disks and power.
type hosts struct {
	*faultynet.Network
	brokerAddrs []string
	volumes     *volumes
	disks       *disks
	controllers []int32
	startHooks  [maxNodeID + 1]env.FaultHooks // for the next process of each node; only the goroutine that starts it has access
}

func (r *run) newHosts(v *volumes, d *disks) *hosts {
	h := &hosts{Network: faultynet.New(r.t, env.System().Net), volumes: v, disks: d, controllers: nodeIDs}
	if r.liveness.dedicatedControllers {
		h.controllers = dedicatedControllerIDs
	}
	return h
}

func (h *hosts) dedicated() bool { return !slices.Equal(h.controllers, nodeIDs) }

func (h *hosts) all() []int32 {
	if h.dedicated() {
		return slices.Concat(nodeIDs, h.controllers)
	}
	return nodeIDs
}

// attach returns a context for embedded.Start.
func (h *hosts) attach(ctx context.Context) context.Context {
	ctx = env.WithDedicatedControllers(ctx, len(h.all())-len(nodeIDs))
	ctx = env.WithNetWrapper(ctx, func(node int, inner env.Net) env.Net { return h.Host(int32(node), inner) })
	return env.WithFSWrapper(ctx, func(node int, inner env.FS) env.FS {
		fs := h.disks.wrap(node, h.volumes.wrap(node, inner))
		h.disks[node].Load().Set(h.startHooks[node])
		h.startHooks[node] = env.FaultHooks{}
		return fs
	})
}

// isReplication reports whether a flow's connection goes to a broker's listener, which serves replica fetches and transaction markers.
// The cluster listener serves Raft and heartbeats.
func (h *hosts) isReplication(f faultynet.Flow) bool {
	return slices.Contains(h.brokerAddrs, f.Address)
}

// reachesBroker reports whether a node gets responses from a broker's listener.
func (h *hosts) reachesBroker(from, to int32) bool {
	return h.Reaches(faultynet.Flow{From: from, To: to, Dialer: from, Address: h.brokerAddrs[0]}) // faults depend only on the kind of listener
}

// reachesController reports whether a node gets responses from another's cluster listener.
func (h *hosts) reachesController(from, to int32) bool {
	return h.Reaches(faultynet.Flow{From: from, To: to, Dialer: from})
}

// reachesQuorum reports whether a broker can send heartbeats to a majority of the controllers.
func (h *hosts) reachesQuorum(broker int32) bool {
	reached := filter(h.controllers, func(c int32) bool { return h.reachesController(broker, c) })
	return len(reached) > len(h.controllers)/2
}

// beforeSyncs returns hooks that call do before each sync.
func beforeSyncs(do func(name string)) env.FaultHooks {
	hook := func(name string) error {
		do(name)
		return nil
	}
	return env.FaultHooks{SyncData: hook, VFSSync: hook, SyncDir: hook}
}

// powerOff cuts the power of nodes at the same instant. They lose their unsynced writes. Unlike after a kill, no connection is reset or
// refused, so only timeouts reveal the failure.
func (r *run) powerOff(nodes ...int32) {
	r.log.Info("power off", "nodes", nodes)
	r.hosts.PowerOff(nodes...)
	var wg sync.WaitGroup
	for _, id := range nodes {
		wg.Go(r.node(id).Kill)
	}
	wg.Wait()
}

// crashLoop makes the starts of a node lose power: the first at step First, and each further one Stride steps later,
// until a start completes. A step ends before a sync or the creation of a file, where the disk is furthest behind the
// state that the node has reported to its peers.
type crashLoop struct {
	First  int `json:",omitempty"` // 0: no crash
	Stride int `json:",omitempty"`
}

// maxStepsPerKind limits the steps for one kind of file. Each failed start leaves a WAL file that the next one syncs, so a loop that counted
// them all would never end.
const maxStepsPerKind = 6

func (g *generator) crashLoop() crashLoop {
	stride := pick(g, 1, 2, 5, 20)
	return crashLoop{1 + g.IntN(stride), stride}
}

// powerOn starts a node, and returns when it serves. Several may run at once.
func (r *run) powerOn(node int32, loop crashLoop) error {
	for step := loop.First; step > 0; step += max(loop.Stride, 1) {
		if crashed, err := r.startUntil(node, step); !crashed || err != nil {
			return err
		}
	}
	return restart(r.node(node))
}

// startUntil starts a node, and cuts its power if the start reaches the given step.
func (r *run) startUntil(node int32, step int) (crashed bool, err error) {
	ctx, cancel := context.WithTimeout(r.t.Context(), *waitTimeout)
	defer cancel()
	var mu sync.Mutex
	var remains *diskSnapshot
	left := step
	repeats := map[string]int{}
	hooks := beforeSyncs(func(name string) {
		mu.Lock()
		defer mu.Unlock()
		kind := path.Join(path.Dir(name), strings.TrimLeft(path.Base(name), "0123456789abcdef"))
		if repeats[kind]++; repeats[kind] > maxStepsPerKind {
			return
		}
		if left--; left == 0 {
			// The process runs on until it notices the cancellation, but its later messages and writes are discarded.
			r.hosts.PowerOff(node)
			remains = r.copyDisks(node)
			cancel()
		}
	})
	hooks.Create = hooks.SyncData // which includes WriteFileAtomic
	r.hosts.startHooks[node] = hooks
	err = r.node(node).Restart(ctx)
	mu.Lock()
	left = -1
	mu.Unlock()
	if remains == nil {
		return false, err
	}
	r.log.Info("power failed during the start", "node", node, "step", step)
	r.node(node).Kill() // the start may have completed nevertheless
	r.volumes.beforeNextStart(node, func(fs env.FS) {
		if err := remains.putBack(fs, 0); err != nil {
			panic(err) // in memory
		}
	})
	return true, nil
}

// powerOnInOrder begins the starts with a pause between them, and returns when all nodes serve.
func (r *run) powerOnInOrder(nodes []int32, pause func(next int32) time.Duration, loops map[int32]crashLoop) {
	var wg sync.WaitGroup
	errs := make([]error, len(nodes))
	for i, id := range nodes {
		if i > 0 {
			time.Sleep(pause(id))
		}
		r.log.Info("power on", "node", id)
		wg.Go(func() { errs[i] = r.powerOn(id, loops[id]) })
	}
	wg.Wait()
	r.must("node restarts", errors.Join(errs...))
}

func filter[T any](all []T, keep func(T) bool) []T {
	return slices.DeleteFunc(slices.Clone(all), func(v T) bool { return !keep(v) })
}

func without(nodes []int32, excluded ...int32) []int32 {
	return filter(nodes, func(id int32) bool { return !slices.Contains(excluded, id) })
}
