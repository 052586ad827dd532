package broker

// DescribeLogDirs (key 35): the size of this broker's replicas by data directory (KIP-113)
//
// Versions: 0-5. Kafka rejects version 0 since 4.0; it is kept for old clients. Size and free space of the disk (KIP-827) from 4.
//
// Behaviour:
//   - Null topics mean all. Topics and partitions that are not on this broker are omitted.
//   - The lag is how far a replica's log is behind the high watermark that it knows of. A future replica, which AlterReplicaLogDirs
//     moves into a directory, has its distance from the replica itself.
//   - A directory that has failed or could not be opened has an error and no topics.
//   - Two tagged fields of StreamBus's own tell how far a replica is written and flushed, from version 2 on, the first with tagged fields.
//     A third one has the size of a whole directory, and a fourth its imported segments, on request.
//   - Another one carries the queries of `streambus import back`. See extensions.go.
//   - Version 5 says whether cordoned.log.dirs names a directory (KIP-1066).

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

// sizes lists the replicas in a directory, of all topics if asked is nil.
func (s *Server) sizes(d *partition.Dir, image *controller.Image, asked []kmsg.DescribeLogDirsRequestTopic) []kmsg.DescribeLogDirsResponseDirTopic {
	var out []kmsg.DescribeLogDirsResponseDirTopic
	add := func(t *controller.Topic, wanted func(int32) bool) {
		topic := kmsg.NewDescribeLogDirsResponseDirTopic()
		topic.Topic = t.Name
		for i := range t.Partitions {
			if !wanted(int32(i)) {
				continue
			}
			here, err := s.partitions.Partition(kafkaproto.TopicPartition{Topic: t.ID, Partition: kafkaproto.PartitionID(i)})
			if err != nil {
				continue
			}
			if here.Dir() == d {
				topic.Partitions = append(topic.Partitions, replicaIn(int32(i), here.Status(), here.Size()))
			} else if to, size, lag, ok := here.Moving(); ok && to == d {
				future := kmsg.NewDescribeLogDirsResponseDirTopicPartition()
				future.Partition, future.Size, future.OffsetLag, future.IsFuture = int32(i), size, lag, true
				topic.Partitions = append(topic.Partitions, future)
			}
		}
		if len(topic.Partitions) > 0 {
			out = append(out, topic)
		}
	}
	if asked == nil {
		for t := range image.Topics() {
			add(t, func(int32) bool { return true })
		}
		return out
	}
	wanted := map[string][]int32{}
	for i := range asked {
		wanted[asked[i].Topic] = append(wanted[asked[i].Topic], asked[i].Partitions...)
	}
	for i := range asked {
		partitions, left := wanted[asked[i].Topic]
		if t, ok := image.Topic(asked[i].Topic); ok && left {
			slices.Sort(partitions)
			add(t, func(n int32) bool {
				_, found := slices.BinarySearch(partitions, n)
				return found
			})
		}
		delete(wanted, asked[i].Topic) // named twice, it is answered once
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
