package telemetry

import (
	"maps"
	"slices"
)

var delayedRecords = family{
	name: "streambus_topic_delayed_records", kind: "gauge", labels: []string{"topic"},
	help: "Records of a delayed topic that are not due yet, in partitions led by this node.",
}

// appendDelayed writes a series for each delayed topic.
func appendDelayed(dst []byte, led []partitionState, own *selection) []byte {
	sums := map[string]int64{}
	for i := range led {
		switch p := &led[i]; {
		case !p.Delayed || !p.leading:
		case own.has(p.topic):
			sums[p.topic] += p.Waiting
		default:
			sums[otherTopics] += p.Waiting
		}
	}
	if len(sums) > 0 {
		dst = delayedRecords.header(dst)
	}
	for _, topic := range slices.Sorted(maps.Keys(sums)) {
		dst = delayedRecords.sample(dst, sums[topic], topic)
	}
	return dst
}
