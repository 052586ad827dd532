package controller

import (
	"maps"
	"slices"

	"github.com/streambus/streambus/kafkaproto"
)

// fencedVoters is the resource of fencedVoterField.
const fencedVoters = "fenced"

// RecoveryID returns the ID of the latest forced quorum recovery, or "" if there was none.
func (img *Image) RecoveryID() string { return recoveryIDField.get(img, "") }

// VoterFenced reports whether a forced quorum recovery has removed the voter with this Raft server ID.
func (img *Image) VoterFenced(server string) bool {
	_, fenced := fencedVoterField.withKey(server).lookup(img.Config(recoveryConfig, fencedVoters))
	return fenced
}

// RecoverOptions describe a forced quorum recovery.
type RecoverOptions struct {
	ID          string               // unique for each recovery
	Index       uint64               // LastIndex of the result
	Survivor    int32                // the node whose metadata is recovered
	LostVoters  map[int32]string     // Raft server IDs by node ID
	KeptServers []string             // Raft server IDs of the remaining members
	At          kafkaproto.Timestamp // becomes Rewinds.Metadata
}

// PartitionLoss is a partition that has no in-sync replica after a recovery.
type PartitionLoss struct {
	Topic     string
	Partition kafkaproto.PartitionID
	// Leader is the out-of-sync replica that will lead, or NoLeader if no replica survives.
	Leader int32
}

// Recovered returns the image with which a cluster continues after it has lost the majority of its voters, and the partitions that may
// lose records. img may be stale, so all epochs and producer IDs jump past those that the lost quorum can have issued.
func (img *Image) Recovered(o RecoverOptions) (*Image, []PartitionLoss, error) {
	base, err := img.withoutLeaders(RestoreOptions{})
	if err != nil {
		return nil, nil, err
	}
	fenced := map[string]string{}
	maps.Copy(fenced, img.Config(recoveryConfig, fencedVoters))
	for _, server := range o.LostVoters {
		fenced[server] = o.ID
	}
	for _, server := range o.KeptServers {
		delete(fenced, server)
	}
	events := append(fencedVoterField.replaceAll(base, fencedVoters, fenced),
		recoveryIDField.set("", o.ID),
		recoveredAtField.set("", o.At),
		&BrokerUnregistered{ID: -1, Epoch: img.lastBrokerEpoch + restoredEpochs})
	var losses []PartitionLoss
	for t := range base.Topics() {
		for _, p := range t.Partitions {
			lost := func(id int32) bool { return o.LostVoters[id] != "" || base.replicaEmpty(t.ID, p, id) }
			n, inSync := p.onSurvivors(o.Survivor, lost)
			if n == nil {
				losses = append(losses, PartitionLoss{t.Name, p.ID, NoLeader})
				continue
			}
			if !inSync {
				losses = append(losses, PartitionLoss{t.Name, p.ID, n.ISR[0]})
				events = append(events, uncleanEpochEvents(base, t, n)...)
			}
			events = append(events, &PartitionChanged{Topic: t.ID, Partition: *n})
			if inSync {
				events = append(events, base.distrustISR(t.ID, n, lost)...)
			}
		}
	}
	out, _, err := base.Replay(events)
	if err != nil {
		return nil, nil, err
	}
	out.lastIndex = o.Index
	return out, losses, nil
}

// onSurvivors returns the partition with the best surviving replicas as its ISR, or nil if none survives. If all of them are out of
// sync, it chooses one, so that a later unclean election cannot choose an empty replacement and truncate the survivors.
func (p *Partition) onSurvivors(preferred int32, lost func(int32) bool) (_ *Partition, inSync bool) {
	n := *p
	n.PartitionEpoch += restoredEpochs
	n.ISR = removeIf(p.ISR, lost)
	n.ELR = removeIf(p.ELR, lost)
	n.Protectors = removeIf(p.Protectors, lost)
	n.LastKnownELR = nil
	if len(n.ISR) == 0 {
		n.ISR = n.ELR
		n.ELR = nil
	}
	if len(n.ISR) > 0 {
		return &n, true
	}
	for _, id := range slices.Concat(p.LastKnownELR, []int32{preferred}, p.Replicas) {
		if slices.Contains(p.Replicas, id) && !lost(id) {
			n.ISR = []int32{id}
			return &n, false
		}
	}
	return nil, false
}
