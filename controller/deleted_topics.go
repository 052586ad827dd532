package controller

import (
	"slices"
	"strconv"

	"github.com/streambus/streambus/kafkaproto"
)

// A broker that was down finds logs of which the metadata has no replica. Their absence proves nothing: after a restore or a quorum
// recovery, the metadata can be older than the logs. So the broker deletes a log only on the evidence in this file, and quarantines the rest.

// deletedTopicsConfig is the resource kind of a ring of the latest deleted topic ids. Each slot is a resource, so that a deletion does not
// copy the others. The resource without a name has the next slot.
const deletedTopicsConfig ConfigKind = 114

// maxDeletedTopics is the size of the ring.
const maxDeletedTopics = 4096

const (
	deletedTopicKey = "id"
	nextSlotKey     = "next"
)

// emitTopicDeleted deletes a topic together with its generation and table binding, and records the deletion.
func emitTopicDeleted(d *decision, id kafkaproto.TopicID) {
	d.emit(&TopicDeleted{ID: id})
	if d.img.Generation(id) != 0 {
		d.emit(&ConfigChanged{Resource: ConfigResource{timelineConfig, id.String()}, Key: "generation"})
	}
	BindIcebergTable{Topic: id, Table: ""}.emit(d)
	slot := nextDeletionSlot(d.img.Config(deletedTopicsConfig, "")[nextSlotKey], d.events)
	topic := id.String()
	next := strconv.Itoa((slot + 1) % maxDeletedTopics)
	d.emit(&ConfigChanged{Resource: ConfigResource{deletedTopicsConfig, strconv.Itoa(slot)}, Key: deletedTopicKey, Value: &topic})
	d.emit(&ConfigChanged{Resource: ConfigResource{Kind: deletedTopicsConfig}, Key: nextSlotKey, Value: &next})
}

// nextDeletionSlot returns the stored slot, or the one that follows the deletions among the emitted events.
func nextDeletionSlot(next string, emitted []Event) int {
	for _, event := range slices.Backward(emitted) {
		if e, ok := event.(*ConfigChanged); ok && e.Resource == (ConfigResource{Kind: deletedTopicsConfig}) {
			next = *e.Value
			break
		}
	}
	slot, _ := strconv.Atoi(next) // 0 before the first deletion
	return slot
}

// DeletedTopics returns the ids of recently deleted topics. An id that a new mirror uses again is left out.
func DeletedTopics(img *Image) map[kafkaproto.TopicID]bool {
	deleted := map[kafkaproto.TopicID]bool{}
	for slot := range img.ConfigNames(deletedTopicsConfig) {
		id, err := kafkaproto.ParseTopicID(img.Config(deletedTopicsConfig, slot)[deletedTopicKey])
		if _, exists := img.TopicByID(id); err == nil && !exists {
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
