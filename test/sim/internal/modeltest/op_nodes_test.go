package modeltest

import (
	"context"
	"errors"
	"sync"
	"time"

	"github.com/streambus/streambus/embedded"
)

// At most one node stays down between operations, and it goes down only while all replicas are in sync. Every partition has at least two
// replicas. So every operation must eventually succeed, and no acknowledged record may be lost.

// stopNode stops or kills a node, which stays down until the next stopNode, wipeNode or startNode.
type stopNode struct {
	Node      int32
	Kill      bool `json:",omitempty"`
	startNode      // for the node that was down before
}

func (op *stopNode) generate(g *generator) {
	*op = stopNode{Node: g.node(), Kill: g.oneIn(2)}
	op.startNode.generate(g)
}

func (op *stopNode) apply(r *run) {
	op.startNode.apply(r)
	r.awaitFullISR()
	r.must("node stops", stop(r.node(op.Node), op.Kill))
	r.down = op.Node
}

// wipeNode kills a node and erases its disks.
type wipeNode struct{ Node int32 }

func (op *wipeNode) generate(g *generator) { op.Node = g.node() }

func (op *wipeNode) apply(r *run) {
	(&stopNode{Node: op.Node, Kill: true}).apply(r)
	r.must("node is wiped", r.node(op.Node).Wipe())
}

// startNode restarts the stopped node. With Verify it leads its partitions at once, before later writes can repair its replicas.
type startNode struct {
	Verify bool `json:",omitempty"`
}

func (op *startNode) generate(g *generator) { op.Verify = !g.oneIn(4) }

func (op *startNode) apply(r *run) {
	node := r.down
	r.startAllNodes()
	if node == 0 || !op.Verify {
		return
	}
	for _, p := range r.partitions() {
		if r.takeLeadership(p.topicPartition, node) {
			r.writePlain(p, "+", nil)
			r.verify(p, readOptions{})
		}
	}
}

func (r *run) startAllNodes() {
	r.awaitBounce()
	if r.resumeDisk != nil {
		r.resumeHungNode()
	}
	if r.down != 0 {
		r.must("node restarts", restart(r.node(r.down)))
		r.down = 0
	}
}

// bounceNodes restarts any number of nodes in the background, whatever the state of their replicas. It interrupts the following operations.
type bounceNodes struct {
	Nodes       []int32
	Kill        bool `json:",omitempty"`
	AfterMicros int
}

func (op *bounceNodes) generate(g *generator) {
	*op = bounceNodes{pick(g, []int32{g.node()}, g.nodes(1)), !g.oneIn(4), g.IntN(pick(g, 2_000, 20_000, 200_000))}
}

func (op *bounceNodes) apply(r *run) {
	r.awaitBounce()
	var wg sync.WaitGroup
	errs := make([]error, len(op.Nodes))
	for i, id := range op.Nodes {
		if id == r.down {
			continue
		}
		wg.Go(func() {
			time.Sleep(time.Duration(op.AfterMicros) * time.Microsecond)
			errs[i] = errors.Join(stop(r.node(id), op.Kill), restart(r.node(id)))
			r.log.Info("bounced", "node", id, "error", errs[i])
		})
	}
	result := make(chan error, 1)
	r.bounce = result
	go func() {
		wg.Wait()
		result <- errors.Join(errs...)
	}()
}

func (r *run) awaitBounce() {
	if r.bounce != nil {
		r.must("node restarts", <-r.bounce)
		r.bounce = nil
	}
}

func (r *run) node(id int32) *embedded.Node { return r.cluster.Node(int(id)) }

func stop(n *embedded.Node, kill bool) error {
	if kill {
		n.Kill()
		return nil
	}
	ctx, cancel := context.WithTimeout(context.Background(), *waitTimeout)
	defer cancel()
	return n.Stop(ctx)
}

func restart(n *embedded.Node) error {
	ctx, cancel := context.WithTimeout(context.Background(), *waitTimeout)
	defer cancel()
	return n.Restart(ctx)
}
