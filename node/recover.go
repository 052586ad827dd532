package node

import (
	"errors"
	"fmt"
	"strings"

	"github.com/streambus/streambus/controller/quorum"
	"github.com/streambus/streambus/internal/disk/metadatadir"
	"github.com/streambus/streambus/log"
	"github.com/streambus/streambus/node/internal/datadirs"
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
	path, err := metadatadir.Find(o.Env.FS, n.settings.allDirs())
	if err != nil {
		return err
	}
	if path == "" {
		return fmt.Errorf("no metadata in %s: run the command on a surviving node, with that node's configuration", strings.Join(n.settings.allDirs(), ", "))
	}
	if err := n.readSecret(); err != nil {
		return err
	}
	defer n.secret.policy.Close()
	dir, err := log.OpenDirectory(o.Env, path, set.nodeID)
	if err != nil {
		return err
	}
	voter, err := datadirs.VoterID(o.Env.FS, dir)
	if err != nil {
		return errors.Join(err, dir.Close())
	}
	err = quorum.Recover(quorum.Options{
		Env: o.Env, Dir: metadatadir.Raft(path), NodeID: set.nodeID, DirectoryID: voter, Channel: n.secret.channel, Policy: n.secret.policy, Logger: o.Logger,
	}, keep, approve)
	return errors.Join(err, dir.Close())
}
