package health

import (
	"fmt"
	"slices"
)

// checkLeaderless explains what a partition without a leader waits for. unserved has the reasons why replicas are offline.
// The controller waits for an offline candidate as for a stopped broker.
func (fs *findings) checkLeaderless(t *Topic, p *Partition, unserved map[replica]string) {
	waiting := *p
	var faults string
	for _, id := range p.Replicas {
		reason, offline := unserved[replica{t.Name, p.ID, id}]
		if !offline {
			continue
		}
		faults += fmt.Sprintf("; broker %d cannot serve it: %s", id, reason)
		if slices.Contains(p.Unproven, id) && !slices.Contains(p.Awaited, id) {
			waiting.Awaited = append(slices.Clone(waiting.Awaited), id)
		}
	}
	fs.add(partitionOffline, t.partitionObject(p), "%s%s", waiting.offlineDetail(), faults)
	fs.outage.attribute(partitionOffline, p.Replicas...)
	if detail := waiting.unprovenDetail(); detail != "" {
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
		cause = brokerList(running) + " started from an older copy of the disk or discarded corrupt records, and is never trusted"
	} else if len(p.ReliedOn) > 0 {
		cause = brokerList(crashed) + " crashed and may lack unsynced records under the flush policy adaptive, so trusting crashed replicas does not apply"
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
