package delivery

import (
	"context"
	"errors"
	"fmt"
	"net"
	"slices"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kfake"
	"github.com/twmb/franz-go/pkg/kgo"

	"github.com/streambus/streambus/internal/testing/testwait"
)

// cluster is three fake brokers in virtual time.
type cluster struct {
	*kfake.Cluster
	t       *testing.T
	network *kfake.VirtualNetwork
	wrap    func(net.Conn) net.Conn // may be nil
}

func withCluster(t *testing.T, test func(*testing.T, *cluster)) {
	t.Parallel()
	testwait.Bubble(t, func(t *testing.T) {
		c := &cluster{t: t, network: &kfake.VirtualNetwork{}}
		c.Cluster = kfake.MustCluster(kfake.ListenFn(c.network.Listen), kfake.Ports(9001, 9002, 9003))
		t.Cleanup(c.Close)
		test(t, c)
	})
}

func (c *cluster) check(err error) {
	c.t.Helper()
	if err != nil {
		c.t.Fatal(err)
	}
}

func (c *cluster) connect(opts ...kgo.Opt) (*kgo.Client, error) {
	return kgo.NewClient(append(opts, kgo.SeedBrokers(c.ListenAddrs()...), kgo.Dialer(func(ctx context.Context, network, address string) (net.Conn, error) {
		conn, err := c.network.DialContext(ctx, network, address)
		if err == nil && c.wrap != nil {
			conn = c.wrap(conn)
		}
		return conn, err
	}))...)
}

func (c *cluster) producer(o ProducerOptions, opts ...kgo.Opt) *Producer {
	client, err := c.connect(append([]kgo.Opt{kgo.ProducerLinger(0), kgo.ProducerBatchCompression()}, opts...)...)
	c.check(err)
	p := NewProducer(client, o)
	c.t.Cleanup(func() {
		p.Close("the test has ended")
		client.Close()
	})
	return p
}

// produce returns the error of each record.
func produce(p *Producer, records ...*kgo.Record) []error {
	errs := make([]error, len(records))
	p.Produce(context.Background(), records, func(number int64, _ *kgo.Record, err error) { errs[number] = err })
	return errs
}

func numbered(topic string, partition int32, n int) (records []*kgo.Record) {
	for i := range n {
		records = append(records, &kgo.Record{Topic: topic, Partition: partition, Value: fmt.Append(nil, i)})
	}
	return records
}

func (c *cluster) fill(topic string, partition int32, n int) {
	c.t.Helper()
	c.check(errors.Join(produce(c.producer(ProducerOptions{}), numbered(topic, partition, n)...)...))
}

// stored returns the values of a partition by offset.
func (c *cluster) stored(topic string, partition int32) (values []string) {
	c.t.Helper()
	tp := TopicPartition{topic, partition}
	reader := c.consumer(ConsumerOptions{
		Partitions: map[TopicPartition]int64{tp: 0}, Ends: map[TopicPartition]int64{tp: c.PartitionInfo(topic, partition).HighWatermark},
	})
	for {
		polled, err := reader.Poll(c.t.Context(), 1000)
		if errors.Is(err, ErrEnd) {
			return values
		}
		c.check(err)
		for _, r := range polled.Records {
			values = append(values, string(r.Value))
		}
	}
}

func (c *cluster) consumer(o ConsumerOptions, opts ...kgo.Opt) *Consumer {
	c.t.Helper()
	o.Connect = func(_ context.Context, own ...kgo.Opt) (*kgo.Client, error) {
		return c.connect(slices.Concat(own, opts)...)
	}
	o.CommitInterval = time.Millisecond
	consumer, err := NewConsumer(c.t.Context(), o)
	c.check(err)
	c.t.Cleanup(consumer.Suspend)
	return consumer
}

// member joins the group g, which reads the topic a.
func (c *cluster) member(start Start, opts ...kgo.Opt) *Consumer {
	c.t.Helper()
	return c.consumer(ConsumerOptions{Group: "g", Topics: []string{"a"}, Start: start, Events: true}, opts...)
}

// committed returns the offsets of the group g in the topic a.
func (c *cluster) committed() (offsets []int64) {
	c.t.Helper()
	reader := c.consumer(ConsumerOptions{Group: "g", Partitions: map[TopicPartition]int64{}})
	var list []lookup
	for _, p := range c.PartitionInfos("a") {
		list = append(list, lookup{TopicPartition: TopicPartition{"a", p.Partition}, topicID: c.TopicInfo("a").TopicID})
	}
	slices.SortFunc(list, func(a, b lookup) int { return compareTopicPartitions(a.TopicPartition, b.TopicPartition) })
	found := reader.fetchCommitted(c.t.Context(), list)
	for _, l := range list {
		c.check(found[l.TopicPartition].err)
		offsets = append(offsets, found[l.TopicPartition].offset)
	}
	return offsets
}

func (c *cluster) expectCommitted(want ...int64) {
	c.t.Helper()
	time.Sleep(time.Second)
	if got := c.committed(); !slices.Equal(got, want) {
		c.t.Errorf("the group's offsets are %v, want %v", got, want)
	}
}

// drained is what a consumer has returned within some time.
type drained struct {
	offsets map[int32][]int64
	events  map[EventKind][]Position
	skips   []Skip
}

func (c *cluster) drain(consumer *Consumer, d time.Duration) drained {
	c.t.Helper()
	ctx, cancel := context.WithTimeout(c.t.Context(), d)
	defer cancel()
	got := drained{offsets: map[int32][]int64{}, events: map[EventKind][]Position{}}
	for {
		polled, err := consumer.Poll(ctx, 7)
		if err != nil && err == ctx.Err() {
			return got
		}
		c.check(err)
		for _, r := range polled.Records {
			got.offsets[r.Partition] = append(got.offsets[r.Partition], r.Offset)
		}
		if polled.Event != nil {
			got.events[polled.Event.Kind] = append(got.events[polled.Event.Kind], polled.Event.Positions...)
		}
		if polled.Skip != nil {
			got.skips = append(got.skips, *polled.Skip)
		}
	}
}

func (d drained) expect(t *testing.T, partition int32, from, to int64) {
	t.Helper()
	var want []int64
	for offset := from; offset < to; offset++ {
		want = append(want, offset)
	}
	if !slices.Equal(d.offsets[partition], want) {
		t.Errorf("partition %d delivered %v, want %d up to %d", partition, d.offsets[partition], from, to)
	}
}

func at(partition int32, offset int64) Position {
	return Position{TopicPartition: TopicPartition{"a", partition}, Offset: offset}
}
