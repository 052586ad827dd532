package operations

import (
	"context"
	"errors"
	"fmt"

	"github.com/twmb/franz-go/pkg/kadm"
)

// CommitOffsets commits a group's offsets without joining it (OffsetCommit, key 8). offsets has the next offset to read, by topic and
// partition. The broker rejects the commit while the group has members.
func CommitOffsets(ctx context.Context, t Target, group string, offsets map[string]map[int32]int64) error {
	admin, done, err := t.admin(ctx)
	if err != nil {
		return err
	}
	defer done()
	ctx, cancel := context.WithTimeout(ctx, t.timeout())
	defer cancel()
	commit := kadm.Offsets{}
	for topic, partitions := range offsets {
		for partition, offset := range partitions {
			commit.Add(kadm.Offset{Topic: topic, Partition: partition, At: offset, LeaderEpoch: -1})
		}
	}
	responses, err := admin.CommitOffsets(ctx, group, commit)
	if err != nil {
		return fmt.Errorf("commit offsets of group %s: %w", group, err)
	}
	var errs []error
	responses.Each(func(a kadm.OffsetResponse) {
		if a.Err != nil {
			errs = append(errs, fmt.Errorf("commit offset of group %s, %s:%d: %w", group, a.Topic, a.Partition, a.Err))
		}
	})
	return errors.Join(errs...)
}
