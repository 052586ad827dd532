package node

import (
	"fmt"
	"slices"

	"github.com/streambus/streambus/backup"
	"github.com/streambus/streambus/controller"
	"github.com/streambus/streambus/controller/quorum"
	"github.com/streambus/streambus/takeover"
	"github.com/streambus/streambus/takeover/disk"
)

// openImport has the node use the directories that `streambus import` has made of those in log.dirs, if it has.
func (n *Node) openImport() error {
	imported, err := disk.LayoutOf(n.o.Env, n.o.Config).Open()
	if imported != nil {
		n.kafka.imported, n.settings.dirs, n.settings.metadataDir = imported, imported.Dirs, ""
	}
	return err
}

// firstImage returns the metadata of a restore or an import, if the cluster has not begun with it yet.
func (n *Node) firstImage() (*controller.Image, *quorum.KafkaEnd, error) {
	for _, dir := range n.settings.dirs[1:] {
		if image, _ := backup.ReadImage(n.o.Env.FS, dir); image != nil { // an unreadable directory is offline
			return nil, nil, fmt.Errorf("%s was restored as the first of log.dirs: list the directories as in the restore. "+
				"To replace one disk of a node, start with an empty directory in its place", dir)
		}
	}
	image, err := backup.ReadImage(n.o.Env.FS, n.settings.dirs[0])
	if image != nil || err != nil || n.kafka.imported == nil {
		return image, nil, err
	}
	image, err = n.kafka.imported.Image()
	if image == nil {
		return nil, nil, err
	}
	epoch, offset := n.kafka.imported.MetadataEnd()
	return image, &quorum.KafkaEnd{Epoch: epoch, Offset: offset}, nil
}

// removeFirstImage notes that the cluster has begun.
func (n *Node) removeFirstImage() error {
	if err := backup.RemoveImage(n.o.Env.FS, n.settings.dirs[0]); err != nil || n.kafka.imported == nil {
		return err
	}
	return n.kafka.imported.Joined()
}

// succeedKafka changes the registration that replaces Kafka's own: this broker has that one's logs, as complete as it left them. A node that is
// imported once more while its cluster has gone on can't say so, and counts as one with a new disk.
func (n *Node) succeedKafka(c *controller.RegisterBroker) {
	before, known := n.quorum.Image().Broker(c.ID)
	if n.kafka.imported != nil && known && slices.Equal(before.Directories, [][16]byte{takeover.KafkaDirectory}) {
		c.Directories, c.Clean = append(c.Directories, takeover.KafkaDirectory), c.Clean && n.kafka.imported.Clean()
	}
}
