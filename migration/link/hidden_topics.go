package link

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"slices"

	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/streambus/streambus/kafkaproto"
)

// checkHiddenTopics returns an error if a standby would leave selected topics behind, because the link's user may not
// describe them. Metadata responses omit those silently. Some hosted services do not list their logs, which is only noted.
func (s *source) checkHiddenTopics(ctx context.Context, f *findings) error {
	if !s.standby || s.opened.Paired {
		return nil
	}
	hidden, err := s.hiddenTopics(ctx, s.topics)
	if err != nil {
		f.note("cannot check that the link's user sees all topics of the source: %s", summary(lines(err)))
	}
	if len(hidden) == 0 {
		return nil
	}
	return fmt.Errorf("topics that the link's user may not describe are not copied (%s): allow Read and DescribeConfigs on them at the source, "+
		"or leave them there with `link alter --exclude-topics`", listOf(hidden))
}

// hiddenTopics uses DescribeLogDirs, which needs only Describe on the cluster.
func (s *source) hiddenTopics(ctx context.Context, among filter) (hidden []string, err error) {
	logs, err := kmsg.NewPtrDescribeLogDirsRequest().RequestWith(ctx, s)
	if err != nil {
		return nil, err
	}
	if len(logs.Dirs) == 0 {
		return nil, errors.New("it lists no log directories")
	}
	image := s.Quorum.Image()
	missing := map[string]bool{}
	for _, dir := range logs.Dirs {
		for _, t := range dir.Topics {
			if _, copied := image.Topic(t.Topic); !copied && among.selects(t.Topic) && !kafkaproto.InternalTopic(t.Topic) {
				missing[t.Topic] = true
			}
		}
	}
	for chunk := range slices.Chunk(slices.Collect(maps.Keys(missing)), maxTopicsPerRequest) {
		m, err := s.metadata(ctx, chunk)
		if err != nil {
			return hidden, err
		}
		for _, t := range m.Topics {
			if t.ErrorCode == kafkaproto.ErrTopicAuthorizationFailed.Num {
				hidden = append(hidden, textOf(t.Topic))
			}
		}
	}
	return hidden, nil
}
