package controller

import (
	"slices"
	"strconv"

	"github.com/streambus/streambus/kafkaproto"
)

// A broker that was down finds logs of which the metadata has no replica. Their absence proves nothing: after a restore or a quorum
// recovery, the metadata can be older than the logs. So the broker deletes a log only on the evidence in this file, and quarantines the rest.

// maxDeletedTopics is the size of the ring of the latest deleted topic ids. Each slot is a resource of deletedTopicsConfig, so that a
// deletion does not copy the others. The resource without a name has the next slot.
const maxDeletedTopics = 4096

// emitTopicDeleted deletes a topic, and applies the deletion rules of the private metadata.
func emitTopicDeleted(d *decision, t *Topic) {
	d.emit(&TopicDeleted{ID: t.ID})
	for _, k := range privateKinds {
		d.emit(k.onTopicDeletion(deletionInput{kind: k.kind, img: d.img, topic: t, emitted: d.events})...)
	}
}

// recordDeletion adds the topic to the ring.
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

// DeletedTopics returns the ids of recently deleted topics. An id that a new mirror uses again is left out.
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

// Supersedes reports whether the partition's current replicas have replaced a former one, whose last record has the given leader epoch.
// That needs a leader in a later epoch of the same history: a restore or a quorum recovery raises the epoch by restoredEpochs, and may
// have forgotten that the replica was added.
func (p *Partition) Supersedes(epoch kafkaproto.LeaderEpoch) bool {
	return p.Leader != NoLeader && p.LeaderEpoch >= epoch && p.LeaderEpoch-epoch < restoredEpochs/2
}
