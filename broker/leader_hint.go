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
	if id >= 0 {
		return id, epoch
	}
	topic, err := findTopic(image, key)
	if err != nil || key.partition < 0 || int(key.partition) >= len(topic.Partitions) {
		return -1, kafkaproto.NoLeaderEpoch
	}
	p := topic.Partitions[key.partition]
	return p.Leader, p.LeaderEpoch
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
