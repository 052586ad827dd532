package node

import (
	"fmt"
	"slices"

	"github.com/streambus/streambus/backup"
	"github.com/streambus/streambus/controller"
	"github.com/streambus/streambus/controller/quorum"
	"github.com/streambus/streambus/migration/kafkaimport"
	"github.com/streambus/streambus/migration/kafkaimport/disk"
)

// openImport replaces the configured directories with those that `streambus import` has created from them, if there was
// an import.
func (n *Node) openImport() error {
	layout := disk.LayoutOf(n.o.Env, n.o.Config)
	imported, err := layout.Open()
	if imported != nil {
		n.kafka.imported = imported
		n.settings.dirs = imported.Dirs
	}
	n.settings.metadataDir = layout.MetadataDir()
	return err
}

// withImportedDirs returns the settings as openImport will leave them, for the wrappers of the file system, which are built first.
func withImportedDirs(s settings, o *Options) *settings {
	layout := disk.LayoutOf(o.Env, o.Config)
	if dirs := layout.DataDirs(); dirs != nil {
		s.dirs = dirs
	}
	s.metadataDir = layout.MetadataDir()
	return &s
}

// rejectUnfinishedRestore fails if a data directory has only a part of its logs.
func (n *Node) rejectUnfinishedRestore() error {
	for _, dir := range n.settings.dirs {
		if u, _ := backup.ReadUnfinished(n.o.Env.FS, dir); u != nil { // an unreadable directory goes offline
			return fmt.Errorf("%s has an unfinished restore: %s", dir, u.Remedy())
		}
	}
	return nil
}

// hasBootstrapImage reports whether a restore has left metadata in dir, or an import has left any.
func (n *Node) hasBootstrapImage(dir string) bool {
	image, _ := backup.ReadImage(n.o.Env.FS, dir) // an unreadable image is of no use
	if image == nil && n.kafka.imported != nil {
		image, _ = n.kafka.imported.Image()
	}
	return image != nil
}

// bootstrapImage returns the metadata that a restore or an import has left for bootstrapping the cluster, or nil. For
// an import it also returns the end of Kafka's metadata log.
func (n *Node) bootstrapImage() (*controller.Image, *quorum.KafkaEnd, error) {
	for _, dir := range n.settings.dirs[1:] {
		if image, _ := backup.ReadImage(n.o.Env.FS, dir); image != nil { // an unreadable directory is already offline
			return nil, nil, fmt.Errorf("%s was restored as the first of log.dirs: list the directories as in the restore. "+
				"To replace one disk of a node, start with an empty directory in its place", dir)
		}
	}
	var image *controller.Image
	var err error
	if first := n.dirs[0]; first.dir != nil {
		image, err = backup.ReadImage(n.o.Env.FS, first.path)
	}
	if image != nil || err != nil || n.kafka.imported == nil {
		return image, nil, err
	}
	image, err = n.kafka.imported.Image()
	if image == nil {
		return nil, nil, err
	}
	image, skipped, err := disk.LayoutOf(n.o.Env, n.o.Config).WithInitialUsers(image)
	if err != nil {
		return nil, nil, err
	}
	for _, reason := range skipped {
		n.log.Warn("initial SCRAM user was not created", "reason", reason)
	}
	epoch, offset := n.kafka.imported.MetadataEnd()
	return image, &quorum.KafkaEnd{Epoch: epoch, Offset: offset}, nil
}

// removeBootstrapImage records that the cluster has been bootstrapped, so that later startups do not use the image
// again.
func (n *Node) removeBootstrapImage() error {
	var err error
	if first := n.dirs[0]; first.dir != nil {
		err = backup.RemoveImage(n.o.Env.FS, first.path)
	}
	if err != nil || n.kafka.imported == nil {
		return err
	}
	return n.kafka.imported.Joined()
}

// inheritKafkaRegistration adjusts the registration that replaces the Kafka broker's. It claims that broker's
// directory, because this broker has its logs, and it is clean only if Kafka shut down cleanly. A node that is imported
// again after it has registered cannot make this claim, and counts as a broker with a new disk.
func (n *Node) inheritKafkaRegistration(c *controller.RegisterBroker) {
	before, known := n.quorum.Image().Broker(c.ID)
	if n.kafka.imported != nil && known && slices.Equal(before.Directories, [][16]byte{kafkaimport.KafkaDirectory}) {
		c.Directories, c.Clean = append(c.Directories, kafkaimport.KafkaDirectory), c.Clean && n.kafka.imported.Clean()
	}
}
