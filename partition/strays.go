package partition

import (
	"slices"

	"github.com/streambus/streambus/controller"
	"github.com/streambus/streambus/kafkaproto"
)

// removeStrays handles the logs that a full image does not assign to this node. It deletes those whose deletion or
// reassignment the node has missed. It quarantines the others, because the metadata may be older than they are.
func (s *applyStep) removeStrays() {
	deleted := controller.DeletedTopics(s.next)
	var obsolete []kafkaproto.TopicPartition
	for _, d := range s.m.dirs {
		if d.Failed() != nil {
			continue
		}
		for _, id := range d.Engine.Stats().Quarantined {
			if deleted[id.Topic] {
				obsolete = append(obsolete, id)
			}
		}
		for _, id := range d.Engine.Logs() {
			part, known := s.next.Partition(id)
			switch {
			case known && hasReplica(part, s.m.nodeID):
			case deleted[id.Topic], known && len(s.m.diverged) == 0 && s.reassigned(id, part):
				obsolete = append(obsolete, id)
			default:
				s.quarantine(d, id)
			}
		}
	}
	s.deleteLogs(obsolete)
}

// reassigned reports whether the partition's current replicas supersede every log that this node has of it.
func (s *applyStep) reassigned(id kafkaproto.TopicPartition, part *controller.Partition) bool {
	for _, d := range s.m.dirs {
		if d.Failed() != nil || !d.hasLog(id) {
			continue
		}
		if l, ok := d.Engine.Log(id); !ok || !part.Supersedes(l.LastRecordEpoch()) {
			return false
		}
	}
	return true
}

// deleteQuarantined deletes the quarantined logs of the topics that a change has deleted.
func (s *applyStep) deleteQuarantined(c controller.Changes) {
	var obsolete []kafkaproto.TopicPartition
	for _, topic := range c.Topics {
		was, existed := s.prev.TopicByID(topic)
		if _, exists := s.next.TopicByID(topic); exists || !existed {
			continue
		}
		for _, part := range was.Partitions {
			id := kafkaproto.TopicPartition{Topic: topic, Partition: part.ID}
			if slices.ContainsFunc(s.m.dirs, func(d *Dir) bool { return d.hasQuarantined(id) }) {
				obsolete = append(obsolete, id)
			}
		}
	}
	s.deleteLogs(obsolete)
}

func (d *Dir) hasQuarantined(id kafkaproto.TopicPartition) bool {
	if !d.hasLog(id) {
		return false
	}
	_, served := d.Engine.Log(id)
	return !served
}

func (s *applyStep) quarantine(d *Dir, id kafkaproto.TopicPartition) {
	if err := d.Engine.Quarantine(id); err != nil {
		s.emitOffline([]kafkaproto.TopicPartition{id}, err)
		if d.Failed() == nil {
			s.m.quarantineLater(strayLog{d, id})
		}
	} else if s.m.events.Quarantined != nil {
		s.m.events.Quarantined(id)
	}
}
