package broker

import (
	"encoding/json"

	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/streambus/streambus/controller"
	"github.com/streambus/streambus/coordinator/shares"
	"github.com/streambus/streambus/internal/config"
	"github.com/streambus/streambus/internal/extension/keyqueues"
	"github.com/streambus/streambus/kafkaproto"
	"github.com/streambus/streambus/partition"
)

// addKeyQueues serves keyqueues.Tag, which describes the look-ahead of share groups that are ordered by key.
func (l *offsetListing) addKeyQueues(part *partition.Partition, p *kmsg.ListOffsetsRequestTopicPartition, out *kmsg.ListOffsetsResponseTopicPartition) {
	if body, ok := kafkaproto.Tagged(&p.UnknownTags, keyqueues.Tag); ok {
		if resp, err := l.listKeyQueues(part, body); err != nil {
			out.ErrorCode = kafkaproto.Code(err)
		} else if len(resp.Groups) > 0 {
			keyqueues.Set(&out.UnknownTags, resp)
		}
	}
}

func (l *offsetListing) listKeyQueues(part *partition.Partition, body []byte) (resp keyqueues.Response, err error) {
	var req keyqueues.Request
	tooLarge := len(body) > keyqueues.MaxRequestBytes && !l.r.may(clusterAction, clusterResource) // a coordinator names all its groups
	if tooLarge || json.Unmarshal(body, &req) != nil || req.Limit < 0 {
		return resp, kafkaproto.ErrInvalidRequest
	}
	resp = keyqueues.Response{Groups: map[string]keyqueues.LookAhead{}, MayRead: l.r.may(readTopic, part.TopicName())}
	for _, group := range req.Groups {
		if err := l.r.authorize(describeGroup, group); err != nil {
			return resp, err
		}
		if _, listed := resp.Groups[group]; listed || !config.OrdersByKey(l.image.Config(controller.GroupConfig, group)) {
			continue
		}
		key := shares.Key{Group: group, Topic: part.ID().Topic, Partition: int32(part.ID().Partition)}
		a := l.s.sharing.deliveries.KeyQueues(key, min(req.Limit, max(keyqueues.MaxQueues-l.keyQueues, 1)))
		l.keyQueues += len(a.Queues)
		resp.Groups[group] = a
	}
	return resp, nil
}
