package operations

import (
	"context"
	"slices"
)

// TopicConfigKeys lists the properties of topics, sorted, for shell completion. A cluster describes only topics that exist, so the names
// are read from topic, or from any topic if it is empty.
func TopicConfigKeys(ctx context.Context, t Target, topic string) ([]string, error) {
	admin, done, err := t.admin(ctx)
	if err != nil {
		return nil, err
	}
	defer done()
	if topic == "" {
		topics, err := admin.ListTopicsWithInternal(ctx)
		if err != nil || len(topics) == 0 {
			return nil, err
		}
		topic = topics.Names()[0]
	}
	all, err := admin.DescribeTopicConfigs(ctx, topic)
	if err != nil {
		return nil, err
	}
	var names []string
	for _, r := range all {
		for _, c := range r.Configs {
			names = append(names, c.Key)
		}
	}
	slices.Sort(names)
	return slices.Compact(names), nil
}
