package broker

// DescribeLogDirs (key 35): returns the size of this broker's replicas, by log directory (KIP-113)
//
// Versions: 0-5. Total and usable disk space (KIP-827) from 4, whether cordoned.log.dirs lists the directory (KIP-1066)
// from 5. Kafka 4 has removed version 0. It is kept for old clients.
//
// Behaviour:
//   - A null topic list selects all topics. Partitions without a replica on this broker are omitted.
//   - The offset lag is the distance from a replica's log end offset to the high watermark that it knows. For a future
//     replica (AlterReplicaLogDirs), it is the distance to the current replica.
//   - A directory that has failed or could not be opened has an error and no topics.
//   - From version 2 on, private tagged fields report each replica's written and flushed offsets. On request, two more
//     report a directory's total size and its imported segments.
//   - Another tagged field carries the requests of `streambus import back`; see extensions.go.

import (
	"encoding/binary"
	"slices"

	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/streambus/streambus/controller"
	"github.com/streambus/streambus/kafkaproto"
	"github.com/streambus/streambus/log"
	"github.com/streambus/streambus/partition"
)

func handleDescribeLogDirs(s *Server, r *request) {
	req := r.req.(*kmsg.DescribeLogDirsRequest)
	resp := kmsg.NewPtrDescribeLogDirsResponse()
	sized := kafkaproto.HasTag(&req.UnknownTags, kafkaproto.TagDirSize)
	for _, d := range s.partitions.Dirs() {
		dir := kmsg.NewDescribeLogDirsResponseDir()
		dir.Topics = []kmsg.DescribeLogDirsResponseDirTopic{}
		dir.Dir, dir.IsCordoned = d.Absolute(), s.partitions.Cordoned(d)
		if err := d.Failed(); err != nil {
			dir.ErrorCode = kafkaproto.Code(err)
		} else {
			if free, total, err := s.env.FS.Usage(d.Path); err == nil {
				dir.UsableBytes, dir.TotalBytes = int64(free), int64(total)
			}
			dir.Topics = append(dir.Topics, s.sizes(d, s.quorum.Image(), req.Topics)...)
			if sized {
				dir.UnknownTags.Set(kafkaproto.TagDirSize, kafkaproto.AppendInt64s(nil, d.Engine.Stats().Size))
			}
			if kafkaproto.HasTag(&req.UnknownTags, kafkaproto.TagDirImported) {
				tagImported(&dir.UnknownTags, d.Engine)
			}
		}
		resp.Dirs = append(resp.Dirs, dir)
	}
	s.servePrivateCall(r, resp)
	r.reply(resp)
}

func tagImported(tags *kmsg.Tags, e *log.Engine) {
	s, held := e.Linked()
	unfinished := int64(0)
	if held {
		unfinished = 1
	}
	if s.Files > 0 || held {
		tags.Set(kafkaproto.TagDirImported, kafkaproto.AppendInt64s(nil, int64(s.Files), int64(s.UncheckedFiles), s.UncheckedBytes, int64(s.DamagedFiles), unfinished))
	}
}

// sizes lists the requested replicas in a directory, or all of them if requested is nil.
func (s *Server) sizes(d *partition.Dir, image *controller.Image, requested []kmsg.DescribeLogDirsRequestTopic) []kmsg.DescribeLogDirsResponseDirTopic {
	var out []kmsg.DescribeLogDirsResponseDirTopic
	add := func(t *controller.Topic, wanted func(int32) bool) {
		topic := kmsg.NewDescribeLogDirsResponseDirTopic()
		topic.Topic = t.Name
		for i := range t.Partitions {
			if !wanted(int32(i)) {
				continue
			}
			replica, err := s.partitions.Partition(kafkaproto.TopicPartition{Topic: t.ID, Partition: kafkaproto.PartitionID(i)})
			if err != nil {
				continue
			}
			if replica.Dir() == d {
				topic.Partitions = append(topic.Partitions, replicaIn(int32(i), replica.Status(), replica.Size()))
			} else if to, size, lag, ok := replica.Moving(); ok && to == d {
				future := kmsg.NewDescribeLogDirsResponseDirTopicPartition()
				future.Partition, future.Size, future.OffsetLag, future.IsFuture = int32(i), size, lag, true
				topic.Partitions = append(topic.Partitions, future)
			}
		}
		if len(topic.Partitions) > 0 {
			out = append(out, topic)
		}
	}
	if requested == nil {
		for t := range image.Topics() {
			add(t, func(int32) bool { return true })
		}
		return out
	}
	wanted := map[string][]int32{}
	for i := range requested {
		wanted[requested[i].Topic] = append(wanted[requested[i].Topic], requested[i].Partitions...)
	}
	for i := range requested {
		partitions, left := wanted[requested[i].Topic]
		if t, ok := image.Topic(requested[i].Topic); ok && left {
			slices.Sort(partitions)
			add(t, func(n int32) bool {
				_, found := slices.BinarySearch(partitions, n)
				return found
			})
		}
		delete(wanted, requested[i].Topic) // a duplicate topic is listed once
	}
	return out
}

func replicaIn(n int32, at partition.Status, size int64) kmsg.DescribeLogDirsResponseDirTopicPartition {
	p := kmsg.NewDescribeLogDirsResponseDirTopicPartition()
	p.Partition, p.Size, p.OffsetLag = n, size, max(0, int64(at.HighWatermark-at.End))
	p.UnknownTags.Set(kafkaproto.TagReplicaWritten, binary.BigEndian.AppendUint64(nil, uint64(at.Written)))
	p.UnknownTags.Set(kafkaproto.TagReplicaFlushed, binary.BigEndian.AppendUint64(nil, uint64(at.Flushed)))
	return p
}
