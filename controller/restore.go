package controller

import (
	"fmt"
	"slices"

	"github.com/streambus/streambus/kafkaproto"
)

// restoredEpochs is added to each leader epoch in a restored image. The new epochs then exceed any that the lost
// cluster used after the backup. So clients that have seen those accept the new metadata, and the object store can
// distinguish the old leaders from the new ones.
const restoredEpochs = 1 << 16

// restoredProducerIDs exceeds the number of producer IDs that the lost cluster can have allocated after its backup. It
// matters if a link or an earlier restore has raised the IDs above RestoreOptions.ProducerID.
const restoredProducerIDs = 1 << 32

// RestoreOptions specify how a restored cluster differs from its backup.
type RestoreOptions struct {
	// Directory returns the ID of a restored node's first log directory. A node that registers without that directory
	// has none of the data.
	//
	// If Directory is nil, only the metadata is restored. The nodes keep their directories, whose logs are newer than the
	// ISRs, so each partition compares the logs of all its replicas.
	Directory func(node int32) [16]byte
	// ProducerID is the lowest producer ID to allocate. It must exceed all IDs that were ever allocated, because a log
	// would drop the first records of a new producer with a known ID as duplicates.
	ProducerID int64
	// ForkedAt is the restore point at which a new timeline begins. 0 continues the current timeline.
	ForkedAt kafkaproto.Timestamp
}

// Restored returns the initial image of a cluster that is restored from a backup of img. All brokers are fenced, and no
// partition has a leader until they register. If the logs are restored too, every replica is in the ISR.
func (img *Image) Restored(o RestoreOptions) (*Image, error) {
	out, err := img.withoutLeaders(o)
	if err != nil || o.Directory != nil {
		return out, err
	}
	var events []Event
	for t := range out.Topics() {
		for _, p := range t.Partitions {
			events = append(events, out.distrustISR(t.ID, p, func(r int32) bool { return out.replicaEmpty(t.ID, p, r) })...)
		}
	}
	out, _, err = out.Replay(events)
	return out, err
}

// distrustISR returns the events that make all surviving replicas of a leaderless partition candidates, none of which leads before all
// their logs have been compared. It returns none unless there are several.
func (img *Image) distrustISR(topic kafkaproto.TopicID, p *Partition, lost func(broker int32) bool) []Event {
	n := *p
	n.ISR = nil
	n.ELR = removeIf(p.Replicas, func(r int32) bool {
		_, registered := img.Broker(r)
		return !registered || lost(r)
	})
	lacksCandidate := !slices.ContainsFunc(p.candidates(), func(r int32) bool { return slices.Contains(n.ELR, r) })
	if len(n.ELR) < 2 || lacksCandidate {
		return nil
	}
	events := []Event{&PartitionChanged{Topic: topic, Partition: n}}
	for _, r := range n.ELR {
		events = append(events, replicaMarkField.withKey(replicaKey(topic, p)).set(brokerResource(r), markRestored.worse(img.mark(topic, p, r))))
	}
	return events
}

// withoutLeaders is Restored with the ISRs of a metadata restore left as they are.
func (img *Image) withoutLeaders(o RestoreOptions) (*Image, error) {
	events := img.Events()
	for i, e := range events {
		switch e := e.(type) {
		case *BrokerRegistered:
			b := e.Broker
			b.Site = Site{} // its address belongs to the lost cluster
			if b.Fenced, b.ShuttingDown = true, false; o.Directory != nil {
				b.Directories = [][16]byte{o.Directory(b.ID)}
				b.Listeners = slices.Clone(b.Listeners)
				for j := range b.Listeners {
					b.Listeners[j].Port = 0 // the original broker may still listen there
				}
			}
			events[i] = &BrokerRegistered{Broker: b}
		case *PartitionChanged:
			p := e.Partition
			if o.Directory != nil {
				p.ISR, p.ELR, p.LastKnownELR, p.Adding, p.Removing = slices.Clone(p.Replicas), nil, nil, nil, nil
				p.Protectors = nil
			}
			p.Leader, p.LeaderEpoch, p.PartitionEpoch = NoLeader, p.LeaderEpoch+kafkaproto.LeaderEpoch(restoredEpochs), p.PartitionEpoch+1
			events[i] = &PartitionChanged{Topic: e.Topic, Partition: p}
		case *ProducerIDsAllocated:
			events[i] = &ProducerIDsAllocated{BrokerID: -1, BrokerEpoch: -1, Next: max(o.ProducerID, e.Next+restoredProducerIDs)}
		}
	}
	for _, k := range privateKinds {
		events = append(events, k.onRestore(restoreInput{kind: k.kind, img: img, options: o})...)
	}
	out, _, err := NewImage().Replay(events)
	return out, err
}

// Pending reports whether this is the timeline of a restored image from which no cluster has started yet.
func (t Timeline) Pending() bool { return t.ID == pendingTimeline }

// Fork returns the name of the restore point at which the timeline begins, or "" if it has no parent.
func (t Timeline) Fork() string {
	if len(t.Ancestors) == 0 {
		return ""
	}
	return fmt.Sprintf("%s.%d", t.Ancestors[0], t.ForkedAt)
}

// Events returns the events that build the image from an empty one.
func (img *Image) Events() []Event {
	all := snapshotWriter{secrets: true}
	img.addEvents(&all)
	return all.events
}
