package telemetry

import (
	"cmp"
	"slices"

	"github.com/streambus/streambus/partition"
)

// otherTopics is no valid name of a topic, so it can't be mistaken for one.
const otherTopics = "(other)"

// selection says which topics have series of their own in a scrape. The others are summed up as otherTopics.
type selection struct{ summed map[string]bool }

func (s *selection) has(topic string) bool { return !s.summed[topic] }

// selectTopics gives series to the topics with the most traffic, until most series are used up. weights has the number of series that each topic
// would have, and under an empty name those that are there in any case. traffic is called only if there is not room for all.
func selectTopics(weights map[string]int, traffic func() []partition.TopicTraffic, most int) *selection {
	total := 0
	for _, n := range weights {
		total += n
	}
	if total <= most {
		return &selection{}
	}
	all := traffic()
	used := make(map[string]uint64, len(all))
	for i := range all {
		t := &all[i]
		used[t.Topic] = t.BytesIn + t.BytesOut + t.ReplicationBytesIn + t.ReplicationBytesOut
	}
	left := most - weights[""]
	topics := make([]string, 0, len(weights))
	for name := range weights {
		if name != "" {
			topics = append(topics, name)
		}
	}
	slices.SortFunc(topics, func(a, b string) int { return cmp.Or(cmp.Compare(used[b], used[a]), cmp.Compare(a, b)) })
	s := &selection{summed: map[string]bool{}}
	for _, name := range topics {
		if left -= weights[name]; left < 0 {
			s.summed[name] = true
		}
	}
	return s
}
