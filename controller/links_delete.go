package controller

import (
	"strings"

	"github.com/streambus/streambus/kafkaproto"
)

// checkMirrorDeletion rejects deleting a compacted mirror while one of its brokers is fenced. The link creates the topic again with the same
// id, offsets and leader epochs. So that broker would take its old log for a prefix of the new one, and keep keys that the source has deleted.
func (d linkDecision) checkMirrorDeletion(t *Topic, row DeleteTopic) error {
	if t.MirroredBy() == "" || !strings.Contains(d.img.Config(TopicConfig, t.Name)["cleanup.policy"], "compact") {
		return nil
	}
	if t.Name == kafkaproto.TransactionsTopic && row.ID == t.ID { // the link drops it after a promotion, and its successor has another id
		return nil
	}
	for _, p := range t.Partitions {
		for _, id := range p.Replicas {
			if b, ok := d.img.Broker(id); ok && b.Fenced {
				return kafkaproto.ErrPolicyViolation.With(
					"broker %d is down and would keep a stale replica of the compacted mirror %s: start or unregister it first", id, t.Name)
			}
		}
	}
	return nil
}
