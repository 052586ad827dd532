package backup

import (
	"errors"
	"fmt"
	"path/filepath"

	"github.com/streambus/streambus/controller"
	"github.com/streambus/streambus/internal/disk/metadatadir"
	"github.com/streambus/streambus/log"
	"github.com/streambus/streambus/objstore/timeline"
)

// RestoreMetadata gives a node that has its logs, and has lost the directory raft, the metadata of a point. It is done on all nodes, which then
// found the quorum anew. No log is changed. With dryRun it only checks.
func (c *Catalog) RestoreMetadata(p Point, o Target, dryRun bool) (_ Restored, err error) {
	dir := o.Dirs[0]
	holder, err := metadatadir.Find(o.Env.FS, metadatadir.All(o.Dirs, o.MetadataDir))
	if err != nil {
		return Restored{}, err
	}
	if holder != "" {
		return Restored{}, fmt.Errorf("%s has metadata: if it is beyond repair, stop all nodes and move the raft directory aside on each", holder)
	}
	if _, err := o.Env.FS.ReadFile(filepath.Join(dir, "meta.properties")); err != nil {
		return Restored{}, fmt.Errorf("%s is not a data directory (if it is a new disk, list another one first in log.dirs): %w", dir, err)
	}
	d, err := log.OpenDirectory(o.Env, dir, o.NodeID)
	if err != nil {
		return Restored{}, err
	}
	defer func() { err = errors.Join(err, d.Close()) }()
	if u, err := ReadUnfinished(o.Env.FS, dir); err != nil {
		return Restored{}, err
	} else if u != nil {
		return Restored{}, fmt.Errorf("%s has an unfinished restore of the whole node: without --metadata, %s", dir, u.Remedy())
	}
	if d.ClusterID() != c.Cluster {
		return Restored{}, fmt.Errorf("%s belongs to cluster %s, and the backup to %s", dir, d.ClusterID(), c.Cluster)
	}
	if own, err := timeline.OfDirectory(o.Env.FS, dir); err != nil {
		return Restored{}, err
	} else if own != c.Timeline {
		return Restored{}, fmt.Errorf("%s belongs to timeline %s, and the backup to %s", dir, own, c.Timeline)
	}
	image, err := p.image.Restored(controller.RestoreOptions{ProducerID: producerIDs(c.root, p.round)})
	if err == nil && !dryRun {
		err = writeImage(o.Env.FS, dir, image)
	}
	return Restored{
		At: p.At, Topics: p.image.NumTopics(), Partitions: p.image.NumPartitions(), IcebergTopics: icebergTopics(p.image), Omissions: c.omittedCredentials(p),
	}, err
}
