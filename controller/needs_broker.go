package controller

import "slices"

// NeedsBroker reports whether any partition needs an out-of-service broker back. That is a partition with an
// out-of-sync replica on the broker that has no leader or is under min ISR.
func (d Defaults) NeedsBroker(img *Image, broker int32) bool {
	for t := range img.Topics() {
		minISR := rulesOf(img, d, t).minISR
		for _, p := range t.Partitions {
			if slices.Contains(p.Replicas, broker) && !p.inSync(broker) && (p.Leader == NoLeader || p.underMinISR(minISR)) {
				return true
			}
		}
	}
	return false
}
