package changes

import (
	"cmp"

	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/streambus/streambus/controller"
)

func (l *List) deleteGroups(resp *kmsg.DeleteGroupsResponse) {
	for _, g := range resp.Groups {
		l.add(g.Group, g.ErrorCode, "")
	}
}

func (l *List) leaveGroup(req *kmsg.LeaveGroupRequest, resp *kmsg.LeaveGroupResponse) {
	group := names(req.Group)
	if resp.ErrorCode != 0 {
		l.add(group, resp.ErrorCode, "")
	}
	for _, m := range resp.Members {
		l.add(group, m.ErrorCode, "remove member %q", names(textOr(m.InstanceID, m.MemberID)))
	}
}

// offsetCommit matches topics by ID as well as by name, because each request version has only one of them.
func (l *List) offsetCommit(req *kmsg.OffsetCommitRequest, resp *kmsg.OffsetCommitResponse, image *controller.Image) {
	name := func(topic string, id [16]byte) string {
		if topic == "" {
			if t, ok := image.TopicByID(id); ok {
				return t.Name
			}
		}
		return topic
	}
	codes := outcomes[partition]{}
	for _, t := range resp.Topics {
		for _, p := range t.Partitions {
			codes.set(partition{name(t.Topic, t.TopicID), p.Partition}, p.ErrorCode)
		}
	}
	for _, t := range req.Topics {
		topic := name(t.Topic, t.TopicID)
		resource := names(req.Group, topic)
		for _, p := range t.Partitions {
			l.add(resource, codes[partition{topic, p.Partition}], "partition %d offset %d", p.Partition, p.Offset)
		}
	}
}

func (l *List) offsetDelete(req *kmsg.OffsetDeleteRequest, resp *kmsg.OffsetDeleteResponse) {
	codes := outcomes[partition]{}
	for _, t := range resp.Topics {
		for _, p := range t.Partitions {
			codes.set(partition{t.Topic, p.Partition}, p.ErrorCode)
		}
	}
	for _, t := range req.Topics {
		resource := names(req.Group, t.Topic)
		for _, p := range t.Partitions {
			l.add(resource, cmp.Or(resp.ErrorCode, codes[partition{t.Topic, p.Partition}]), "partition %d", p.Partition)
		}
	}
}

func (l *List) alterShareGroupOffsets(req *kmsg.AlterShareGroupOffsetsRequest, resp *kmsg.AlterShareGroupOffsetsResponse) {
	codes := outcomes[partition]{}
	for _, t := range resp.Topics {
		for _, p := range t.Partitions {
			codes.set(partition{t.Topic, p.Partition}, p.ErrorCode)
		}
	}
	for _, t := range req.Topics {
		resource := names(req.GroupID, t.Topic)
		for _, p := range t.Partitions {
			l.add(resource, cmp.Or(resp.ErrorCode, codes[partition{t.Topic, p.Partition}]), "partition %d offset %d", p.Partition, p.StartOffset)
		}
	}
}

func (l *List) deleteShareGroupOffsets(req *kmsg.DeleteShareGroupOffsetsRequest, resp *kmsg.DeleteShareGroupOffsetsResponse) {
	codes := outcomes[string]{}
	for _, t := range resp.Topics {
		codes.set(t.Topic, t.ErrorCode)
	}
	for _, t := range req.Topics {
		l.add(names(req.GroupID, t.Topic), cmp.Or(resp.ErrorCode, codes[t.Topic]), "")
	}
}
