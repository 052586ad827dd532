package controller

import "github.com/streambus/streambus/kafkaproto"

// checkMirrorDeletion rejects deleting a mirror while one of its brokers is fenced. The link creates the topic again with the same id, offsets
// and leader epochs. So that broker would take its old log for a prefix of the new one, and keep the fault that the deletion should remove.
func (d *decision) checkMirrorDeletion(t *Topic, row DeleteTopic) error {
	if t.MirroredBy() == "" {
		return nil
	}
	if t.Name == kafkaproto.TransactionsTopic && row.ID == t.ID { // the link drops it after a promotion, and its successor has another id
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
