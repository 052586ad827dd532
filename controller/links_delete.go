package controller

import "github.com/streambus/streambus/kafkaproto"

// checkMirrorDeletion rejects the deletion of a mirror while one of its brokers is fenced. The link recreates the topic
// with the same ID, offsets and leader epochs. That broker would therefore treat its old log as a prefix of the new
// one, and keep the bad data that the deletion is meant to remove.
func (d *decision) checkMirrorDeletion(t *Topic, row DeleteTopic) error {
	if t.MirroredBy() == "" {
		return nil
	}
	// The link deletes this topic by ID after a promotion, and its successor gets another ID.
	if t.Name == kafkaproto.TransactionsTopic && row.ID == t.ID {
		return nil
	}
	for _, p := range t.Partitions {
		for _, id := range p.Replicas {
			if b, ok := d.img.Broker(id); ok && b.Fenced {
				return kafkaproto.ErrPolicyViolation.With(
					"broker %d is down and would keep a stale replica of the mirror %s: start or unregister it first", id, t.Name)
			}
		}
	}
	return nil
}
