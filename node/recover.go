package node

import (
	"errors"
	"fmt"

	"github.com/streambus/streambus/controller/quorum"
	"github.com/streambus/streambus/log"
)

// RecoverQuorum rebuilds the metadata quorum from the data directory of a stopped node, as quorum.Recover describes.
func RecoverQuorum(o Options, keep []int32, approve func(quorum.Recovery) error) error {
	set, err := readSettings(o.Config)
	if err != nil {
		return err
	}
	n := &Node{o: o, log: o.Logger, settings: set}
	if err := n.openImport(); err != nil {
		return err
	}
	if n.kafka.imported != nil {
		defer n.kafka.imported.Close()
	}
	if !n.exists(n.raftDir()) {
		return fmt.Errorf("no metadata in %s: run the command on a surviving node, with that node's configuration", n.raftDir())
	}
	if err := n.readSecret(); err != nil {
		return err
	}
	defer n.secret.policy.Close()
	dir, err := log.OpenDirectory(o.Env, n.settings.dirs[0], set.nodeID)
	if err != nil {
		return err
	}
	err = quorum.Recover(quorum.Options{
		Env: o.Env, Dir: n.raftDir(), NodeID: set.nodeID, DirectoryID: dir.ID(), Channel: n.secret.channel, Policy: n.secret.policy, Logger: o.Logger,
	}, keep, approve)
	return errors.Join(err, dir.Close())
}
