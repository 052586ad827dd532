package controller

import "slices"

// NeedsBroker reports whether a partition with a replica on a broker that is out of service lacks it: the partition has no leader, or
// is under min ISR without that replica.
func (d Defaults) NeedsBroker(img *Image, broker int32) bool {
	for t := range img.Topics() {
		minISR := rulesOf(img, d, t).minISR
		for _, p := range t.Partitions {
			if slices.Contains(p.Replicas, broker) && !p.inSync(broker) && (p.Leader == NoLeader || len(p.ISR) < min(minISR, len(p.Replicas))) {
				return true
			}
		}
	}
	return false
}
