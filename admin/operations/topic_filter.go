package operations

import "slices"

// TopicFilter selects topics and partitions, like the flags of the same names of kafka-topics. The zero value selects everything.
type TopicFilter struct {
	UnderReplicated bool // keep partitions with replicas that are not in sync
	Unavailable     bool // keep partitions without a leader
	WithOverrides   bool // keep topics with properties of their own
}

// Filter returns the partitions that f selects, and the topics that still have any. With two filters, a partition that one of them
// selects is kept.
func (l TopicDescriptions) Filter(f TopicFilter) TopicDescriptions {
	if f == (TopicFilter{}) {
		return l
	}
	kept := TopicDescriptions{}
	for _, d := range l {
		if f.WithOverrides && len(d.Configs) == 0 {
			continue
		}
		if f.UnderReplicated || f.Unavailable {
			all := d.Partitions
			d.Partitions = slices.DeleteFunc(slices.Clone(all), func(p PartitionDescription) bool { return !f.keeps(p) })
			d.FilteredOut += len(all) - len(d.Partitions)
			if len(d.Partitions) == 0 {
				continue
			}
		}
		kept = append(kept, d)
	}
	return kept
}

func (f TopicFilter) keeps(p PartitionDescription) bool {
	return f.UnderReplicated && len(p.ISR) < len(p.Replicas) || f.Unavailable && p.Leader < 0
}
