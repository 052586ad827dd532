package link

// For the share groups of an unpaired source, only start offsets are copied, because no client request returns the
// state of the records above them. Those records are delivered again after a switchover.

import (
	"context"
	"errors"

	"github.com/streambus/streambus/groups"
	"github.com/streambus/streambus/groups/share"
	"github.com/streambus/streambus/kafkaproto"
)

// commitShareOffsets is commitOffsets for share groups.
func (s *Service) commitShareOffsets(ctx context.Context, r *request) (any, error) {
	n, ok := s.Groups.Partitions()
	if !ok {
		return nil, kafkaproto.ErrCoordinatorNotAvailable
	}
	if s.CreateShareStateTopic != nil {
		s.CreateShareStateTopic()
	}
	return s.commitGroups(r, func(group string, rows []groups.CommitOffset) error {
		in := share.AlterOffsets{Group: group, IsCopy: true}
		for i, row := range rows {
			if i == 0 || rows[i-1].Topic != row.Topic {
				in.Topics = append(in.Topics, share.TopicOffsets{Name: row.Topic})
			}
			t := &in.Topics[len(in.Topics)-1]
			t.Partitions = append(t.Partitions, share.PartitionOffset{Partition: int32(row.Partition), Start: row.Offset})
		}
		altered, err := await[[]share.AlteredTopic](ctx, func(done func(any, error)) {
			s.Groups.Submit(kafkaproto.CoordinatorPartition(group, n), in, done)
		})
		for _, t := range altered {
			for _, p := range t.Partitions {
				err = errors.Join(err, wrapError(topicPartition{Topic: t.Name, Partition: p.Partition}.String(), p.Err))
			}
		}
		return err
	}), nil
}
