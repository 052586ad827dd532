package health

import (
	"fmt"
	"slices"
)

// checkLeaderless explains what a partition without a leader waits for.
func (fs *findings) checkLeaderless(t *Topic, p *Partition) {
	fs.add(partitionOffline, t.partitionObject(p), "%s", p.offlineDetail())
	fs.outage.attribute(partitionOffline, p.Replicas...)
	if detail := p.unprovenDetail(); detail != "" {
		fs.add(replicaUnproven, t.partitionObject(p), "%s", detail)
	}
}

// unprovenDetail is empty unless a running replica waits for a comparison.
func (p *Partition) unprovenDetail() string {
	// A replica that has crashed and is down again is only awaited: no setting can elect it.
	running := slices.DeleteFunc(slices.Clone(p.Unproven), func(id int32) bool { return slices.Contains(p.Awaited, id) })
	if len(running) == 0 {
		return ""
	}
	crashed := slices.DeleteFunc(slices.Clone(running), func(id int32) bool { return slices.Contains(p.Stale, id) })
	cause := brokerList(crashed) + " crashed while in sync, which looks the same as a restored snapshot"
	if len(crashed) == 0 {
		cause = brokerList(running) + " started from an older copy of the disk, which is never trusted"
	}
	awaited := "the logs of the other replicas"
	if len(p.Awaited) > 0 {
		awaited = brokerList(p.Awaited)
	}
	return fmt.Sprintf("waits for %s: %s", awaited, cause)
}

func (p *Partition) offlineDetail() string {
	detail := fmt.Sprintf("replicas %v", p.Replicas)
	if len(p.Awaited) == 0 {
		return detail
	}
	detail += ", waits for " + brokerList(p.Awaited)
	if len(p.Unproven) == 0 && len(p.Awaited) < len(p.Replicas) {
		detail += ": the others left the ISR earlier, or may have lost unflushed records"
	}
	return detail
}

func brokerList(ids []int32) string {
	if len(ids) == 1 {
		return fmt.Sprintf("broker %d", ids[0])
	}
	return fmt.Sprintf("brokers %v", ids)
}
