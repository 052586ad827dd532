package controller

import (
	"fmt"
	"slices"

	"github.com/streambus/streambus/kafkaproto"
)

// restoredEpochs is how much the leader epochs of a restored cluster are above those in its backup. What the lost cluster did after the backup had
// lower ones, so clients that have seen it go on, and an object store tells its leaders from the new ones.
const restoredEpochs = 1 << 16

// restoredProducerIDs is more than the lost cluster can have given out after its backup. It counts where a link or an earlier restore has raised
// the ids above RestoreOptions.ProducerID.
const restoredProducerIDs = 1 << 32

// RestoreOptions are what a restored cluster has of its own.
type RestoreOptions struct {
	// Directory returns the id that the first data directory of a restored node has. A node with another one has none of the data.
	// nil: only the metadata is restored. The nodes have their directories, and only those replicas have all records that were in sync.
	Directory func(node int32) [16]byte
	// ProducerID is the first that is given out. It is above all that were ever given out: logs would take the first records of a producer whose id
	// they know for repeated ones.
	ProducerID int64
	// ForkedAt is the restore point at which a new timeline begins. 0 continues the current timeline.
	ForkedAt kafkaproto.Timestamp
}

// Restored returns the image with which a cluster begins whose nodes were all restored from a backup of img. Each replica has all records, and nobody
// leads until brokers register.
func (img *Image) Restored(o RestoreOptions) (*Image, error) {
	events := img.Events()
	for i, e := range events {
		switch e := e.(type) {
		case *BrokerRegistered:
			b := e.Broker
			b.Site = Site{} // it has an address in the lost cluster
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

// Pending reports whether this is the timeline of a restored image, from which no cluster has begun yet.
func (t Timeline) Pending() bool { return t.ID == pendingTimeline }

// Fork names the restore point at which the timeline begins. It is "" without a parent.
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
