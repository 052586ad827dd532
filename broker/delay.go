package broker

import (
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/streambus/streambus/kafkaproto"
	"github.com/streambus/streambus/partition"
	"github.com/streambus/streambus/shares"
)

// skipsDelay reports whether a fetch bypasses the topic's delivery.delay.ms. That requires DESCRIBE_CONFIGS on the
// topic in addition to READ: a cluster link already has both, while a consumer's usual ACLs are not enough.
func skipsDelay(f *fetch, p *sessionPartition) (bool, error) {
	if !f.undelayed || !p.part.Gate.Delayed() {
		return false, nil
	}
	err := f.r.authorizeTopic(describeTopicConfigs, f.session.image, p.key)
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
			waiting, enabled = l.s.sharing.deliveries.Waiting(shares.Key{Group: string(group), Topic: part.ID().Topic, Partition: p.Partition})
		}
		if enabled {
			waiting.SetIn(&out.UnknownTags)
		}
	})
}
