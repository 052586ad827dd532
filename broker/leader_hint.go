package broker

import (
	"errors"

	"github.com/streambus/streambus/controller"
	"github.com/streambus/streambus/kafkaproto"
)

// needsLeaderHint reports whether a fetch response includes the current leader along with this error (KIP-951).
func needsLeaderHint(err error) bool {
	return errors.Is(err, kafkaproto.ErrNotLeaderOrFollower) || errors.Is(err, kafkaproto.ErrFencedLeaderEpoch)
}

// leaderHint returns the leader hint for such an error, or -1 if no hint can be given. id and epoch come from the
// partition. If id is negative, the metadata image is used instead.
func (s *Server) leaderHint(image *controller.Image, key partitionKey, id int32, epoch kafkaproto.LeaderEpoch) (int32, kafkaproto.LeaderEpoch) {
	if image.Standby() != nil || epoch-epochIn(image, key) >= controller.MirrorEpochGap/2 {
		// Clients must not learn a standby's leader epochs (standby.go). The epoch gap detects a partition that already
		// knows that its cluster has become a standby, before the image does.
		return -1, kafkaproto.NoLeaderEpoch
	}
	if id < 0 {
		topic, err := findTopic(image, key)
		if err != nil || !hasPartition(topic, key.partition) {
			return -1, kafkaproto.NoLeaderEpoch
		}
		p := topic.Partitions[key.partition]
		id, epoch = p.Leader, p.LeaderEpoch
	}
	if id == s.nodeID && s.partitions.LeaseExpired() { // this broker may have been replaced as leader
		return -1, kafkaproto.NoLeaderEpoch
	}
	return id, epoch
}

// epochIn returns the leader epoch of a partition, 0 if the image lacks it.
func epochIn(image *controller.Image, key partitionKey) kafkaproto.LeaderEpoch {
	if topic, err := findTopic(image, key); err == nil && hasPartition(topic, key.partition) {
		return topic.Partitions[key.partition].LeaderEpoch
	}
	return 0
}

// endpoint returns a broker's address on the client's listener, and its rack.
func endpoint(t topology, id int32) (controller.Listener, *string, bool) {
	b, ok := t.image.Broker(id)
	if !ok {
		return controller.Listener{}, nil, false
	}
	l, ok := t.address(b)
	return l, b.Rack, ok
}
