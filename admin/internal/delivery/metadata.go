package delivery

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"time"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/kmsg"
)

// TopicPartition identifies a partition.
type TopicPartition struct {
	Topic     string
	Partition int32
}

// topicID is zero if the broker is too old to have one.
type topicID = [16]byte

// retryBackoff is the pause before a request that has failed is sent again.
const retryBackoff = 100 * time.Millisecond

type topicMetadata struct {
	id      topicID
	leaders []leader // by partition
	err     error
}

type leader struct {
	id    int32 // negative if there is none
	epoch int32
}

// DescribeTopic returns the current id of a topic, and its number of partitions.
func DescribeTopic(ctx context.Context, client *kgo.Client, name string) (id [16]byte, partitions int32, err error) {
	found, err := loadMetadata(ctx, client, []string{name}, false)
	m := found[name]
	return m.id, int32(len(m.leaders)), cmp.Or(err, m.err)
}

// loadMetadata bypasses the client's cache, which never learns that a topic was recreated. The result has an entry for each topic.
func loadMetadata(ctx context.Context, client *kgo.Client, topics []string, create bool) (map[string]topicMetadata, error) {
	req := kmsg.NewPtrMetadataRequest()
	req.AllowAutoTopicCreation = create
	found := make(map[string]topicMetadata, len(topics))
	for _, name := range topics {
		req.Topics = append(req.Topics, kmsg.MetadataRequestTopic{Topic: &name})
		found[name] = topicMetadata{err: kerr.LeaderNotAvailable}
	}
	if len(topics) == 0 { // the request would be for all topics
		return found, nil
	}
	resp, err := req.RequestWith(ctx, client)
	if err != nil {
		return nil, err
	}
	for _, t := range resp.Topics {
		if t.Topic == nil || t.ErrorCode == 0 && len(t.Partitions) == 0 {
			continue
		}
		m := topicMetadata{id: t.TopicID, err: kerr.ErrorForCode(t.ErrorCode), leaders: make([]leader, len(t.Partitions))}
		for _, p := range t.Partitions {
			if p.Partition >= 0 && int(p.Partition) < len(m.leaders) {
				m.leaders[p.Partition] = leader{p.Leader, p.LeaderEpoch}
			}
		}
		found[*t.Topic] = m
	}
	return found, nil
}

// CheckTopics returns an error if a topic does not exist or is not accessible.
func CheckTopics(ctx context.Context, client *kgo.Client, topics []string) error {
	found, err := loadMetadata(ctx, client, topics, false)
	for _, name := range topics {
		if missing := found[name].err; isPermanent(missing) || errors.Is(missing, kerr.UnknownTopicOrPartition) {
			err = errors.Join(err, fmt.Errorf("topic %s: %w", name, missing))
		}
	}
	return err
}

// isPermanent reports whether a broker has rejected a request for a reason that a retry does not change.
func isPermanent(err error) bool {
	code, ok := errors.AsType[*kerr.Error](err)
	return ok && !code.Retriable && code != kerr.UnknownServerError
}

// option returns a setting of a client.
func option[T any](client *kgo.Client, setter any) T {
	value, _ := client.OptValue(setter).(T)
	return value
}
