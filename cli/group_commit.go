package cli

import (
	"context"
	"errors"
	"fmt"

	"github.com/twmb/franz-go/pkg/kadm"
)

// CommitOffsets commits offsets of a group as nobody who is in it (OffsetCommit, key 8), by topic and partition: those of the next records. The
// broker refuses it while the group has members.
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
	answers, err := admin.CommitOffsets(ctx, group, commit)
	if err != nil {
		return fmt.Errorf("commit offsets of group %s: %w", group, err)
	}
	var errs []error
	answers.Each(func(a kadm.OffsetResponse) {
		if a.Err != nil {
			errs = append(errs, fmt.Errorf("commit offset of group %s, %s:%d: %w", group, a.Topic, a.Partition, a.Err))
		}
	})
	return errors.Join(errs...)
}
