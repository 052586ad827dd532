package modeltest

import (
	"errors"
	"slices"
	"strings"

	"github.com/streambus/streambus/backup"
)

// restoreNode replaces a node's disks with a restore while the others run. The node must not start. It stays down, with empty disks.
type restoreNode struct {
	restoreTime
	wipeNode
}

func (op *restoreNode) generate(g *generator) {
	op.restoreTime.generate(g)
	op.wipeNode.generate(g)
}

func (op *restoreNode) apply(r *run) {
	rejection := "only the cluster that its restore began"
	if op.point(r).source.Cluster != r.timeline().Cluster { // a link was switched since
		rejection = "INCONSISTENT_CLUSTER_ID"
	}
	op.wipeNode.apply(r)
	op.restoreDisks(r, r.dir, op.Node)
	if err := restart(r.node(op.Node)); err == nil || !strings.Contains(err.Error(), rejection) {
		r.failf("a restored node stays out of a live cluster", "the start of node %d returned %v", op.Node, err)
	}
	r.must("node is wiped", r.node(op.Node).Wipe())
	r.verifyCluster()
}

// restoreTwice restores a cluster while the abandoned one keeps running. The new cluster writes, and is lost. The plan continues on a second
// restore: of the same point, or with Chained of the new cluster's own backup.
type restoreTwice struct {
	restoreTime
	Chained bool `json:",omitempty"`
}

func (op *restoreTwice) generate(g *generator) {
	op.restoreTime.generate(g)
	op.Chained = g.oneIn(2)
}

func (op *restoreTwice) apply(r *run) {
	point := op.point(r)
	second := restoreTime{Point: slices.Index(r.points, point)}
	first := op.restoreCopy(r, "restored-first")
	first.writeEverywhere()
	if op.Chained {
		(&markRestorePoint{}).apply(first)
		second.Point = len(r.points) - 1
	}
	first.killAll()
	if op.Chained {
		(&markRestorePoint{}).apply(r) // the abandoned cluster outlives its successor
		want := first.timeline()
		got, err := backup.Open(r.t.Context(), r.store.direct, backup.Selection{Cluster: want.Cluster}, nil)
		if !errors.Is(err, backup.ErrAmbiguous) && (err != nil || got.Timeline != want.Timeline) {
			r.failf("a restore does not guess its timeline", "the default is not %s; error: %v", want.Timeline, err)
		}
	}
	(&restore{second}).apply(r)
}
