package broker

// AlterReplicaLogDirs (key 34): moves replicas between this broker's log directories (KIP-113)
//
// Versions: 0-2. Kafka 4 has removed version 0. It is kept for old clients.
//
// Behaviour:
//   - The response confirms that a move has started, and DescribeLogDirs shows its progress. For a duplicate partition,
//     the last entry wins.
//   - A replica that is not on this broker gets REPLICA_NOT_AVAILABLE, and an unknown partition
//     UNKNOWN_TOPIC_OR_PARTITION. In both cases the directory is remembered, and is used if the replica is assigned
//     later.
//   - An unknown topic whose name is too long for Kafka's directory names gets INVALID_TOPIC_EXCEPTION.
//   - As in Kafka, no move starts while any log directory is offline.
//   - replica.alter.log.dirs.io.max.bytes.per.second limits the combined rate of all moves.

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
	denied, image := r.authorize(alterCluster, clusterResource), s.quorum.Image()
	if denied == nil && r.conn.options.Gateway != nil {
		denied = errNotByGateway
	}
	at := map[string]int{} // index of each topic in the response
	for i := range req.Dirs {
		for j := range req.Dirs[i].Topics {
			t := &req.Dirs[i].Topics[j]
			index, ok := at[t.Topic]
			if !ok {
				index = len(resp.Topics)
				at[t.Topic] = index
				topic := kmsg.NewAlterReplicaLogDirsResponseTopic()
				topic.Topic = t.Topic
				resp.Topics = append(resp.Topics, topic)
			}
			topic := &resp.Topics[index]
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

// moveReplica starts a move. An unknown partition is an error, but it will be created in dir if it is assigned to this
// broker later.
func (s *Server) moveReplica(image *controller.Image, topic string, partition int32, dir string) error {
	t, exists := image.Topic(topic)
	if !exists && nameTooLongToMove(topic, partition) {
		return kafkaproto.ErrInvalidTopicException
	}
	err := s.partitions.MoveReplica(topic, kafkaproto.PartitionID(partition), dir)
	if errors.Is(err, kafkaproto.ErrReplicaNotAvailable) && (!exists || !hasPartition(t, partition)) {
		return kafkaproto.ErrUnknownTopicOrPartition
	}
	return err
}

// nameTooLongToMove reports whether Kafka would reject the move because its temporary directory name,
// "TOPIC-PARTITION.UUID-future", exceeds 255 characters. StreamBus has no such directories, so it applies the rule only
// to topics that do not exist.
func nameTooLongToMove(topic string, partition int32) bool {
	return len(topic)+len("-")+len(strconv.Itoa(int(partition)))+len(".")+32+len("-future") > 255
}
