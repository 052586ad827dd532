package cli

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"sync"
	"time"

	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kgo"
)

// ConsumeGroupOptions say how to read as a member of a group. Topic and Partitions of ConsumeOptions are not used, and Start is
// for partitions without a committed offset: earliest, latest or a time.
type ConsumeGroupOptions struct {
	ConsumeOptions
	Topics     []string
	Regex      bool // Topics are regular expressions; not with UntilEnd
	Group      string
	InstanceID string // makes the member static: it does not leave the group when the command ends
	Assignor   string // one of Assignors; cooperative-sticky if empty
	NoCommit   bool
	Joining    func(*kgo.Client) // gets the member's client before it reads; may be nil
}

// assignors are Kafka's own names of what kgo calls balancers.
var assignors = map[string]func() kgo.GroupBalancer{
	"range":              kgo.RangeBalancer,
	"roundrobin":         kgo.RoundRobinBalancer,
	"sticky":             kgo.StickyBalancer,
	"cooperative-sticky": kgo.CooperativeStickyBalancer,
}

// Assignors distribute partitions among the members of a group.
var Assignors = []string{"cooperative-sticky", "range", "roundrobin", "sticky"}

// ConsumeGroup prints records to out as a member of a group. See ReadAsMember.
func ConsumeGroup(ctx context.Context, t Target, o ConsumeGroupOptions, out io.Writer) (ConsumeSummary, error) {
	o.ConsumeOptions.topicColumn = len(o.Topics) > 1
	printer, err := newRecordPrinter(o.ConsumeOptions, out)
	if err != nil {
		return ConsumeSummary{}, err
	}
	return ReadAsMember(ctx, t, o, printer)
}

// ReadAsMember gives records to a sink as a member of a group until the end that o asks for, or until ctx ends, which is no
// error. It commits every few seconds, before partitions go to another member, and at the end, and only records that the sink has
// taken. With UntilEnd it stops at the ends that its partitions had when the command started.
func ReadAsMember(ctx context.Context, t Target, o ConsumeGroupOptions, to RecordSink) (_ ConsumeSummary, err error) {
	ctx, t, finish := watchLogin(ctx, t)
	defer func() { err = finish(err) }()
	m := &membership{
		o: o, to: to, owned: map[topicPartition]bool{},
		ends: map[topicPartition]int64{}, next: map[topicPartition]int64{}, logStarts: map[topicPartition]int64{},
	}
	opts, err := m.clientOptions()
	if err != nil {
		return m.summary, err
	}
	if err := m.look(ctx, t); err != nil {
		return m.summary, err
	}
	if m.client, err = t.connect(ctx, opts...); err != nil {
		return m.summary, err
	}
	defer m.client.CloseAllowingRebalance()
	if o.Joining != nil {
		o.Joining(m.client)
	}
	err = m.run(ctx, t.timeout())
	if ctx.Err() != nil && errors.Is(err, ctx.Err()) {
		err = nil
	}
	return m.summary, errors.Join(cmp.Or(err, m.to.Flush()), m.leave(ctx, t.timeout()))
}

// membership is this process's part in a group.
type membership struct {
	o         ConsumeGroupOptions
	client    *kgo.Client
	to        RecordSink
	summary   ConsumeSummary
	starts    map[topicPartition]int64
	ends      map[topicPartition]int64 // when the command started; only with UntilEnd
	next      map[topicPartition]int64 // the offset after the last record that was read
	logStarts map[topicPartition]int64 // known only after an idle time

	mu     sync.Mutex // guards the fields below: kgo calls back from its own goroutine
	joined bool
	owned  map[topicPartition]bool
}

func (m *membership) clientOptions() ([]kgo.Opt, error) {
	name := m.o.Assignor
	if name == "" {
		name = Assignors[0]
	}
	assignor, ok := assignors[name]
	if !ok {
		return nil, unknownName("assignor", name, Assignors)
	}
	if m.o.Group == "" || len(m.o.Topics) == 0 {
		return nil, usagef("a group id and at least one topic are required")
	}
	start := kgo.NewOffset()
	switch m.o.Start.kind {
	case fromEarliest:
		start = start.AtStart()
	case fromLatest:
		start = start.AtEnd()
	case fromTime:
		start = start.AfterMilli(m.o.Start.time.UnixMilli())
	default:
		return nil, usagef("a group starts at its committed offsets, or else at earliest, latest or a timestamp; use group reset-offsets to change them")
	}
	opts := []kgo.Opt{
		kgo.ConsumerGroup(m.o.Group),
		kgo.ConsumeTopics(m.o.Topics...),
		kgo.ConsumeResetOffset(start),
		kgo.Balancers(assignor()),
		// A rebalance waits until all polled records are printed, so that they are committed before their partition moves.
		kgo.BlockRebalanceOnPoll(),
		kgo.KeepControlRecords(),
		kgo.FetchMaxWait(500 * time.Millisecond),
		kgo.OnPartitionsAssigned(func(_ context.Context, _ *kgo.Client, p map[string][]int32) { m.assigned(p, true) }),
		kgo.OnPartitionsRevoked(func(ctx context.Context, c *kgo.Client, p map[string][]int32) {
			if !m.o.NoCommit {
				// If this fails, the next owner reads some records a second time, as after a crash.
				_ = c.CommitMarkedOffsets(ctx)
			}
			m.assigned(p, false)
		}),
		kgo.OnPartitionsLost(func(_ context.Context, _ *kgo.Client, p map[string][]int32) { m.assigned(p, false) }),
	}
	if m.o.Regex {
		if m.o.UntilEnd {
			return nil, usagef("a subscription by regular expression has no end offsets")
		}
		opts = append(opts, kgo.ConsumeRegex())
	}
	if m.o.InstanceID != "" {
		opts = append(opts, kgo.InstanceID(m.o.InstanceID))
	}
	if m.o.NoCommit {
		opts = append(opts, kgo.DisableAutoCommit())
	} else {
		opts = append(opts, kgo.AutoCommitMarks())
		if m.o.Start.kind == fromLatest {
			opts = append(opts, commitEndOffsets(m.o.ReadCommitted)...)
		}
	}
	if m.o.ReadCommitted {
		opts = append(opts, kgo.FetchIsolationLevel(kgo.ReadCommitted()))
	}
	return opts, nil
}

// look finds the topics and their ends. A wrong name is an error here; kgo would wait for that topic for ever.
func (m *membership) look(ctx context.Context, t Target) error {
	if m.o.Regex {
		return nil
	}
	admin, done, err := t.admin(ctx)
	if err != nil {
		return err
	}
	defer done()
	ctx, cancel := context.WithTimeout(ctx, t.timeout())
	defer cancel()
	selections := make([]PartitionSelection, len(m.o.Topics))
	for i, topic := range m.o.Topics {
		selections[i].Topic = topic
	}
	partitions, err := partitionsOf(ctx, admin, selections)
	if err != nil {
		return prefixed("consume", err)
	}
	if !m.o.UntilEnd {
		return nil
	}
	list := admin.ListEndOffsets
	if m.o.ReadCommitted {
		list = admin.ListCommittedOffsets
	}
	ends, err := list(ctx, m.o.Topics...)
	if err != nil {
		return fmt.Errorf("consume: %w", shardError(err))
	}
	for _, p := range partitions {
		end, err := listedOffset(ends, p)
		if err != nil {
			return fmt.Errorf("consume %v: %w", p, err)
		}
		m.ends[p] = *end
	}
	return m.askStarts(ctx, admin)
}

// askStarts finds where each partition begins for a group without commits: an empty partition has been read to its end.
func (m *membership) askStarts(ctx context.Context, admin *kadm.Client) error {
	var starts kadm.ListedOffsets
	var err error
	switch m.o.Start.kind {
	case fromLatest:
		m.starts = m.ends
		return nil
	case fromTime:
		starts, err = admin.ListOffsetsAfterMilli(ctx, m.o.Start.time.UnixMilli(), m.o.Topics...)
	default:
		starts, err = admin.ListStartOffsets(ctx, m.o.Topics...)
	}
	if err != nil {
		return fmt.Errorf("consume: %w", shardError(err))
	}
	m.starts = map[topicPartition]int64{}
	for p := range m.ends {
		if start, err := listedOffset(starts, p); err == nil {
			m.starts[p] = *start
		}
	}
	return nil
}

func (m *membership) assigned(partitions map[string][]int32, owned bool) {
	m.mu.Lock()
	defer m.mu.Unlock()
	m.joined = m.joined || owned
	for topic, list := range partitions {
		for _, p := range list {
			if owned {
				m.owned[topicPartition{topic, p}] = true
				continue
			}
			delete(m.owned, topicPartition{topic, p})
		}
	}
}

// groupIdle is the time without records after which a member checks whether it has read everything.
const groupIdle = 500 * time.Millisecond

func (m *membership) run(ctx context.Context, timeout time.Duration) error {
	received := time.Now()
	checked := received
	for !m.finished() {
		wait, cancel := context.WithTimeout(ctx, groupIdle)
		fetches := m.client.PollFetches(wait)
		cancel()
		if ctx.Err() != nil {
			return ctx.Err()
		}
		for _, e := range fetches.Errors() {
			if err := fatalInGroup(e); err != nil {
				return fmt.Errorf("consume as member of group %s: %w", m.o.Group, err)
			}
		}
		if err := restoreTimestamps(ctx, m.client, fetches); err != nil {
			return err
		}
		if err := m.take(fetches); err != nil {
			return err
		}
		m.client.AllowRebalance()
		if fetches.NumRecords() > 0 || !m.hasJoined() {
			received = time.Now()
			checked = received
		} else if m.o.UntilEnd && time.Since(checked) >= idleCheck {
			for topic, unread := range m.unread() {
				setLogStart := func(p int32, offset int64) { m.logStarts[topicPartition{topic, p}] = offset }
				if err := checkStalled(ctx, m.client, topic, unread, time.Since(received) > timeout, setLogStart); err != nil {
					return err
				}
			}
			checked = time.Now()
		}
	}
	return nil
}

// fatalInGroup reports whether an error is permanent. The others go away when kgo joins the group again.
func fatalInGroup(e kgo.FetchError) error {
	if errors.Is(e.Err, context.DeadlineExceeded) {
		return nil
	}
	var session *kgo.ErrGroupSession
	if !errors.As(e.Err, &session) {
		return fmt.Errorf("%s, partition %d: %w", e.Topic, e.Partition, e.Err)
	}
	var answer *kerr.Error
	if !errors.As(session.Err, &answer) || answer.Retriable {
		return nil
	}
	switch answer {
	case kerr.UnknownMemberID, kerr.IllegalGeneration, kerr.RebalanceInProgress:
		return nil
	}
	return session.Err
}

// take gives records to the sink and marks those that it has written for the next commit, also when a later record fails.
func (m *membership) take(fetches kgo.Fetches) (err error) {
	var printed []*kgo.Record
	for it := fetches.RecordIter(); !it.Done(); {
		r := it.Next()
		p := topicPartition{r.Topic, r.Partition}
		if m.o.UntilEnd && r.Offset >= m.ends[p] {
			m.next[p] = r.Offset
			continue
		}
		if !r.Attrs.IsControl() {
			if m.o.Count > 0 && m.summary.Records == m.o.Count {
				break
			}
			if err = m.to.Record(r); err != nil {
				break
			}
			m.summary.Records++
			m.summary.Bytes += int64(len(r.Key) + len(r.Value))
		}
		m.next[p] = r.Offset + 1
		if printed = append(printed, r); len(printed) == maxUnmarkedRecords {
			if err := m.mark(printed); err != nil {
				return err
			}
			printed = printed[:0]
		}
	}
	return cmp.Or(err, m.mark(printed))
}

// maxUnmarkedRecords limits the records that the next member reads again after a failed write.
const maxUnmarkedRecords = 500

// mark flushes the sink, and then includes the records in the next commit.
func (m *membership) mark(records []*kgo.Record) error {
	if err := m.to.Flush(); err != nil {
		return err
	}
	if !m.o.NoCommit {
		m.client.MarkCommitRecords(records...)
	}
	return nil
}

// finished reports whether everything that was asked for has been printed.
func (m *membership) finished() bool {
	if m.o.Count > 0 && m.summary.Records >= m.o.Count {
		return true
	}
	return m.o.UntilEnd && m.hasJoined() && len(m.unread()) == 0
}

func (m *membership) hasJoined() bool {
	m.mu.Lock()
	defer m.mu.Unlock()
	return m.joined
}

// unread returns what remains of the assigned partitions before their ends, by topic.
func (m *membership) unread() map[string]map[int32]span {
	m.mu.Lock()
	defer m.mu.Unlock()
	unread := map[string]map[int32]span{}
	committed := m.client.CommittedOffsets()
	for p := range m.owned {
		next, known := m.next[p]
		if !known {
			next = m.starts[p]
			if c, ok := committed[p.topic][p.partition]; ok && c.Offset >= m.logStarts[p] { // otherwise kgo resets the offset
				next = c.Offset
			}
		}
		if next = max(next, m.logStarts[p]); next >= m.ends[p] {
			continue
		}
		if unread[p.topic] == nil {
			unread[p.topic] = map[int32]span{}
		}
		unread[p.topic][p.partition] = span{next, m.ends[p]}
	}
	return unread
}

// leave commits what was printed and leaves the group, also after an interrupt; a static member stays in it until its
// session ends.
func (m *membership) leave(ctx context.Context, timeout time.Duration) error {
	ctx, cancel := context.WithTimeout(context.WithoutCancel(ctx), timeout)
	defer cancel()
	m.client.AllowRebalance()
	if !m.o.NoCommit {
		if err := m.client.CommitMarkedOffsets(ctx); err != nil {
			return fmt.Errorf("commit offsets of group %s: %w", m.o.Group, err)
		}
	}
	if err := m.client.LeaveGroupContext(ctx); err != nil {
		return fmt.Errorf("leave group %s: %w", m.o.Group, err)
	}
	return nil
}
