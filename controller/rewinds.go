package controller

import (
	"strconv"

	"github.com/streambus/streambus/internal/config"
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

// UncleanEpoch returns the leader epoch of a tiered partition's latest unclean election, or 0 if its ISR has grown since.
func UncleanEpoch(img *Image, id kafkaproto.TopicPartition) kafkaproto.LeaderEpoch {
	return kafkaproto.LeaderEpoch(uncleanEpochOf(id.Partition).get(img, id.Topic.String()))
}

func uncleanEpochOf(id kafkaproto.PartitionID) privateField[uint64] {
	return uncleanEpochField.withKey(strconv.Itoa(int(id)))
}

// uncleanEpochEvents sets UncleanEpoch to a partition's leader epoch, if its topic is tiered.
func uncleanEpochEvents(img *Image, t *Topic, p *Partition) []Event {
	if config.Canonical(img.Config(TopicConfig, t.Name), remoteStorageKey) != "true" && !img.HasReferences(t) {
		return nil
	}
	return []Event{uncleanEpochOf(p.ID).set(t.ID.String(), uint64(p.LeaderEpoch))}
}

// recordRewind follows an election that may have given up committed records of a tiered or diskless topic.
func (d *decision) recordRewind(t *Topic, p *Partition) {
	d.emit(uncleanEpochEvents(d.img, t, p)...)
	if d.img.HasReferences(t) && d.img.UploadEpoch() != 0 {
		d.emit(uncleanAtField.set("", kafkaproto.Timestamp(d.now.UnixMilli())))
	}
}

// endRewind clears UncleanEpoch when the ISR grows, because a leader that waits for the store admits no follower.
func (d *decision) endRewind(id kafkaproto.TopicPartition, next *Partition) {
	before := d.Machine.img
	if was, existed := before.Partition(id); existed && next.Leader != NoLeader && len(next.ISR) > 1 && len(was.ISR) == 1 && UncleanEpoch(before, id) > 0 {
		d.emit(uncleanEpochOf(id.Partition).remove(id.Topic.String()))
	}
}
