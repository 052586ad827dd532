package broker

import (
	"encoding/json"

	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/streambus/streambus/controller"
	"github.com/streambus/streambus/coordinator/shares"
	"github.com/streambus/streambus/internal/config"
	"github.com/streambus/streambus/internal/extension/backoffpage"
	"github.com/streambus/streambus/kafkaproto"
	"github.com/streambus/streambus/partition"
)

// skipsDelay reports whether a fetch bypasses the topic's delivery.delay.ms. That requires DESCRIBE_CONFIGS on the
// topic in addition to READ: a cluster link already has both, while a consumer's usual ACLs are not enough.
func skipsDelay(f *fetch, p *sessionPartition) (bool, error) {
	if !f.undelayed || !p.part.Gate.Delayed() {
		return false, nil
	}
	err := f.r.authorizeTopic(describeTopicConfigs, f.image, p.key)
	return err == nil, err
}

// addWaiting serves kafkaproto.TagWaiting, which queries the records held back by a delivery delay or by a share
// group's redelivery backoff.
func (l *offsetListing) addWaiting(part *partition.Partition, p *kmsg.ListOffsetsRequestTopicPartition, out *kmsg.ListOffsetsResponseTopicPartition) {
	p.UnknownTags.Each(func(tag uint32, group []byte) {
		if tag != kafkaproto.TagWaiting {
			return
		}
		var waiting kafkaproto.Waiting
		var enabled bool
		if len(group) == 0 {
			waiting, enabled = part.Gate.Waiting()
		} else if err := l.r.authorize(describeGroup, string(group)); err != nil {
			out.ErrorCode = kafkaproto.Code(err)
		} else {
			key := shares.Key{Group: string(group), Topic: part.ID().Topic, Partition: p.Partition}
			waiting, enabled = l.s.sharing.deliveries.Waiting(key)
		}
		if enabled {
			waiting.SetIn(&out.UnknownTags)
		}
	})
}

// addBackoffs serves kafkaproto.TagBackoffs, which lists a share group's records in redelivery backoff.
func (l *offsetListing) addBackoffs(part *partition.Partition, p *kmsg.ListOffsetsRequestTopicPartition, out *kmsg.ListOffsetsResponseTopicPartition) {
	if body, ok := kafkaproto.Tagged(&p.UnknownTags, kafkaproto.TagBackoffs); ok {
		if resp, err := l.listBackoffs(part, body); err != nil {
			out.ErrorCode = kafkaproto.Code(err)
		} else {
			encoded, _ := json.Marshal(resp) // numbers always encode
			out.UnknownTags.Set(kafkaproto.TagBackoffs, encoded)
		}
	}
}

func (l *offsetListing) listBackoffs(part *partition.Partition, body []byte) (resp backoffpage.Response, err error) {
	var req backoffpage.Request
	if len(body) > backoffpage.MaxRequestBytes || json.Unmarshal(body, &req) != nil || req.Group == "" || req.From < 0 || req.Limit < 1 {
		return resp, kafkaproto.ErrInvalidRequest
	}
	if err := l.r.authorize(describeGroup, req.Group); err != nil {
		return resp, err
	}
	if err := l.r.authorize(readTopic, part.TopicName()); err != nil {
		return resp, err
	}
	if backoff, _ := config.RedeliveryBackoff(l.image.Config(controller.GroupConfig, req.Group)); backoff == 0 {
		return backoffpage.Response{Disabled: true}, nil
	}
	key := shares.Key{Group: req.Group, Topic: part.ID().Topic, Partition: int32(part.ID().Partition)}
	limit := min(req.Limit, max(backoffpage.MaxRanges-l.backoffRanges, 1))
	ranges, loaded := l.s.sharing.deliveries.WaitingRanges(key, kafkaproto.Offset(req.From), limit)
	l.backoffRanges += len(ranges)
	resp.Unknown = !loaded
	for _, r := range ranges {
		resp.Ranges = append(resp.Ranges, backoffpage.Range{First: int64(r.First), Last: int64(r.Last), Deliveries: r.Count, Due: r.Due.UnixMilli()})
	}
	return resp, nil
}
