package operations

import (
	"context"
	"encoding/base64"
	"errors"
	"fmt"

	"github.com/twmb/franz-go/pkg/kadm"

	"github.com/streambus/streambus/internal/text/regex"
)

// ListTopicsOptions selects the topics to list.
type ListTopicsOptions struct {
	Internal bool   // include internal topics
	Pattern  string // a regular expression that the whole name matches; empty: any
}

// TopicSummary is one row of the list.
type TopicSummary struct {
	Name              string `json:"name"`
	ID                string `json:"id,omitempty"`
	Partitions        int    `json:"partitions"`
	ReplicationFactor int    `json:"replicationFactor"`
	Internal          bool   `json:"internal"`

	// Set by TopicList.AddDetails, where known.
	SizeBytes      *int64 `json:"sizeBytes,omitempty"` // of one replica of each partition
	RetentionMs    *int64 `json:"retentionMs,omitempty"`
	RetentionBytes *int64 `json:"retentionBytes,omitempty"`
	CleanupPolicy  string `json:"cleanupPolicy,omitempty"`
	Tiered         *bool  `json:"tiered,omitempty"`
	Diskless       *bool  `json:"diskless,omitempty"` // set only if true
}

// TopicList is sorted by name.
type TopicList []TopicSummary

// ListTopics lists the topics of the cluster (Metadata, key 3).
func ListTopics(ctx context.Context, t Target, o ListTopicsOptions) (TopicList, error) {
	pattern, err := regex.Names.CompileWhole(o.Pattern)
	if errors.Is(err, regex.ErrTooLarge) {
		return nil, Usagef("topic pattern: %w", err)
	}
	if err != nil {
		return nil, Usagef("topic %q is not a regular expression", o.Pattern)
	}
	_, client, done, err := t.adminClient(ctx)
	if err != nil {
		return nil, err
	}
	defer done()
	ctx, cancel := context.WithTimeout(ctx, t.timeout())
	defer cancel()
	topics, err := t.allTopics(ctx, client)
	if err != nil {
		return nil, fmt.Errorf("list topics: %w", err)
	}
	list := TopicList{}
	for d := range topics {
		name := value(d.Topic)
		if d.IsInternal && !o.Internal || o.Pattern != "" && !pattern.MatchString(name) {
			continue
		}
		topic := TopicSummary{Name: name, ID: optionalID(d.TopicID), Partitions: len(d.Partitions), Internal: d.IsInternal}
		if len(d.Partitions) > 0 {
			topic.ReplicationFactor = len(d.Partitions[0].Replicas)
		}
		list = append(list, topic)
	}
	return list, nil
}

func optionalID(id kadm.TopicID) string {
	if id == (kadm.TopicID{}) {
		return ""
	}
	return topicID(id)
}

// topicID is Kafka's way to write a uuid: base64 for URLs without padding.
func topicID(id [16]byte) string { return base64.RawURLEncoding.EncodeToString(id[:]) }
