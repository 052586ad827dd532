package broker

// AlterReplicaLogDirs (key 34): moves replicas of this broker to other data directories (KIP-113)
//
// Versions: 0-2. Kafka rejects version 0 since 4.0; it is kept for old clients.
//
// Behaviour:
//   - The response confirms that a move has started; DescribeLogDirs shows its progress. For a duplicate partition, the last entry wins.
//   - A replica that is not on this broker is REPLICA_NOT_AVAILABLE, and a partition that does not exist UNKNOWN_TOPIC_OR_PARTITION. Both
//     are remembered: if the replica is assigned later, it is created in that directory. Names that are too long for Kafka's directories
//     are INVALID_TOPIC_EXCEPTION.
//   - As in Kafka no move begins while any directory is offline.
//   - The combined rate of all moves is limited by replica.alter.log.dirs.io.max.bytes.per.second.

import (
	"errors"
	"strconv"

	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/streambus/streambus/controller"
	"github.com/streambus/streambus/kafkaproto"
)

func handleAlterReplicaLogDirs(s *Server, r *request) {
	req := r.req.(*kmsg.AlterReplicaLogDirsRequest)
	resp := kmsg.NewPtrAlterReplicaLogDirsResponse()
	denied, image := r.authorize(alterCluster, theCluster), s.quorum.Image()
	if denied == nil && r.conn.options.Gateway != nil {
		denied = errNotByGateway
	}
	at := map[string]int{} // topics' places in the answer
	for i := range req.Dirs {
		for j := range req.Dirs[i].Topics {
			t := &req.Dirs[i].Topics[j]
			place, ok := at[t.Topic]
			if !ok {
				place = len(resp.Topics)
				at[t.Topic] = place
				topic := kmsg.NewAlterReplicaLogDirsResponseTopic()
				topic.Topic = t.Topic
				resp.Topics = append(resp.Topics, topic)
			}
			topic := &resp.Topics[place]
			for _, n := range t.Partitions {
				p := kmsg.NewAlterReplicaLogDirsResponseTopicPartition()
				p.Partition = n
				err := denied
				if err == nil {
					err = s.moveReplica(image, t.Topic, n, req.Dirs[i].Dir)
				}
				p.ErrorCode = kafkaproto.Code(err)
				topic.Partitions = append(topic.Partitions, p)
			}
		}
	}
	r.reply(resp)
}

// moveReplica begins a move. What the metadata does not know is an error, but will be made in that directory should it come.
func (s *Server) moveReplica(image *controller.Image, topic string, partition int32, dir string) error {
	t, exists := image.Topic(topic)
	if !exists && unmovable(topic, partition) {
		return kafkaproto.ErrInvalidTopicException
	}
	err := s.partitions.MoveReplica(topic, kafkaproto.PartitionID(partition), dir)
	if errors.Is(err, kafkaproto.ErrReplicaNotAvailable) && (!exists || !hasPartition(t, partition)) {
		return kafkaproto.ErrUnknownTopicOrPartition
	}
	return err
}

// unmovable says whether Kafka refuses to move a replica because of its name: "TOPIC-PARTITION.UUID-future", its directory while it
// moves, must fit into 255 characters. Here directories have other names, so only topics that do not exist are refused.
func unmovable(topic string, partition int32) bool {
	return len(topic)+len("-")+len(strconv.Itoa(int(partition)))+len(".")+32+len("-future") > 255
}
