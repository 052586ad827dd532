package operations

// A redrive sends a share group's dead letters back to their topics. It never changes the dead-letter topic. Its progress is the committed
// offsets of a consumer group of its own, which it commits in one transaction with the records (group_redrive_writer.go). An interrupted
// or repeated redrive therefore continues at the first dead letter that was not sent.
//
// It reads the dead letters twice (group_redrive_reader.go): the first pass plans, so that a redrive that would be rejected sends nothing.

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"maps"
	"slices"
	"strings"
	"time"

	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kgo"
)

const (
	deadLetterTopicKey = "errors.deadletterqueue.topic.name"
	// redriveSuffix turns a share group's id into the group id and the transactional id of its redrives.
	redriveSuffix = ".redrive"
	// defaultOffsetsRetention is the default of offsets.retention.minutes, after which Kafka and release 0.7.0 expire the progress of a redrive.
	defaultOffsetsRetention = 7 * 24 * time.Hour
)

// RedriveOptions select the dead letters to send back.
type RedriveOptions struct {
	Group            string
	From             string // the dead-letter topic; empty: the one in the group's configs
	To               string // empty: the topic that each record came from
	SkipUnsendable   bool   // pass over dead letters whose record cannot be recovered
	IgnoreTimestamps bool   // accept an original record that is newer than its dead letter
	AllowOtherGroups bool   // send to topics that other groups read
	Execute          bool   // otherwise only plan
}

// Redrive is a plan or, if it was executed, its result.
type Redrive struct {
	Group    string         `json:"group"`
	From     string         `json:"from"`
	Executed bool           `json:"executed"`
	Topics   []RedriveTopic `json:"topics"`
	Sent     int64          `json:"sent"` // committed records
	Warnings []string       `json:"warnings,omitempty"`
}

// RedriveTopic counts the dead letters of one topic that earlier redrives have not sent.
type RedriveTopic struct {
	Topic       string   `json:"topic"`
	To          string   `json:"to"`
	Records     int64    `json:"records"`    // to send
	Copies      int64    `json:"copies"`     // those of Records whose original is deleted, so that they have no headers
	Duplicates  int64    `json:"duplicates"` // further dead letters of the same record
	Unsendable  int64    `json:"unsendable"`
	OtherGroups []string `json:"otherGroups,omitempty"` // that read To
}

// RedriveDeadLetters plans to send a share group's dead letters back and, with Execute, sends them. It covers the dead letters that
// exist when it starts. With an error, the result may still describe the plan and the records that were sent.
func RedriveDeadLetters(ctx context.Context, t Target, o RedriveOptions) (*Redrive, error) {
	admin, client, done, err := t.adminClient(ctx)
	if err != nil {
		return nil, err
	}
	defer done()
	r := &redriver{target: t, admin: admin, client: client, o: o}
	what := "redrive dead letters of group " + o.Group
	obstacles, err := r.plan(ctx)
	switch {
	case err != nil:
		return nil, prefixed(what, err)
	case !o.Execute:
		for _, obstacle := range obstacles {
			r.result.Warnings = append(r.result.Warnings, obstacle.Error())
		}
	case len(obstacles) > 0:
		err = prefixed("nothing was sent", errors.Join(obstacles...))
	default:
		if err = r.execute(ctx); err != nil {
			err = fmt.Errorf("%s: %w; no dead letter is lost, so %s", what, err, redriveRemedy(err))
		}
	}
	return &r.result, err
}

// redriveRemedy returns the next step after a redrive has failed.
func redriveRemedy(err error) string {
	if errors.Is(err, kerr.MessageTooLarge) {
		return "raise the topic's max.message.bytes, and run the command again: a record gains two headers, and may be less compressed than its original"
	}
	return "run the command again"
}

type redriver struct {
	target Target
	admin  *kadm.Client
	client *kgo.Client
	o      RedriveOptions

	sources   map[topicPartition]kadm.ShareOffset // the partitions that the group reads
	bounds    map[topicPartition]offsetBounds     // of the dead-letter topic
	compacted map[topicPartition]*compactedSource
	resumed   bool // an earlier redrive has left its progress
	result    Redrive
}

// plan counts the dead letters. It returns the reasons not to send them.
func (r *redriver) plan(ctx context.Context) (obstacles []error, err error) {
	if err := r.locate(ctx); err != nil {
		return nil, err
	}
	r.result = Redrive{Group: r.o.Group, From: r.o.From, Topics: []RedriveTopic{}}
	unsent, warnings, err := r.unsent(ctx)
	if err != nil {
		return nil, err
	}
	r.result.Warnings = warnings
	if err := r.findCompactedSources(ctx, unsent); err != nil {
		return nil, err
	}
	rows := map[string]RedriveTopic{}
	var unsendable int
	var example *deadLetter
	var hasOld bool
	err = r.newReader().read(ctx, unsent, func(l *deadLetter) error {
		row := rows[l.source.topic]
		row.count(l)
		rows[l.source.topic] = row
		hasOld = hasOld || time.Since(time.UnixMilli(int64(l.written))) > defaultOffsetsRetention
		if l.unsendable != nil {
			unsendable++
			example = cmp.Or(example, l)
		}
		return nil
	})
	if err != nil {
		return nil, err
	}
	for _, topic := range slices.Sorted(maps.Keys(rows)) {
		row := rows[topic]
		row.Topic = topic
		row.To = cmp.Or(r.o.To, topic)
		r.result.Topics = append(r.result.Topics, row)
	}
	if hasOld && !r.resumed {
		r.result.Warnings = append(r.result.Warnings, fmt.Sprintf("group %s has no offsets, and some dead letters are older than 7 days: "+
			"if an earlier redrive has sent them, its progress has expired, so first reset that group to its time", r.o.Group+redriveSuffix))
	}
	if example != nil && !r.o.SkipUnsendable {
		obstacles = append(obstacles, fmt.Errorf("%d dead letters cannot be sent, such as %w; add --skip-unsendable to leave them in %s and send the others",
			unsendable, example.err(), r.o.From))
	}
	if err := r.findOtherGroups(ctx); err != nil && !r.o.AllowOtherGroups {
		obstacles = append(obstacles, fmt.Errorf("%w; add --allow-other-groups, or send the records to another topic with --to", err))
	}
	return obstacles, nil
}

func (t *RedriveTopic) count(l *deadLetter) {
	switch {
	case l.duplicate:
		t.Duplicates++
	case l.unsendable != nil:
		t.Unsendable++
	case l.original == nil:
		t.Copies++
		t.Records++
	default:
		t.Records++
	}
}

// locate finds the group's partitions and its dead-letter topic.
func (r *redriver) locate(ctx context.Context) (err error) {
	ctx, cancel := context.WithTimeout(ctx, r.target.timeout())
	defer cancel()
	if r.sources, err = sharePartitions(ctx, r.admin, r.o.Group); err != nil {
		return err
	}
	if r.o.From == "" {
		if r.o.From, err = deadLetterTopicOf(ctx, r.client, r.o.Group); err != nil {
			return fmt.Errorf("%w; name the dead-letter topic with --from", err)
		}
	}
	if r.o.To == r.o.From {
		return Usagef("--to is the dead-letter topic")
	}
	if r.o.To != "" {
		if _, err := partitionsOf(ctx, r.admin, []PartitionSelection{{Topic: r.o.To}}); err != nil {
			return err
		}
	}
	partitions, err := partitionsOf(ctx, r.admin, []PartitionSelection{{Topic: r.o.From}})
	if err == nil {
		r.bounds, err = fetchOffsetBounds(ctx, r.admin, partitions, &resetScenario{kind: resetToEarliest})
	}
	return err
}

// unsent returns the offsets of the dead-letter topic that earlier redrives have not passed.
func (r *redriver) unsent(ctx context.Context) (unsent map[topicPartition]OffsetRange, warnings []string, err error) {
	ctx, cancel := context.WithTimeout(ctx, r.target.timeout())
	defer cancel()
	progress := r.o.Group + redriveSuffix
	committed, err := r.admin.FetchOffsets(ctx, progress)
	if err = firstOf(err, committed.Error()); err != nil && !groupMissing(err) {
		return nil, nil, fmt.Errorf("read the progress from group %s: %w", progress, err)
	}
	unsent = map[topicPartition]OffsetRange{}
	for _, p := range sortedKeys(r.bounds) {
		bounds := r.bounds[p]
		next := bounds.start
		if o, ok := committed.Lookup(p.topic, p.partition); ok && o.At >= 0 {
			next = o.At
			r.resumed = true
		}
		if next < bounds.start {
			warnings = append(warnings, deletedUnread(p, OffsetRange{next, bounds.start}))
		}
		if next > bounds.end {
			warnings = append(warnings, fmt.Sprintf("%v: group %s is at offset %d, past the end offset %d, and will miss new dead letters: reset it", p, progress, next, bounds.end))
		}
		unsent[p] = OffsetRange{max(next, bounds.start), max(next, bounds.end)}
	}
	return unsent, warnings, nil
}

// findOtherGroups adds the other readers of each destination to the result. It returns an error unless there are none.
func (r *redriver) findOtherGroups(ctx context.Context) error {
	shared := r.target
	shared.Client = r.client
	var problems []string
	for i := range r.result.Topics {
		row := &r.result.Topics[i]
		if row.Records == 0 {
			continue
		}
		groups, err := DescribeGroups(ctx, shared, DescribeGroupsOptions{All: true, View: GroupOffsets, Topic: row.To, CountOffsets: true})
		if err != nil {
			return fmt.Errorf("cannot find the groups that read %s: %w", row.To, err)
		}
		for _, g := range groups {
			if g.Group != r.o.Group {
				row.OtherGroups = append(row.OtherGroups, g.Group)
			}
		}
		if len(row.OtherGroups) > 0 {
			problems = append(problems, fmt.Sprintf("other groups read %s, and would receive the records too: %s", row.To, strings.Join(row.OtherGroups, ", ")))
		}
	}
	if len(problems) > 0 {
		return errors.New(strings.Join(Distinct(problems), "; "))
	}
	return nil
}

func (r *redriver) execute(ctx context.Context) error {
	w, err := r.newWriter(ctx)
	if err != nil {
		return err
	}
	defer w.producer.Close()
	// The writer has fenced any concurrent redrive, which may have advanced since the plan.
	unsent, _, err := r.unsent(kadm.RequireStable(ctx))
	if err != nil {
		return err
	}
	r.result.Executed = true
	defer func() { r.result.Sent = w.sent }()
	err = r.newReader().read(ctx, unsent, func(l *deadLetter) error {
		if l.unsendable != nil && !r.o.SkipUnsendable {
			return fmt.Errorf("cannot send %w", l.err())
		}
		return w.add(ctx, l)
	})
	if err != nil {
		return err
	}
	for p, offsets := range unsent { // also passes other groups' dead letters, and renews the retention of the progress
		w.progress[p.partition] = offsets.End
	}
	if err := w.commit(ctx); err != nil {
		return err
	}
	_, _, _ = r.unsent(kadm.RequireStable(ctx)) // waits until the commit is visible, so that the next plan does not count the same dead letters
	return nil
}
