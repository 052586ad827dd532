package operations

import (
	"context"
	"errors"
	"fmt"

	"github.com/twmb/franz-go/pkg/kadm"
)

// DeleteGroupsOptions names what to delete.
type DeleteGroupsOptions struct {
	Groups   []string
	IfExists bool // a group that does not exist is not an error
}

// DeletedGroups are the names of the deleted groups, in the order of the request.
type DeletedGroups struct {
	Deleted []string `json:"deleted"`
	Missing []string `json:"missing,omitempty"` // only with IfExists
}

// DeleteGroups deletes groups without members (DeleteGroups, key 42). If some fail, it returns the others and an error that joins the
// reasons.
func DeleteGroups(ctx context.Context, t Target, o DeleteGroupsOptions) (*DeletedGroups, error) {
	admin, done, err := t.admin(ctx)
	if err != nil {
		return nil, err
	}
	defer done()
	ctx, cancel := context.WithTimeout(ctx, t.timeout())
	defer cancel()
	names := Distinct(o.Groups)
	responses, err := admin.DeleteGroups(ctx, Distinct(names)...)
	d := &DeletedGroups{Deleted: []string{}}
	var errs []error
	for _, name := range names {
		a, found := responses[name]
		switch {
		case !found:
			errs = append(errs, fmt.Errorf("delete group %s: %w", name, orMissing(shardError(err))))
		case a.Err == nil:
			d.Deleted = append(d.Deleted, name)
		case o.IfExists && groupMissing(a.Err):
			d.Missing = append(d.Missing, name)
		default:
			errs = append(errs, fmt.Errorf("delete group %s: %w", name, a.Err))
		}
	}
	return d, errors.Join(errs...)
}

// DeletedOffsets lists the partitions whose offsets were deleted from a group.
type DeletedOffsets struct {
	Group   string          `json:"group"`
	Offsets []DeletedOffset `json:"offsets"`
}

// DeletedOffset is one partition; Error is empty if it no longer has a committed offset.
type DeletedOffset struct {
	Topic     string `json:"topic"`
	Partition int32  `json:"partition"`
	Error     string `json:"error,omitempty"`
}

// DeleteGroupOffsets deletes committed offsets of a group (OffsetDelete, key 47). The broker rejects topics that members of the group are
// subscribed to. Share group offsets are deleted only for whole topics (DeleteShareGroupOffsets, key 92). If some partitions fail, it
// returns the others and an error that joins the reasons.
func DeleteGroupOffsets(ctx context.Context, t Target, group string, selections []PartitionSelection) (*DeletedOffsets, error) {
	admin, done, err := t.admin(ctx)
	if err != nil {
		return nil, err
	}
	defer done()
	ctx, cancel := context.WithTimeout(ctx, t.timeout())
	defer cancel()
	partitions, missing := partitionsOf(ctx, admin, selections)
	if len(partitions) == 0 {
		return nil, missing
	}
	responses, err := admin.DeleteOffsets(ctx, group, topicsSet(partitions))
	if groupMissing(err) && clusterSupportsAPI(ctx, admin, shareGroupDescribeKey) {
		return deleteShareOffsets(ctx, admin, group, selections)
	}
	if err != nil {
		return nil, fmt.Errorf("delete offsets of group %s: %w", group, err)
	}
	return deletedOffsets(group, partitions, responses, missing)
}

func deletedOffsets(group string, partitions []topicPartition, responses kadm.DeleteOffsetsResponses, missing error) (*DeletedOffsets, error) {
	d := &DeletedOffsets{Group: group, Offsets: []DeletedOffset{}}
	errs := []error{missing}
	for _, p := range partitions {
		row := DeletedOffset{Topic: p.topic, Partition: p.partition}
		err, found := responses.Lookup(p.topic, p.partition)
		if !found {
			err = orMissing(nil)
		}
		if err != nil {
			row.Error = oneLine(err.Error())
			errs = append(errs, fmt.Errorf("delete offset of group %s, %v: %w", group, p, err))
		}
		d.Offsets = append(d.Offsets, row)
	}
	return d, errors.Join(errs...)
}
