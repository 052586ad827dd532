package bench

import (
	"cmp"
	"context"
	"errors"
	"sync"
	"sync/atomic"
	"time"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/kmsg"
)

// ClientOptions shape the loads that go through a client library, as those of applications do. Measuring begins with the first records, so that
// connecting and joining a group don't count. It ends after Duration, or when a reader has had the whole topic.
type ClientOptions struct {
	Target
	Duration   time.Duration // default 10 s
	RecordSize int           // bytes of a value that is written; default 100
	Records    int           // in a message of gRPC, or given to a member of a share group at a time; default 1000
	Group      string        // a new one
	Admin      string        // host:port of the admin listener, for gRPC
}

// clientLoop moves records until ctx ends, and reports them to count.
type clientLoop func(ctx context.Context, count func(records int)) error

// measureClient runs a loop and measures it. reads says that it is over at the topic's end.
func measureClient(ctx context.Context, kind string, o *ClientOptions, reads bool, loop clientLoop) (*Result, error) {
	if err := o.Target.check(); err != nil {
		return nil, err
	}
	setDefault(&o.RecordSize, 100)
	setDefault(&o.Records, 1000)
	top, err := prepare(ctx, o.Target)
	if err != nil {
		return nil, err
	}
	var all int64
	for p, end := range top.ends {
		all += end - top.starts[p]
	}
	running, stop := context.WithCancel(ctx)
	defer stop()
	waiting, started := context.WithTimeout(running, settleTimeout)
	defer started()
	var done atomic.Int64
	var client sync.WaitGroup
	var failure error
	client.Go(func() {
		defer stop()
		err := loop(running, func(records int) {
			n := done.Add(int64(records))
			if n > 0 && n == int64(records) {
				started()
			}
			if reads && n >= all {
				stop()
			}
		})
		if running.Err() == nil {
			failure = err
		}
	})
	<-waiting.Done()
	r := &Result{Kind: kind, Topic: o.Topic, Partitions: top.partitions}
	m := measurement{
		duration: cmp.Or(o.Duration, 10*time.Second), ended: running.Done(), pids: o.PIDs, launch: func() {}, begin: func() {},
		read: func() counts { return counts{records: done.Load()} },
	}
	if err = errors.New("no records were transferred"); done.Load() > 0 {
		err = m.run(ctx, r)
	}
	stop()
	client.Wait()
	return r, cmp.Or(failure, err)
}

// ProduceByClient writes with one of franz-go's producers: idempotent, acks=all, without compression.
func ProduceByClient(ctx context.Context, o ClientOptions) (*Result, error) {
	return measureClient(ctx, "produce", &o, false, func(ctx context.Context, count func(int)) error {
		client, err := o.client(kgo.DefaultProduceTopic(o.Topic), kgo.ProducerBatchCompression(kgo.NoCompression()))
		if err != nil {
			return err
		}
		defer client.Close()
		ctx, fail := context.WithCancelCause(ctx)
		defer fail(nil)
		answered := func(_ *kgo.Record, err error) {
			if err != nil {
				fail(err)
				return
			}
			count(1)
		}
		for next := DistinctValues(o.RecordSize); ctx.Err() == nil; {
			client.Produce(ctx, &kgo.Record{Value: next()}, answered)
		}
		return context.Cause(ctx)
	})
}

// ConsumeByClient reads with one of franz-go's consumers. With a Group it is a member by the protocol of KIP-848, and commits what it has read.
func ConsumeByClient(ctx context.Context, o ClientOptions) (*Result, error) {
	return measureClient(ctx, "consume", &o, true, func(ctx context.Context, count func(int)) error {
		if o.Group == "" {
			return o.poll(ctx, count, func(*kgo.Client) error { return nil })
		}
		commit := func(c *kgo.Client) error { return c.CommitUncommittedOffsets(ctx) }
		return o.poll(ctx, count, commit, kgo.ConsumerGroup(o.Group), kgo.DisableAutoCommit(), kgo.ServerSideBalancer())
	})
}

// Share reads as the member of a share group. A record counts when the broker has answered its acceptance.
func Share(ctx context.Context, o ClientOptions) (*Result, error) {
	return measureClient(ctx, "share", &o, true, func(ctx context.Context, count func(int)) error {
		if err := o.shareFromTheStart(ctx); err != nil {
			return err
		}
		ctx, fail := context.WithCancelCause(ctx)
		defer fail(nil)
		answered := func(_ *kgo.Client, results kgo.ShareAckResults) {
			for _, r := range results {
				if r.Err != nil {
					fail(r.Err)
				}
			}
		}
		accept := func(c *kgo.Client) error {
			c.MarkAcks(kgo.AckAccept)
			return c.FlushAcks(ctx)
		}
		err := o.poll(ctx, count, accept, kgo.ShareGroup(o.Group), kgo.ShareMaxRecords(int32(o.Records)), kgo.ShareMaxRecordsStrict(), kgo.ShareAckCallback(answered))
		return cmp.Or(context.Cause(ctx), err)
	})
}

// poll reads the topic until something fails, and calls finish for what each poll has brought.
func (o *ClientOptions) poll(ctx context.Context, count func(int), finish func(*kgo.Client) error, opts ...kgo.Opt) error {
	client, err := o.client(append(opts, kgo.ConsumeTopics(o.Topic))...)
	if err != nil {
		return err
	}
	defer client.Close()
	for {
		fetches := client.PollFetches(ctx)
		if err := cmp.Or(fetches.Err(), finish(client)); err != nil {
			return err
		}
		count(fetches.NumRecords())
	}
}

func (o *ClientOptions) shareFromTheStart(ctx context.Context) error {
	client, err := o.client()
	if err != nil {
		return err
	}
	defer client.Close()
	req := kmsg.NewPtrIncrementalAlterConfigsRequest()
	req.Resources = []kmsg.IncrementalAlterConfigsRequestResource{{
		ResourceType: kmsg.ConfigResourceTypeGroupConfig, ResourceName: o.Group,
		Configs: []kmsg.IncrementalAlterConfigsRequestResourceConfig{{Name: "share.auto.offset.reset", Value: kmsg.StringPtr("earliest")}},
	}}
	resp, err := req.RequestWith(ctx, client)
	if err != nil {
		return err
	}
	for _, r := range resp.Resources {
		err = cmp.Or(err, kerr.ErrorForCode(r.ErrorCode))
	}
	return err
}
