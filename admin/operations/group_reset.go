package operations

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"
	"strconv"
	"time"

	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/kmsg"
)

// NoOffset is the new offset of a partition that is to have no committed offset. A table or a file shows it as NoOffsetText.
const (
	NoOffset     = -1
	NoOffsetText = "none"
)

// ResetOffsetsOptions specifies which offsets of which groups to change, and how.
type ResetOffsetsOptions struct {
	Groups    []string
	AllGroups bool     // every group of one of Types that consumes, so not those of Kafka Connect's workers; excludes Groups
	Types     []string // with AllGroups: GroupTypes; empty: classic, consumer and streams
	Topics    []PartitionSelection
	AllTopics bool // all partitions of the topics that a group has offsets for; excludes Topics
	To        ResetTo
	Execute   bool // commit the new offsets; otherwise only plan them
	// Planned has the new offsets, such as those of an earlier plan. It excludes Topics, AllTopics and To.
	Planned []ResetOffset
	// AsKafka follows kafka-consumer-groups, which never plans NoOffset: AllTopics omits the partitions without an offset, and To.Current
	// moves them to their end.
	AsKafka bool
}

// OffsetReset is a plan or, if it was executed, its result. Offsets are sorted by group, topic and partition.
type OffsetReset struct {
	Executed bool          `json:"executed"`
	Offsets  []ResetOffset `json:"offsets"`

	oneGroup  bool
	newGroups string // the warning about groups that did not exist, if any
}

// ResetOffset is one partition's new offset.
type ResetOffset struct {
	Group     string `json:"group"`
	Topic     string `json:"topic"`
	Partition int32  `json:"partition"`
	Before    *int64 `json:"before"`            // null: nothing was committed
	Offset    int64  `json:"offset"`            // may be NoOffset
	Warning   string `json:"warning,omitempty"` // why it differs from the requested offset, or which waiting records it skips
}

// OffsetText returns the new offset as readResetFile reads it.
func (o ResetOffset) OffsetText() string {
	if o.Offset == NoOffset {
		return NoOffsetText
	}
	return strconv.FormatInt(o.Offset, 10)
}

// Warnings returns the warnings of all groups and partitions.
func (r *OffsetReset) Warnings() []string {
	var list []string
	if r.newGroups != "" {
		list = append(list, r.newGroups)
	}
	for _, o := range r.Offsets {
		if o.Warning != "" {
			list = append(list, fmt.Sprintf("%s:%d: %s", o.Topic, o.Partition, o.Warning))
		}
	}
	return list
}

// ResetOffsets plans new offsets of groups and, with Execute, commits them. As in kafka-consumer-groups, a group with members is
// rejected, and a group that does not exist is created. If some groups fail, it returns the others and an error that joins the
// reasons.
func ResetOffsets(ctx context.Context, t Target, o ResetOffsetsOptions) (*OffsetReset, error) {
	groups, err := ResetEachGroup(ctx, t, o)
	if err != nil {
		return nil, err
	}
	var errs []error
	var unknown []string
	for _, g := range groups {
		if g.Err != nil {
			errs = append(errs, prefixed("reset offsets of group "+g.Group, g.Err))
		} else if g.Description == nil {
			unknown = append(unknown, fmt.Sprintf("%q", g.Group))
		}
	}
	r := NewOffsetReset(o, groups)
	if len(unknown) > 0 {
		r.newGroups = "found no group " + SummarizeNames(unknown) + ", so this reset creates a new one; `streambus group list` shows the groups"
	}
	if err = errors.Join(errs...); err != nil && len(r.Offsets) == 0 {
		return nil, err
	}
	return r, err
}

// GroupReset is the outcome of a reset for one group.
type GroupReset struct {
	Group       string
	Description *GroupDescription // before the reset; nil if the group did not exist or could not be described
	Offsets     []ResetOffset     // planned or, with Execute, committed
	Err         error             // why some or all partitions are not in Offsets
}

// Reasons in GroupReset.Err.
var (
	ErrGroupActive    = errors.New("the group must be inactive")
	ErrNothingToReset = errors.New("nothing to reset")
	ErrNoOffset       = errors.New("no committed offset to shift")
)

// ResetEachGroup is ResetOffsets with an outcome for each group. It returns an error only if it has changed nothing.
func ResetEachGroup(ctx context.Context, t Target, o ResetOffsetsOptions) ([]GroupReset, error) {
	scenario, err := o.check(time.Now())
	if err != nil {
		return nil, err
	}
	scenario.allowsNoOffset = !o.AsKafka
	scenario.shiftsPartly = o.AllTopics
	client, done, err := t.open(ctx, kgo.RetryTimeout(t.timeout()))
	if err != nil {
		return nil, err
	}
	defer done()
	plan := &resetPlan{client: client, admin: kadm.NewClient(client), o: o, scenario: scenario, timeout: t.timeout()}
	names, err := plan.groups(ctx)
	if err != nil {
		return nil, err
	}
	groups := make([]GroupReset, len(names))
	for i, name := range names {
		groups[i] = plan.reset(ctx, name)
	}
	return groups, nil
}

// NewOffsetReset collects the offsets that ResetEachGroup returned for the options o.
func NewOffsetReset(o ResetOffsetsOptions, groups []GroupReset) *OffsetReset {
	r := &OffsetReset{Executed: o.Execute, Offsets: []ResetOffset{}, oneGroup: len(Distinct(o.Groups)) == 1}
	for _, g := range groups {
		r.Offsets = append(r.Offsets, g.Offsets...)
	}
	slices.SortFunc(r.Offsets, func(a, b ResetOffset) int {
		return cmp.Or(cmp.Compare(a.Group, b.Group), cmp.Compare(a.Topic, b.Topic), cmp.Compare(a.Partition, b.Partition))
	})
	return r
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
		return resetScenario{}, Usagef("specify the groups, or --all-groups")
	}
	if len(o.Planned) > 0 {
		return o.plannedScenario()
	}
	s, err := o.To.scenario(now, len(Distinct(o.Groups)) == 1, o.Groups)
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
		return s, Usagef("--from-file cannot be combined with --topic or --all-topics")
	case s.kind != resetToFile && scopes != 1:
		return s, Usagef("specify exactly one of --topic, --all-topics")
	}
	return s, nil
}

// plannedScenario treats Planned like the rows of a file.
func (o *ResetOffsetsOptions) plannedScenario() (resetScenario, error) {
	s := resetScenario{kind: resetToFile, file: map[string]map[topicPartition]int64{}}
	if o.AllTopics || len(o.Topics) > 0 || o.To != (ResetTo{}) {
		return s, Usagef("planned offsets cannot be combined with topics or a target")
	}
	for _, row := range o.Planned {
		p := topicPartition{row.Topic, row.Partition}
		if _, twice := s.file[row.Group][p]; twice || row.Topic == "" || row.Partition < 0 || row.Offset < NoOffset {
			return s, Usagef("offset %d of %v is invalid, or its partition is given twice", row.Offset, p)
		}
		if s.file[row.Group] == nil {
			s.file[row.Group] = map[topicPartition]int64{}
		}
		s.file[row.Group][p] = row.Offset
		if row.Offset == NoOffset {
			s.file[row.Group][p] = noOffsetInFile
		}
	}
	return s, nil
}

// resetPlan is the state shared by the resets of all groups.
type resetPlan struct {
	client   *kgo.Client
	admin    *kadm.Client
	o        ResetOffsetsOptions
	scenario resetScenario
	timeout  time.Duration // for each group
}

// groups returns the names of the groups to reset.
func (p *resetPlan) groups(ctx context.Context) ([]string, error) {
	if !p.o.AllGroups {
		return Distinct(p.o.Groups), nil
	}
	ctx, cancel := context.WithTimeout(ctx, p.timeout)
	defer cancel()
	list, err := listGroups(ctx, p.client, kmsg.NewPtrListGroupsRequest())
	types := p.o.Types
	if len(types) == 0 {
		types = []string{"classic", "consumer", "streams"}
	}
	return list.Consuming(types...).Names(), err
}

// reset rejects groups with members, because these would continue at their positions and overwrite the new offsets.
func (p *resetPlan) reset(ctx context.Context, group string) GroupReset {
	ctx, cancel := context.WithTimeout(ctx, p.timeout)
	defer cancel()
	r := GroupReset{Group: group}
	switch list, err := describeGroups(ctx, p.client, []string{group}); {
	case groupMissing(err):
		r.Offsets, r.Err = p.resetInactive(ctx, group, "")
	case err != nil:
		r.Err = err
	case list[0].State != "Empty" && list[0].State != "Dead":
		r.Description = &list[0]
		r.Err = fmt.Errorf("%w, but its state is %s with %d members: stop them first; `%s` lists them",
			ErrGroupActive, list[0].State, list[0].MemberCount, CommandOn("group describe", group, "--members"))
	default:
		r.Description = &list[0]
		r.Offsets, r.Err = p.resetInactive(ctx, group, list[0].Type)
	}
	return r
}

// resetInactive resets a group of a type, which is empty if the group does not exist.
func (p *resetPlan) resetInactive(ctx context.Context, group, kind string) ([]ResetOffset, error) {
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
	for _, r := range fetched.Sorted() { // an unknown offset must not be reported as a missing one, which an undo would delete
		if tp := (topicPartition{r.Topic, r.Partition}); r.Err != nil && (p.o.AllTopics || slices.Contains(wanted, tp)) {
			return nil, fmt.Errorf("fetch the offset of %v: %w", tp, r.Err)
		}
	}
	offsets, err := p.scenario.offsets(ctx, p.client, group, wanted, committed)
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
	return commitReset(ctx, p.admin, group, kind, rows)
}

// committed returns a group's committed offsets, or a share group's start offsets.
func (p *resetPlan) committed(ctx context.Context, group, kind string) (kadm.OffsetResponses, error) {
	if kind == shareGroupType {
		return shareOffsets(ctx, p.admin, group)
	}
	fetched := p.admin.FetchManyOffsets(ctx, group)[group]
	return fetched.Fetched, fetched.Err
}

// partitions returns the partitions to reset in one group.
func (p *resetPlan) partitions(ctx context.Context, group string, committed map[topicPartition]kadm.OffsetResponse) ([]topicPartition, error) {
	switch {
	case p.o.AllTopics:
		if len(committed) == 0 && !p.o.AllGroups {
			return nil, fmt.Errorf("%w: the group has no committed offsets: specify --topic", ErrNothingToReset)
		}
		if p.o.AsKafka {
			return sortedKeys(committed), nil
		}
		var topics []PartitionSelection
		for _, topic := range topicsOf(sortedKeys(committed)) {
			topics = append(topics, PartitionSelection{Topic: topic})
		}
		return partitionsOf(ctx, p.admin, topics)
	case p.scenario.kind == resetToFile:
		rows := p.scenario.file[group]
		if len(rows) == 0 {
			return nil, fmt.Errorf("%w: the file has no offsets for this group", ErrNothingToReset)
		}
		return sortedKeys(rows), nil
	}
	return partitionsOf(ctx, p.admin, p.o.Topics)
}

// CommitReset commits offsets that were planned for a group, which is not a share group. It returns those that the broker accepted,
// and an error that joins the reasons for the others.
func CommitReset(ctx context.Context, t Target, group string, planned []ResetOffset) ([]ResetOffset, error) {
	admin, done, err := t.admin(ctx)
	if err != nil {
		return nil, err
	}
	defer done()
	ctx, cancel := context.WithTimeout(ctx, t.timeout())
	defer cancel()
	return commitReset(ctx, admin, group, "", planned)
}

// commitReset commits the new offsets of a group of a type. It returns the rows that the broker accepted.
//
// It deletes offsets first. That needs DELETE on the group, and a user without it must not get half of an undo.
func commitReset(ctx context.Context, admin *kadm.Client, group, kind string, rows []ResetOffset) ([]ResetOffset, error) {
	offsets := kadm.Offsets{}
	obsolete := kadm.TopicsSet{}
	results := map[topicPartition]error{}
	for _, r := range rows {
		switch {
		case r.Offset == NoOffset && r.Before == nil:
			results[topicPartition{r.Topic, r.Partition}] = nil
		case r.Offset == NoOffset && kind != shareGroupType: // a share partition with the start offset -1 is uninitialized
			obsolete.Add(r.Topic, r.Partition)
		default:
			offsets.Add(kadm.Offset{Topic: r.Topic, Partition: r.Partition, At: r.Offset, LeaderEpoch: -1})
		}
	}
	if len(obsolete) > 0 {
		responses, err := admin.DeleteOffsets(ctx, group, obsolete)
		if err != nil {
			return nil, fmt.Errorf("delete offsets: %w", err)
		}
		for topic, partitions := range responses {
			for partition, err := range partitions {
				results[topicPartition{topic, partition}] = err
			}
		}
	}
	responses, commitErr := storeOffsets(ctx, admin, group, kind, offsets)
	responses.Each(func(r kadm.OffsetResponse) { results[topicPartition{r.Topic, r.Partition}] = r.Err })
	var done []ResetOffset
	var errs []error
	for _, r := range rows {
		p := topicPartition{r.Topic, r.Partition}
		switch err, found := results[p]; {
		case found && err == nil:
			done = append(done, r)
		case errors.Is(err, kerr.UnknownMemberID), errors.Is(err, kerr.GroupSubscribedToTopic):
			commitErr = errMembersJoined
		case found || commitErr == nil:
			errs = append(errs, fmt.Errorf("%v: %w", p, orMissing(err)))
		}
	}
	return done, errors.Join(append(errs, commitErr)...)
}

var errMembersJoined = errors.New("members joined the group during the reset")

func storeOffsets(ctx context.Context, admin *kadm.Client, group, kind string, offsets kadm.Offsets) (kadm.OffsetResponses, error) {
	switch {
	case len(offsets) == 0:
		return nil, nil
	case kind == shareGroupType:
		return alterShareOffsets(ctx, admin, group, offsets)
	}
	return admin.CommitOffsets(ctx, group, offsets)
}
