package operations

import (
	"context"
	"errors"
	"fmt"

	"github.com/twmb/franz-go/pkg/kgo"

	"github.com/streambus/streambus/admin/internal/delivery"
)

// MemberOptions specify how to read as a member of a group. Topic and Partitions of ReadOptions are not used, and Start is for
// partitions without a committed offset: earliest, latest or a time.
type MemberOptions struct {
	ReadOptions
	Topics     []string
	Regex      bool // Topics are regular expressions; not with UntilEnd
	Group      string
	InstanceID string // makes the member static: it does not leave the group when the command ends
	Assignor   string // one of Assignors; cooperative-sticky if empty
	NoCommit   bool
	Joining    func(*kgo.Client) // gets the member's client before it reads, for example to commit given offsets; may be nil
}

// Assignors distribute partitions among the members of a group.
var Assignors = []string{"cooperative-sticky", "range", "roundrobin", "sticky"}

// ReadAsMember passes records to a sink as a member of a group until the end that o specifies, or until ctx ends, which is an error only if
// there is such an end. It commits every few seconds, before partitions go to another member, and at the end, and only records that the
// sink has accepted. With UntilEnd it stops at the ends that its partitions had when the command started.
func ReadAsMember(ctx context.Context, t Target, o MemberOptions, to RecordSink) (_ ConsumeSummary, err error) {
	ctx, t, finish := watchLogin(ctx, t)
	defer func() { err = finish(err) }()
	options, err := memberConsumerOptions(t, o, to)
	if err != nil {
		return ConsumeSummary{}, err
	}
	if err := checkTopics(ctx, t, o); err != nil {
		return ConsumeSummary{}, err
	}
	consumer, err := delivery.NewConsumer(ctx, options)
	if err != nil {
		return ConsumeSummary{}, err
	}
	if o.Joining != nil {
		o.Joining(consumer.Client())
	}
	o.Filter = nil
	c := &consumption{o: o.ReadOptions, consumer: consumer, to: to, flushEvery: maxUnflushedRecords}
	err = c.run(ctx)
	closing, cancel := context.WithTimeout(context.WithoutCancel(ctx), t.timeout()) // also after an interrupt
	defer cancel()
	return c.summary, errors.Join(err, consumer.Close(closing))
}

const maxUnflushedRecords = 500

func memberConsumerOptions(t Target, o MemberOptions, to RecordSink) (options delivery.ConsumerOptions, err error) {
	balancer := delivery.Balancer(o.Assignor)
	switch {
	case balancer == nil:
		return options, UnknownName("assignor", o.Assignor, Assignors)
	case o.Group == "" || len(o.Topics) == 0:
		return options, Usagef("a group id and at least one topic are required")
	case o.Regex && o.UntilEnd:
		return options, Usagef("a subscription by regular expression has no end offsets")
	}
	own := []kgo.Opt{kgo.Balancers(balancer)}
	if o.InstanceID != "" {
		own = append(own, kgo.InstanceID(o.InstanceID))
	}
	options = consumerOptions(t, o.ReadOptions, to, own...)
	options.Group = o.Group
	options.Topics = o.Topics
	options.Regex = o.Regex
	options.UntilEnd = o.UntilEnd
	options.ReadOnly = o.NoCommit
	options.Start.Latest, options.Start.Time, err = o.Start.ForGroup()
	return options, err
}

// checkTopics rejects a wrong name. A member would wait for that topic forever.
func checkTopics(ctx context.Context, t Target, o MemberOptions) error {
	if o.Regex {
		return nil
	}
	client, done, err := t.open(ctx, kgo.RetryTimeout(t.timeout()))
	if err != nil {
		return err
	}
	defer done()
	ctx, cancel := context.WithTimeout(ctx, t.timeout())
	defer cancel()
	if err := delivery.CheckTopics(ctx, client, o.Topics); err != nil {
		return fmt.Errorf("consume: %w", err)
	}
	return nil
}
