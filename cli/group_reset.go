package cli

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"slices"
	"time"

	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kgo"
)

// ResetOffsetsOptions says which offsets of which groups to change, and how.
type ResetOffsetsOptions struct {
	Groups    []string
	AllGroups bool // every classic, consumer and streams group; excludes Groups
	Topics    []PartitionSelection
	AllTopics bool // all partitions that a group has committed offsets of; excludes Topics
	To        ResetTo
	Execute   bool // commit the new offsets; otherwise only plan them
}

// OffsetReset is a plan or, if it was executed, its result. Offsets are sorted by group, topic and partition.
type OffsetReset struct {
	Executed bool          `json:"executed"`
	Offsets  []ResetOffset `json:"offsets"`

	oneGroup bool
}

// ResetOffset is one partition's new offset.
type ResetOffset struct {
	Group     string `json:"group"`
	Topic     string `json:"topic"`
	Partition int32  `json:"partition"`
	Before    *int64 `json:"before"` // null: nothing was committed
	Offset    int64  `json:"offset"`
	Warning   string `json:"warning,omitempty"` // why it differs from the offset that was asked for
}

// WriteTable prints one line for each partition.
func (r *OffsetReset) WriteTable(w io.Writer) error {
	t := NewTableWriter(w, "GROUP", "TOPIC", "PARTITION", "BEFORE", "NEW-OFFSET")
	for _, o := range r.Offsets {
		t.Row(o.Group, o.Topic, o.Partition, orMinus(o.Before), o.Offset)
	}
	return t.Flush()
}

// Warnings returns the warnings of all partitions.
func (r *OffsetReset) Warnings() []string {
	var list []string
	for _, o := range r.Offsets {
		if o.Warning != "" {
			list = append(list, fmt.Sprintf("%s:%d: %s", o.Topic, o.Partition, o.Warning))
		}
	}
	return list
}

// ResetOffsets plans new offsets of groups and, with Execute, commits them. As in kafka-consumer-groups, a group with members is
// refused, and a group that does not exist is created. If some groups fail, it returns the others and an error that joins the
// reasons.
func ResetOffsets(ctx context.Context, t Target, o ResetOffsetsOptions) (*OffsetReset, error) {
	scenario, err := o.check(time.Now())
	if err != nil {
		return nil, err
	}
	client, done, err := t.open(ctx, kgo.RetryTimeout(t.timeout()))
	if err != nil {
		return nil, err
	}
	defer done()
	ctx, cancel := context.WithTimeout(ctx, t.timeout())
	defer cancel()
	groups, listErr := distinct(o.Groups), error(nil)
	if o.AllGroups {
		groups, listErr = groupNames(ctx, client, "classic", "consumer", "streams")
	}
	r := &OffsetReset{Executed: o.Execute, Offsets: []ResetOffset{}, oneGroup: len(groups) == 1 && !o.AllGroups}
	errs := []error{listErr}
	plan := &resetPlan{client: client, admin: kadm.NewClient(client), o: o, scenario: scenario}
	for _, group := range groups {
		rows, err := plan.reset(ctx, group)
		if err != nil {
			errs = append(errs, prefixed("reset offsets of group "+group, err))
		}
		r.Offsets = append(r.Offsets, rows...)
	}
	if err = errors.Join(errs...); err != nil && len(r.Offsets) == 0 {
		return nil, err
	}
	slices.SortFunc(r.Offsets, func(a, b ResetOffset) int {
		return cmp.Or(cmp.Compare(a.Group, b.Group), cmp.Compare(a.Topic, b.Topic), cmp.Compare(a.Partition, b.Partition))
	})
	return r, err
}

// prefixed adds what was attempted to each of the errors that are joined in err.
func prefixed(what string, err error) error {
	joined, ok := err.(interface{ Unwrap() []error })
	if !ok {
		return fmt.Errorf("%s: %w", what, err)
	}
	var list []error
	for _, e := range joined.Unwrap() {
		list = append(list, prefixed(what, e))
	}
	return errors.Join(list...)
}

func (o *ResetOffsetsOptions) check(now time.Time) (resetScenario, error) {
	if o.AllGroups == (len(o.Groups) > 0) {
		return resetScenario{}, usagef("specify the groups, or --all-groups")
	}
	s, err := o.To.scenario(now, len(distinct(o.Groups)) == 1, o.Groups)
	if err != nil {
		return s, err
	}
	scopes := 0
	if o.AllTopics {
		scopes++
	}
	if len(o.Topics) > 0 {
		scopes++
	}
	switch {
	case s.kind == resetToFile && scopes > 0:
		return s, usagef("--from-file cannot be combined with --topic or --all-topics")
	case s.kind != resetToFile && scopes != 1:
		return s, usagef("specify exactly one of --topic, --all-topics")
	}
	return s, nil
}

// resetPlan has what the resets of all groups need.
type resetPlan struct {
	client   *kgo.Client
	admin    *kadm.Client
	o        ResetOffsetsOptions
	scenario resetScenario
}

func (p *resetPlan) reset(ctx context.Context, group string) ([]ResetOffset, error) {
	kind, err := p.inactive(ctx, group)
	if err != nil {
		return nil, err
	}
	fetched, err := p.committed(ctx, group, kind)
	if err != nil && !groupMissing(err) {
		return nil, err
	}
	committed := map[topicPartition]kadm.OffsetResponse{}
	fetched.Each(func(r kadm.OffsetResponse) {
		if r.At >= 0 {
			committed[topicPartition{r.Topic, r.Partition}] = r
		}
	})
	wanted, err := p.partitions(ctx, group, committed)
	if err != nil {
		return nil, err
	}
	offsets, err := p.scenario.offsets(ctx, p.admin, group, wanted, committed)
	if err != nil || len(offsets) == 0 {
		return nil, err
	}
	rows := make([]ResetOffset, 0, len(offsets))
	for _, tp := range sortedKeys(offsets) {
		row := ResetOffset{Group: group, Topic: tp.topic, Partition: tp.partition, Offset: offsets[tp].offset, Warning: offsets[tp].warning}
		if c, ok := committed[tp]; ok {
			row.Before = &c.At
		}
		rows = append(rows, row)
	}
	if !p.o.Execute {
		return rows, nil
	}
	return p.commit(ctx, group, kind, rows)
}

// committed returns where a group stands.
func (p *resetPlan) committed(ctx context.Context, group, kind string) (kadm.OffsetResponses, error) {
	if kind == shareGroupType {
		return shareOffsets(ctx, p.admin, group)
	}
	fetched := p.admin.FetchManyOffsets(ctx, group)[group]
	return fetched.Fetched, fetched.Err
}

// inactive refuses groups with members, because these would continue at their positions and overwrite the new offsets. It returns the
// group's type, empty if there is none.
func (p *resetPlan) inactive(ctx context.Context, group string) (kind string, err error) {
	list, err := describeGroups(ctx, p.client, []string{group})
	switch {
	case groupMissing(err):
		return "", nil
	case err != nil:
		return "", err
	case list[0].State != "Empty" && list[0].State != "Dead":
		return "", fmt.Errorf("the group must be inactive, but its state is %s with %d members", list[0].State, list[0].MemberCount)
	}
	return list[0].Type, nil
}

// partitions returns the partitions to reset in one group.
func (p *resetPlan) partitions(ctx context.Context, group string, committed map[topicPartition]kadm.OffsetResponse) ([]topicPartition, error) {
	switch {
	case p.o.AllTopics:
		if len(committed) == 0 && !p.o.AllGroups {
			return nil, errors.New("the group has no committed offsets: specify --topic")
		}
		return sortedKeys(committed), nil
	case p.scenario.kind == resetToFile:
		rows := p.scenario.file[group]
		if len(rows) == 0 {
			return nil, errors.New("the file has no offsets for this group")
		}
		return sortedKeys(rows), nil
	}
	return partitionsOf(ctx, p.admin, p.o.Topics)
}

// commit commits the new offsets. It returns the rows that the broker accepted.
func (p *resetPlan) commit(ctx context.Context, group, kind string, rows []ResetOffset) ([]ResetOffset, error) {
	offsets := kadm.Offsets{}
	for _, r := range rows {
		offsets.Add(kadm.Offset{Topic: r.Topic, Partition: r.Partition, At: r.Offset, LeaderEpoch: -1})
	}
	commit := p.admin.CommitOffsets
	if kind == shareGroupType {
		commit = func(ctx context.Context, group string, offsets kadm.Offsets) (kadm.OffsetResponses, error) {
			return alterShareOffsets(ctx, p.admin, group, offsets)
		}
	}
	answers, err := commit(ctx, group, offsets)
	if err != nil {
		return nil, err
	}
	var done []ResetOffset
	var errs []error
	for _, r := range rows {
		a, ok := answers.Lookup(r.Topic, r.Partition)
		err := a.Err
		if !ok {
			err = orMissing(nil)
		}
		if errors.Is(err, kerr.UnknownMemberID) {
			return nil, errors.New("members joined the group during the reset")
		}
		if err != nil {
			errs = append(errs, fmt.Errorf("%s:%d: %w", r.Topic, r.Partition, err))
			continue
		}
		done = append(done, r)
	}
	return done, errors.Join(errs...)
}
