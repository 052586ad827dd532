package broker

import (
	"errors"

	"github.com/streambus/streambus/controller"
	"github.com/streambus/streambus/kafkaproto"
)

// wantsLeader says whether the answer to a fetch names the current leader beside an error (KIP-951).
func wantsLeader(err error) bool {
	return errors.Is(err, kafkaproto.ErrNotLeaderOrFollower) || errors.Is(err, kafkaproto.ErrFencedLeaderEpoch)
}

// newLeader returns the leader to name beside such an error. id and epoch are what the partition said. If id is negative, the metadata
// decides. The result is -1 if there is no leader.
func (s *Server) newLeader(image *controller.Image, key sessionKey, id int32, epoch kafkaproto.LeaderEpoch) (int32, kafkaproto.LeaderEpoch) {
	if image.Standby() != nil || epoch-epochIn(image, key) >= controller.MirrorEpochGap/2 {
		return -1, kafkaproto.NoLeaderEpoch // see standby.go; a partition learns before the image that its cluster has become a standby
	}
	if id < 0 {
		topic, err := findTopic(image, key)
		if err != nil || !hasPartition(topic, key.partition) {
			return -1, kafkaproto.NoLeaderEpoch
		}
		p := topic.Partitions[key.partition]
		id, epoch = p.Leader, p.LeaderEpoch
	}
	if id == s.nodeID && s.partitions.LeaseExpired() { // it may have been replaced
		return -1, kafkaproto.NoLeaderEpoch
	}
	return id, epoch
}

// epochIn returns the leader epoch of a partition, 0 if the image lacks it.
func epochIn(image *controller.Image, key sessionKey) kafkaproto.LeaderEpoch {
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
