package quorum

import (
	"cmp"
	"errors"
	"fmt"
	"path/filepath"
	"strings"
	"sync/atomic"

	"github.com/streambus/streambus/controller"
	"github.com/streambus/streambus/internal/system/env"
)

// A restore from a backup forks a cluster under the same cluster ID, and rewrites the last transaction markers under
// their old offsets and leader epochs. Neither Raft nor replication can distinguish the forks, so their nodes must
// never communicate. Each hello response identifies the node's fork, and the caller closes the connection in two cases:
//
//   - Both nodes have been in a cluster, and their Timeline.RestoreID differs. A file stores that ID, because a
//     starting node has no metadata until it reaches its quorum.
//   - The caller starts from a restored directory for the first time, and the cluster did not begin at the same restore
//     point, or this broker has registered there before. A node without metadata cannot report that, so the caller also
//     checks the metadata once it has received it.

const restoreIDFile = "restore-id"

var errForeignRestore = errors.New("a restored data directory can join only the cluster that its restore began")

// restoreGuard keeps the forks of a restored cluster apart.
type restoreGuard struct {
	q        *Quorum
	stored   string      // content of restoreIDFile at startup, or ""
	admitted atomic.Bool // admit has succeeded
}

// load reads restoreIDFile, if the directory has been in a cluster. It must be called before the first connection.
func (g *restoreGuard) load() (err error) {
	if g.q.hasRaftState() || len(g.q.follower.storedAddresses()) > 0 {
		g.stored, _, err = readMarker(&g.q.options, restoreIDFile)
	}
	return err
}

// id returns the node's Timeline.RestoreID, or "" if it is unknown.
func (g *restoreGuard) id() string {
	if image := g.q.fsm.image.Load(); image.ClusterID() != "" {
		return cmp.Or(image.Timeline().RestoreID, "none")
	}
	return g.stored
}

// restoredState identifies an image's restore point and a node's broker epoch. It is equal for a restored image and for
// the cluster that began from it, until that node's broker registers.
func restoredState(image *controller.Image, node int32) string {
	state := image.Timeline().Fork()
	if b, ok := image.Broker(node); ok {
		return fmt.Sprint(state, "/", b.Epoch)
	}
	return state + "/"
}

// describe returns the fork for a hello response, or nil if the node has never been in a cluster.
func (g *restoreGuard) describe(caller int32) *restoreInfo {
	if image := g.q.fsm.image.Load(); image.ClusterID() != "" {
		return &restoreInfo{id: g.id(), state: restoredState(image, caller)}
	}
	if g.stored == "" {
		return nil
	}
	return &restoreInfo{id: g.stored}
}

// checkResponse rejects a node of another fork. A nil guard accepts all.
func (g *restoreGuard) checkResponse(address string, response hello) error {
	other := response.Info.restore
	if g == nil || other == nil {
		return nil
	}
	if own := g.id(); own != "" && own != other.id {
		return fmt.Errorf("%w: %s and this node come from different restores of the cluster (%s and %s); "+
			"restore all nodes together, and keep the earlier ones shut down", errRejected, address, other.id, own)
	}
	if err := g.checkFirstStart(other.state); other.state != "" && err != nil {
		return fmt.Errorf("%w: %w", errRejected, err)
	}
	return nil
}

// checkFirstStart compares a cluster's restoredState with this node's, if this node's logs have just been restored.
func (g *restoreGuard) checkFirstStart(cluster string) error {
	o := &g.q.options
	if o.Restored == nil || !o.Restored.Timeline().Pending() || g.admitted.Load() || cluster == restoredState(o.Restored, o.NodeID) {
		return nil
	}
	reason := "the running cluster did not begin at this restore point"
	if strings.HasPrefix(cluster, o.Restored.Timeline().Fork()+"/") {
		reason = fmt.Sprintf("node %d has already been part of the running cluster", o.NodeID)
	}
	return fmt.Errorf("%w: %s. To replace one node, start it with empty data directories, and it copies its replicas from the others. "+
		"To restore the cluster, which discards everything after the restore point, stop all nodes and restore each with the same --timeline and --to",
		errForeignRestore, reason)
}

// admit is called once the node has the committed metadata. It repeats checkFirstStart against that metadata, and
// stores the restore ID.
func (g *restoreGuard) admit() error {
	o := &g.q.options
	if err := g.checkFirstStart(restoredState(g.q.fsm.image.Load(), o.NodeID)); err != nil {
		return err
	}
	if g.admitted.Swap(true) || g.id() == g.stored {
		return nil
	}
	// A failure is only logged, because a node must be able to start on a full disk.
	if err := env.WritePrivateFile(o.Env.FS, filepath.Join(o.Dir, restoreIDFile), []byte(g.id())); err != nil {
		o.Logger.Warn("cannot store the restore id, retrying at the next start", "error", err)
	}
	return nil
}
