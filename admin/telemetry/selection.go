package telemetry

import (
	"cmp"
	"slices"

	"github.com/streambus/streambus/partition"
)

// otherTopics is not a valid topic name, so it can't be mistaken for one.
const otherTopics = "(other)"

// selection determines which topics have series of their own in a scrape. The others are aggregated as otherTopics.
type selection struct{ summed map[string]bool }

func (s *selection) has(topic string) bool { return !s.summed[topic] }

// selectTopics assigns series to the busiest topics, up to maxSeries. seriesCounts has the number of series that each topic needs, and
// under the empty name the number independent of topics. traffic is called only if the total exceeds the limit.
func selectTopics(seriesCounts map[string]int, traffic func() []partition.TopicTraffic, maxSeries int) *selection {
	total := 0
	for _, n := range seriesCounts {
		total += n
	}
	if total <= maxSeries {
		return &selection{}
	}
	all := traffic()
	used := make(map[string]uint64, len(all))
	for i := range all {
		t := &all[i]
		used[t.Topic] = t.BytesIn + t.BytesOut + t.ReplicationBytesIn + t.ReplicationBytesOut
	}
	left := maxSeries - seriesCounts[""]
	topics := make([]string, 0, len(seriesCounts))
	for name := range seriesCounts {
		if name != "" {
			topics = append(topics, name)
		}
	}
	slices.SortFunc(topics, func(a, b string) int { return cmp.Or(cmp.Compare(used[b], used[a]), cmp.Compare(a, b)) })
	s := &selection{summed: map[string]bool{}}
	for _, name := range topics {
		if left -= seriesCounts[name]; left < 0 {
			s.summed[name] = true
		}
	}
	return s
}
