package controller

import "slices"

// If a quorum restarts without one of its voters, the others cannot know whether one of them is a disk snapshot, and
// has forgotten metadata that only the absent voter has (quorum/vote_guard.go). Brokers and clients have acted on that
// lost history, so the numbers that it has issued must not be issued again:
//
//   - With a reused leader epoch, two replicas would have different records at the same epoch and offset, and replication
//     would not notice. Records that were acknowledged after the restart would vanish when the other replica leads.
//   - With a reused producer ID, a new producer's first batches would be dropped as duplicates.
//
// The new controller therefore skips more of both than the absent voter can plausibly be ahead.
const (
	skippedEpochs      = 1000
	skippedProducerIDs = 1 << 24
)

// skipEpochs raises all leader epochs and the next producer ID. It leaves a partition that has a lost replica alone, whose
// record is tied to the epoch.
func (d *decision) skipEpochs() {
	d.emit(&ProducerIDsAllocated{BrokerID: -1, BrokerEpoch: -1, Next: d.img.nextProducerID + skippedProducerIDs})
	for t := range d.img.Topics() {
		for _, p := range t.Partitions {
			epoch, err := epochAbove(p.LeaderEpoch, skippedEpochs)
			if err == nil && !slices.ContainsFunc(p.Replicas, func(r int32) bool { return d.img.replicaEmpty(t.ID, p, r) }) {
				d.beginEpoch(t.ID, *p, epoch)
			}
		}
	}
}
