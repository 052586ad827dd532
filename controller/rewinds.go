package controller

import (
	"slices"

	"github.com/streambus/streambus/kafkaproto"
)

// Rewinds are the latest times at which the cluster went back to an earlier state. Each is 0 if it never did. After a rewind, an
// object that neither the metadata nor a leader references may still be the only copy of committed records. Package tier states
// the rules for its deletion.
type Rewinds struct {
	// Metadata is the time of a metadata restore or a quorum recovery.
	Metadata kafkaproto.Timestamp
	// DisklessLog is the time of an unclean election in a diskless topic.
	DisklessLog kafkaproto.Timestamp
}

// RewindsOf returns the rewinds that an image records.
func RewindsOf(img *Image) Rewinds {
	return Rewinds{Metadata: recoveredAtField.get(img, ""), DisklessLog: uncleanAtField.get(img, "")}
}

// KeepsObjectsLevel is the first level of streambus.version at which all nodes read the pages of dropped objects in manifests, and
// recognize references in the log of an ordinary topic.
const KeepsObjectsLevel = 8

// recordDisklessRewind adds an event if the decision elects a replica of a diskless topic that may lack committed records.
func (d *decision) recordDisklessRewind() {
	before := d.Machine.img
	if len(d.events) == 0 || before.UploadEpoch() == 0 {
		return
	}
	for _, event := range d.events {
		e, ok := event.(*PartitionChanged)
		if !ok || e.Partition.Leader == NoLeader || len(e.Partition.ISR) != 1 {
			continue
		}
		was, existed := before.Partition(kafkaproto.TopicPartition{Topic: e.Topic, Partition: e.Partition.ID})
		if !existed || slices.Contains(was.candidates(), e.Partition.Leader) {
			continue
		}
		if t, _ := before.TopicByID(e.Topic); before.HasReferences(t) {
			d.emit(uncleanAtField.set("", kafkaproto.Timestamp(d.now.UnixMilli())))
			return
		}
	}
}
