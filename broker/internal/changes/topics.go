package changes

import (
	"cmp"

	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/streambus/streambus/kafkaproto"
)

func (l *List) createTopics(req *kmsg.CreateTopicsRequest, resp *kmsg.CreateTopicsResponse) {
	l.DryRun = req.ValidateOnly
	results := map[string]kmsg.CreateTopicsResponseTopic{}
	for _, t := range resp.Topics {
		results[t.Topic] = t
	}
	for _, t := range req.Topics {
		result := results[t.Topic]
		var settings []setting
		for _, c := range t.Configs {
			settings = append(settings, setting{name: c.Name, value: c.Value})
		}
		resource := configNames(t.Topic, settings)
		// The request has -1 for a default. The response has -1 if creation failed or the client may not describe the
		// topic.
		l.add(resource, result.ErrorCode, "partitions=%d replication.factor=%d",
			max(t.NumPartitions, result.NumPartitions), max(t.ReplicationFactor, result.ReplicationFactor))
		l.settings(resource, result.ErrorCode, kmsg.ConfigResourceTypeTopic, settings)
	}
}

// deleteTopics reads the response, which has the names of topics that were deleted by id.
func (l *List) deleteTopics(resp *kmsg.DeleteTopicsResponse) {
	for _, t := range resp.Topics {
		if t.TopicID == [16]byte{} {
			l.add(textOr(t.Topic, ""), t.ErrorCode, "")
		} else {
			l.add(textOr(t.Topic, ""), t.ErrorCode, "id=%v", kafkaproto.TopicID(t.TopicID))
		}
	}
}

func (l *List) createPartitions(req *kmsg.CreatePartitionsRequest, resp *kmsg.CreatePartitionsResponse) {
	l.DryRun = req.ValidateOnly
	codes := outcomes[string]{}
	for _, t := range resp.Topics {
		codes.set(t.Topic, t.ErrorCode)
	}
	for _, t := range req.Topics {
		l.add(t.Topic, codes[t.Topic], "partitions=%d", t.Count)
	}
}

func (l *List) deleteRecords(req *kmsg.DeleteRecordsRequest, resp *kmsg.DeleteRecordsResponse) {
	requested := map[partition]int64{}
	for _, t := range req.Topics {
		for _, p := range t.Partitions {
			requested[partition{t.Topic, p.Partition}] = p.Offset
		}
	}
	for _, t := range resp.Topics {
		for _, p := range t.Partitions {
			l.add(t.Topic, p.ErrorCode, "partition %d before offset %d", p.Partition, max(p.LowWatermark, requested[partition{t.Topic, p.Partition}]))
		}
	}
}

// electLeaders reads the response, because a request for all partitions names none.
func (l *List) electLeaders(req *kmsg.ElectLeadersRequest, resp *kmsg.ElectLeadersResponse) {
	kind := "preferred"
	if req.ElectionType != 0 {
		kind = "unclean"
	}
	for _, t := range resp.Topics {
		for _, p := range t.Partitions {
			l.add(t.Topic, cmp.Or(resp.ErrorCode, p.ErrorCode), "partition %d %s", p.Partition, kind)
		}
	}
	if len(l.Changes) == 0 {
		l.add("", resp.ErrorCode, "%s, no partitions", kind)
	}
}

func (l *List) alterPartitionAssignments(req *kmsg.AlterPartitionAssignmentsRequest, resp *kmsg.AlterPartitionAssignmentsResponse) {
	codes := outcomes[partition]{}
	for _, t := range resp.Topics {
		for _, p := range t.Partitions {
			codes.set(partition{t.Topic, p.Partition}, p.ErrorCode)
		}
	}
	for _, t := range req.Topics {
		for _, p := range t.Partitions {
			code := cmp.Or(resp.ErrorCode, codes[partition{t.Topic, p.Partition}])
			if p.Replicas == nil {
				l.add(t.Topic, code, "partition %d cancel", p.Partition)
			} else {
				l.add(t.Topic, code, "partition %d replicas %v", p.Partition, p.Replicas)
			}
		}
	}
}

func (l *List) alterReplicaLogDirs(req *kmsg.AlterReplicaLogDirsRequest, resp *kmsg.AlterReplicaLogDirsResponse) {
	codes := outcomes[partition]{}
	for _, t := range resp.Topics {
		for _, p := range t.Partitions {
			codes.set(partition{t.Topic, p.Partition}, p.ErrorCode)
		}
	}
	for _, d := range req.Dirs {
		dir := names(d.Dir)
		for _, t := range d.Topics {
			for _, p := range t.Partitions {
				l.add(t.Topic, codes[partition{t.Topic, p}], "partition %d to %q", p, dir)
			}
		}
	}
}

func (l *List) writeTxnMarkers(req *kmsg.WriteTxnMarkersRequest, resp *kmsg.WriteTxnMarkersResponse) {
	commits := map[int64]bool{}
	for _, m := range req.Markers {
		commits[m.ProducerID] = m.Committed
	}
	for _, m := range resp.Markers {
		verb := "abort"
		if commits[m.ProducerID] {
			verb = "commit"
		}
		for _, t := range m.Topics {
			for _, p := range t.Partitions {
				l.add(t.Topic, p.ErrorCode, "partition %d %s producer %d", p.Partition, verb, m.ProducerID)
			}
		}
	}
}
