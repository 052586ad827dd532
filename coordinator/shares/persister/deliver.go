package persister

import (
	"github.com/streambus/streambus/coordinator/shares"
	"github.com/streambus/streambus/groups/share"
	"github.com/streambus/streambus/internal/machine"
	"github.com/streambus/streambus/kafkaproto"
	"github.com/streambus/streambus/partition"
)

// Deliver implements coordinator.Courier, which sends the outgoing messages of coordinators. Group coordinators send
// share.StateChange, and share coordinators send shares.Prune.
func (p *Persister) Deliver(sends []machine.Send, inline bool, done func(i int, result any, err error)) {
	deliver := func() {
		for i, send := range sends {
			switch m := send.Message.(type) {
			case share.StateChange:
				key := shares.Key{Group: m.Group, Topic: m.Topic, Partition: m.Partition}
				var input any = shares.Initialize{Key: key, StateEpoch: m.StateEpoch, Start: m.Start}
				if m.Delete {
					input = shares.Delete{Key: key}
				}
				p.Ask(key, input, func(_ any, err error) { done(i, nil, err) })
			case shares.Prune: // it may wait for a round of the backup
				p.Clock.AfterFunc(0, func() { done(i, nil, p.prune(send.To, m)) })
			}
		}
	}
	if inline {
		deliver()
	} else {
		go deliver()
	}
}

// Precedes implements coordinator.Courier. It returns false, so a message is only sent after the records of its step are
// committed.
func (p *Persister) Precedes(*partition.Partition, machine.Place) bool { return false }

// prune deletes the records that a local share coordinator no longer needs.
func (p *Persister) prune(tp machine.Place, m shares.Prune) error {
	topic, ok := p.Image().Topic(tp.Topic)
	if !ok {
		return kafkaproto.ErrUnknownTopicOrPartition
	}
	part, err := p.Partitions.Partition(kafkaproto.TopicPartition{Topic: topic.ID, Partition: kafkaproto.PartitionID(tp.Partition)})
	if err == nil {
		_, err = part.DeleteRecords(m.Before)
	}
	return err
}
