package main

// The topics keep about two thirds of the disk's capacity. Above 90% full, StreamBus would free space at any cost, which hides its peak.
//
//	kind          share of the traffic   removed by
//	long          60%                    retention, after 0.9 passes
//	short         30%                    retention, after a third of that
//	temporary      5%                    deleting the topic, twice in each pass
//	repartition    3%                    DeleteRecords, after each sixteenth of a pass
//	compacted      2%                    compaction by key
//
// Retention is by size, so that the result does not depend on the machine's speed. The topics have different segment sizes, and so expire
// at different times.
//
// Equal rows have 200 partitions with the same traffic. Skewed rows have 4,000. Retention is a config of the topic, so the skew is between
// topics: they have 1 to 100 partitions for a similar share. The other 3,600 partitions are quiet. They never fill a segment, and so keep
// all their records, which by the end take a fifth of the long topics' space.

import (
	"context"
	"fmt"
	"slices"
	"strconv"
)

// The kinds of topics.
const (
	long        = "long"
	short       = "short"
	quiet       = "quiet"
	temporary   = "temporary"
	repartition = "repartition"
	compacted   = "compacted"
)

const (
	longRetention   = 0.9 // passes
	equalPartitions = 200
	minSegmentBytes = 1 << 20
	// removedNumber selects the long, short and quiet topics that have a tenth of those kinds' partitions and bytes.
	removedNumber = 6
)

var (
	retainedKinds = []string{long, short, quiet}
	// coldNumbers selects the topics that are replayed and rebuilt. Reading all would hide reads of a neighbour's records.
	coldNumbers = []int{1, 3, 5, 8}

	skewedLongPartitions  = [10]int32{2, 3, 5, 8, 12, 20, 30, 50, 70, 100}
	skewedShortPartitions = [10]int32{1, 1, 2, 3, 4, 6, 8, 12, 18, 25}
)

type topic struct {
	kind       string
	number     int
	partitions int32
	share      float64 // of the traffic; the sum need not be exactly 1
	configs    map[string]*string
}

func (t topic) name() string { return fmt.Sprint(t.kind, "-", t.number) }

// retaining returns the topic with configs that keep the given bytes on average, in that many segments per partition.
func (t topic) retaining(bytes float64, segments int) topic {
	size := int64(bytes) / int64(t.partitions)
	segment := max(size/int64(segments), minSegmentBytes)
	t.configs = map[string]*string{"segment.bytes": decimal(segment), "retention.bytes": decimal(max(size-segment/2, 1))}
	return t
}

func decimal(n int64) *string { return new(strconv.FormatInt(n, 10)) }

// topics returns the topics for a file system with that many usable bytes.
func (s settings) topics(usable int64, skewed bool) (topics []topic) {
	if s.deletions {
		segment := decimal(max(usable/equalPartitions/16, minSegmentBytes))
		topics = []topic{
			{kind: temporary, partitions: 10, share: 0.05},
			{kind: repartition, partitions: 6, share: 0.03, configs: map[string]*string{"segment.bytes": segment}},
			{kind: compacted, partitions: 4, share: 0.02, configs: map[string]*string{"segment.bytes": segment, "cleanup.policy": new("compact")}},
		}
	}
	for i := range 10 {
		longTopic := topic{kind: long, number: i, partitions: 12, share: 0.06}
		shortTopic := topic{kind: short, number: i, partitions: 6, share: 0.03}
		longBytes := longTopic.share * longRetention * float64(usable)
		shortBytes := shortTopic.share * longRetention / 3 * float64(usable)
		if skewed {
			quietTopic := topic{kind: quiet, number: i, partitions: 360, share: longTopic.share * longRetention / 5 / float64(s.passes)}
			topics = append(topics, quietTopic)
			longBytes -= longBytes / 5
			longTopic.share -= quietTopic.share
			longTopic.partitions = skewedLongPartitions[i]
			shortTopic.partitions = skewedShortPartitions[i]
		}
		topics = append(topics, longTopic.retaining(longBytes, 5+i), shortTopic.retaining(shortBytes, 3+i))
	}
	return topics
}

// names returns the names of the topics that have one of the kinds and one of the numbers.
func names(topics []topic, kinds []string, numbers ...int) (found []string) {
	for _, t := range topics {
		if slices.Contains(kinds, t.kind) && slices.Contains(numbers, t.number) {
			found = append(found, t.name())
		}
	}
	return found
}

// create returns when the topics accept records.
func (b *broker) create(ctx context.Context, topics ...topic) error {
	for _, t := range topics {
		_, err := b.admin.CreateTopic(ctx, t.partitions, 1, t.configs, t.name())
		if err == nil {
			err = b.awaitLeaders(ctx, t.name())
		}
		if err != nil {
			return fmt.Errorf("create topic %s: %w", t.name(), err)
		}
	}
	return nil
}
