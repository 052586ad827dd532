package copying

import (
	"cmp"
	"context"
	"maps"
	"slices"
	"time"

	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/streambus/streambus/internal/concurrency/backoff"
)

// The backoff after an error doubles from MinBackoff to MaxBackoff.
const (
	MinBackoff = 50 * time.Millisecond
	MaxBackoff = 2 * time.Second
)

// Backoff returns how long a partition waits for its next assignment, after a number of earlier failures.
func Backoff(failures int) time.Duration { return backoff.Delay(MinBackoff, MaxBackoff, failures) }

// BrokerTimeout limits a call to a single broker of either cluster.
const BrokerTimeout = 10 * time.Second

// Metadata requests the metadata of topics by their names at the source.
type Metadata func(ctx context.Context, topics []string) (*kmsg.MetadataResponse, error)

// Assign looks up the topics of partitions at the source, with one request. It passes each partition to assign, with its topic, whose partitions
// are in order, or with nil if the response lacks it. After an error it passes the partition to release.
func Assign[P any](ctx context.Context, metadata Metadata, partitions []P, topicAtSource func(P) string,
	assign func(P, *kmsg.MetadataResponseTopic) error, release func(P, error)) {
	if len(partitions) == 0 {
		return
	}
	topics := map[string]*kmsg.MetadataResponseTopic{}
	for _, p := range partitions {
		topics[topicAtSource(p)] = nil
	}
	ctx, cancel := context.WithTimeout(ctx, BrokerTimeout)
	defer cancel()
	resp, metadataErr := metadata(ctx, slices.Sorted(maps.Keys(topics)))
	for i := 0; metadataErr == nil && i < len(resp.Topics); i++ {
		t := &resp.Topics[i]
		slices.SortFunc(t.Partitions, func(a, b kmsg.MetadataResponseTopicPartition) int { return cmp.Compare(a.Partition, b.Partition) })
		if t.Topic != nil {
			topics[*t.Topic] = t
		}
	}
	for _, p := range partitions {
		err := metadataErr
		if err == nil {
			err = assign(p, topics[topicAtSource(p)])
		}
		if err != nil {
			release(p, err)
		}
	}
}
