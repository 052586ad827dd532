package controller

import (
	"slices"
	"strconv"

	"github.com/streambus/streambus/kafkaproto"
)

// A broker that was down may find logs for which the metadata has no replica. That alone does not prove that they were
// deleted: after a restore or a quorum recovery, the metadata can be older than the logs. So the broker deletes a log
// only on the evidence in this file, and quarantines the others.

// maxDeletedTopics is the size of the ring buffer of recently deleted topic IDs. Each slot is a separate resource of
// deletedTopicsConfig, so that a deletion does not copy the other slots. The resource with the empty name stores the
// number of the next slot.
const maxDeletedTopics = 4096

// emitTopicDeleted deletes a topic, and applies the deletion rules of the private metadata.
func emitTopicDeleted(d *decision, t *Topic) {
	d.emit(&TopicDeleted{ID: t.ID})
	for _, k := range privateKinds {
		d.emit(k.onTopicDeletion(deletionInput{kind: k.kind, img: d.img, topic: t, emitted: d.events})...)
	}
}

// recordDeletion adds the topic to the ring buffer.
func recordDeletion(d deletionInput) []Event {
	slot := nextDeletionSlot(d)
	return []Event{
		deletedTopicField.set(strconv.FormatUint(slot, 10), d.topic.ID),
		nextSlotField.set("", (slot+1)%maxDeletedTopics),
	}
}

// nextDeletionSlot returns the stored slot, or the one that follows the deletions among the emitted events.
func nextDeletionSlot(d deletionInput) uint64 {
	for _, event := range slices.Backward(d.emitted) {
		if e, ok := event.(*ConfigChanged); ok && e.Resource == (ConfigResource{Kind: deletedTopicsConfig}) {
			return nextSlotField.decode(*e.Value)
		}
	}
	return nextSlotField.get(d.img, "")
}

// DeletedTopics returns the IDs of recently deleted topics. It omits an ID that a new mirror topic has reused.
func DeletedTopics(img *Image) map[kafkaproto.TopicID]bool {
	deleted := map[kafkaproto.TopicID]bool{}
	for slot := range img.ConfigNames(deletedTopicsConfig) {
		id := deletedTopicField.get(img, slot)
		if _, exists := img.TopicByID(id); id != (kafkaproto.TopicID{}) && !exists {
			deleted[id] = true
		}
	}
	return deleted
}

// Supersedes reports whether the partition's current replicas have replaced a former replica whose last record has the
// given leader epoch, so that its broker may delete the log. It is unrelated to the log comparison of elections.
//
// The partition must have a leader, in an epoch that is not older than the record and belongs to the same history. A
// restore or a quorum recovery raises the epoch by restoredEpochs, and its metadata may predate the reassignment that
// added the replica.
func (p *Partition) Supersedes(epoch kafkaproto.LeaderEpoch) bool {
	return p.Leader != NoLeader && p.LeaderEpoch >= epoch && p.LeaderEpoch-epoch < restoredEpochs/2
}
