package node

import (
	"fmt"

	"github.com/streambus/streambus/controller/quorum"
	"github.com/streambus/streambus/internal/disk/metadatadir"
)

// rejectOldPeers fails the first start with this release while a node of the cluster runs one that is too old. It must precede the opening
// of the data directories, so that the node can return to its old binary.
func (n *Node) rejectOldPeers() error {
	// datadirs.Open reports metadata in several directories, after it has completed an interrupted move.
	path, _ := metadatadir.Find(n.o.Env.FS, n.settings.allDirs())
	if path == "" || !quorum.IsUpgrade(n.o.Env.FS, metadatadir.Raft(path)) {
		return nil
	}
	if err := n.readSecret(); err != nil {
		return err
	}
	err := quorum.CheckPeers(quorum.Options{
		Env: n.o.Env, Dir: metadatadir.Raft(path), NodeID: n.settings.nodeID, Voters: n.settings.voters, Join: n.settings.join, Servers: n.settings.servers,
		Channel: n.secret.channel, Policy: n.secret.policy,
	})
	if err != nil {
		return fmt.Errorf("%w. This node has not opened its data directories, so it can return to its earlier binary", err)
	}
	return nil
}
