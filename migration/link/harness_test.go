package link_test

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/streambus/streambus/admin/operations"
	"github.com/streambus/streambus/embedded"
	"github.com/streambus/streambus/embedded/streambustest"
	"github.com/streambus/streambus/internal/testing/testwait"
	"github.com/streambus/streambus/kafkaproto"
)

const (
	timeout = 2 * time.Minute
	topic   = "events"
)

// cluster is an in-process cluster with at most one link, and one topic of one partition.
type cluster struct {
	*embedded.Cluster
	t     *testing.T
	local *kgo.Client // a standby does not redirect it
	admin *kadm.Client
}

func startCluster(t *testing.T, nodes int) *cluster {
	return startWith(t, embedded.Options{Nodes: nodes})
}

func startWith(t *testing.T, o embedded.Options) *cluster {
	properties := map[string]string{"log.cleaner.backoff.ms": "100", "log.retention.check.interval.ms": "100"}
	maps.Copy(properties, o.Config)
	o.Config = properties
	c := &cluster{t: t, Cluster: streambustest.Start(t, o)}
	c.local = c.client(kgo.ClientID(kafkaproto.CommandLineClient))
	c.admin = kadm.NewClient(c.local)
	return c
}

// startSource starts one node with the topic. configs are KEY=VALUE.
func startSource(t *testing.T, configs ...string) *cluster {
	c := startCluster(t, 1)
	set := map[string]*string{}
	for _, config := range configs {
		key, value, _ := strings.Cut(config, "=")
		set[key] = &value
	}
	_, err := c.admin.CreateTopic(t.Context(), 1, 1, set, topic)
	must(t, err)
	return c
}

func must(t *testing.T, err error) {
	t.Helper()
	if err != nil {
		t.Fatal(err)
	}
}

func equal[T comparable](got, want T) error {
	if got != want {
		return fmt.Errorf("got %v, want %v", got, want)
	}
	return nil
}

func (c *cluster) context() context.Context {
	ctx, cancel := context.WithTimeout(c.t.Context(), timeout)
	c.t.Cleanup(cancel)
	return ctx
}

func (c *cluster) client(opts ...kgo.Opt) *kgo.Client {
	client, err := kgo.NewClient(append(opts, kgo.SeedBrokers(c.Addrs()...), kgo.DefaultProduceTopic(topic), kgo.DisableClientMetrics(),
		kgo.ProducerBatchCompression(kgo.NoCompression()), kgo.UnknownTopicRetries(-1), kgo.FetchMaxWait(200*time.Millisecond),
		kgo.MetadataMinAge(50*time.Millisecond), kgo.RetryBackoffFn(func(int) time.Duration { return 100 * time.Millisecond }))...)
	must(c.t, err)
	c.t.Cleanup(client.Close)
	return client
}

// produce writes one batch for each word: KEY=VALUE, or KEY for a tombstone.
func (c *cluster) produce(client *kgo.Client, words string) {
	c.t.Helper()
	for word := range strings.FieldsSeq(words) {
		key, value, ok := strings.Cut(word, "=")
		r := &kgo.Record{Key: []byte(key)}
		if ok {
			r.Value = []byte(value)
		}
		must(c.t, client.ProduceSync(c.context(), r).FirstErr())
	}
}

func (c *cluster) beginTransaction(words string) *kgo.Client {
	c.t.Helper()
	client := c.client(kgo.TransactionalID("writer"), kgo.TransactionTimeout(10*time.Minute))
	testwait.NoError(c.t, func() error {
		_, _, err := client.ProducerID(c.context())
		return err
	})
	must(c.t, client.BeginTransaction())
	c.produce(client, words)
	return client
}

// read returns a topic's records in the format of produce. An uncommitted read includes each transaction marker as
// MARKER.
func (c *cluster) read(name string, committed bool) (words []string, err error) {
	ctx := c.context()
	topics, err := c.admin.ListTopics(kadm.WithAuthorizedOps(ctx), name) // bypasses the metadata cache
	starts, startsErr := c.admin.ListStartOffsets(ctx, name)
	if err := errors.Join(err, startsErr, topics.Error(), starts.Error()); err != nil {
		return nil, err
	}
	opts := kgo.ProcessFetchPartitionOpts{Offset: starts[name][0].Offset, KeepControlRecords: !committed}
	req := kmsg.NewPtrFetchRequest()
	if committed {
		req.IsolationLevel = 1
		opts.IsolationLevel = kgo.ReadCommitted()
	}
	for {
		p := kmsg.NewFetchRequestTopicPartition()
		p.FetchOffset = opts.Offset
		p.PartitionMaxBytes = 1 << 20
		req.Topics = []kmsg.FetchRequestTopic{{TopicID: topics[name].ID, Partitions: []kmsg.FetchRequestTopicPartition{p}}}
		resp, err := req.RequestWith(ctx, c.local.Broker(int(topics[name].Partitions[0].Leader)))
		if err != nil {
			return nil, err
		}
		got, next := kgo.ProcessFetchPartition(opts, &resp.Topics[0].Partitions[0], kgo.DefaultDecompressor(), nil)
		if got.Err != nil || next == opts.Offset {
			return words, got.Err
		}
		opts.Offset = next
		for _, r := range got.Records {
			if r.Attrs.IsControl() {
				words = append(words, "MARKER")
			} else {
				words = append(words, strings.TrimSuffix(fmt.Sprintf("%s=%s", r.Key, r.Value), "="))
			}
		}
	}
}

// filler is written to roll segments, and ignored in comparisons.
const filler = "filler=0"

func (c *cluster) has(name string, committed bool, want string) error {
	words, err := c.read(name, committed)
	return errors.Join(err, equal(strings.Join(slices.DeleteFunc(words, func(w string) bool { return w == filler }), " "), want))
}

func (c *cluster) awaitCommitted(want string) {
	c.t.Helper()
	testwait.NoError(c.t, func() error { return c.has(topic, true, want) })
}

func (c *cluster) awaitLog(want string) {
	c.t.Helper()
	testwait.NoError(c.t, func() error { return c.has(topic, false, want) })
}

func (c *cluster) compactTo(want string) {
	c.t.Helper()
	testwait.NoError(c.t, func() error {
		c.produce(c.local, filler)
		return c.has(topic, false, want)
	})
}

func (c *cluster) command(r operations.LinkRequest) (*operations.LinkAnswer, error) {
	r.Name = "link"
	r.MaxLag = 100_000
	r.HoldMillis = 20_000
	return operations.AskLink(c.context(), operations.Target{Bootstrap: c.Addrs(), Timeout: timeout}, r)
}

// commandWhenReady repeats a command only while the mirrors are slow to start.
func (c *cluster) commandWhenReady(r operations.LinkRequest) (resp *operations.LinkAnswer, err error) {
	c.t.Helper()
	testwait.NoError(c.t, func() error {
		resp, err = c.command(r)
		for _, transient := range []string{"partitions are not being copied", "timed out comparing"} {
			if err != nil && strings.Contains(err.Error(), transient) {
				return err
			}
		}
		return nil
	})
	return resp, err
}

func (c *cluster) access() *operations.LinkAccess {
	return &operations.LinkAccess{Bootstrap: c.Addrs()}
}

func (c *cluster) linkTo(source *cluster, settings operations.LinkSettings) {
	c.t.Helper()
	r := operations.LinkRequest{Op: "create", Source: source.access(), Settings: settings, Force: true}
	if !settings.Readable {
		r.Mode = "standby"
	}
	_, err := c.command(r)
	must(c.t, err)
}

func (c *cluster) pairWith(source *cluster) {
	c.t.Helper()
	_, err := c.command(operations.LinkRequest{Op: "create", Source: source.access(), Back: c.access()})
	must(c.t, err)
}

// switchover retries, because a switchover times out on an overloaded machine.
func (c *cluster) switchover() {
	c.t.Helper()
	testwait.NoError(c.t, func() error {
		_, err := c.command(operations.LinkRequest{Op: "switch"})
		if err != nil && c.describes("State:leading") == nil {
			return nil
		}
		return err
	})
}

func (c *cluster) describes(text string) error {
	resp, err := c.command(operations.LinkRequest{Op: "describe"})
	if got := fmt.Sprintf("%+v", resp); err == nil && !strings.Contains(got, text) {
		return fmt.Errorf("no %q in %s", text, got)
	}
	return err
}

func (c *cluster) awaitDescribed(text string) {
	c.t.Helper()
	testwait.NoError(c.t, func() error { return c.describes(text) })
}

// whileDown runs do while the cluster's only node is stopped.
func (c *cluster) whileDown(do func()) {
	c.t.Helper()
	must(c.t, c.Node(1).Stop(c.context()))
	do()
	must(c.t, c.Restart(c.context()))
}

func offsetAt(at int64) (offsets kadm.Offsets) {
	offsets.AddOffset(topic, 0, at, -1)
	return offsets
}

func (c *cluster) commit(group string, at int64) {
	c.t.Helper()
	testwait.NoError(c.t, func() error { return c.admin.CommitAllOffsets(c.context(), group, offsetAt(at)) })
}

func (c *cluster) awaitOffset(group string, want int64) {
	c.t.Helper()
	testwait.NoError(c.t, func() error {
		offsets, err := c.admin.FetchOffsets(c.context(), group)
		return errors.Join(err, equal(offsets[topic][0].At, want))
	})
}

// setGroupConfig removes the property if value is nil.
func (c *cluster) setGroupConfig(group, key string, value *string) {
	c.t.Helper()
	config := kmsg.IncrementalAlterConfigsRequestResourceConfig{Name: key, Value: value}
	if value == nil {
		config.Op = kmsg.IncrementalAlterConfigOpDelete
	}
	req := kmsg.NewPtrIncrementalAlterConfigsRequest()
	req.Resources = []kmsg.IncrementalAlterConfigsRequestResource{{
		ResourceType: kmsg.ConfigResourceTypeGroupConfig, ResourceName: group, Configs: []kmsg.IncrementalAlterConfigsRequestResourceConfig{config},
	}}
	resp, err := req.RequestWith(c.context(), c.local)
	must(c.t, err)
	must(c.t, kerr.ErrorForCode(resp.Resources[0].ErrorCode))
}

func (c *cluster) awaitGroupConfigs(group, want string) {
	c.t.Helper()
	req := kmsg.NewPtrDescribeConfigsRequest()
	req.Resources = []kmsg.DescribeConfigsRequestResource{{ResourceType: kmsg.ConfigResourceTypeGroupConfig, ResourceName: group}}
	testwait.NoError(c.t, func() error {
		resp, err := req.RequestWith(c.context(), c.local)
		if err != nil {
			return err
		}
		var set []string
		for _, config := range resp.Resources[0].Configs {
			if config.Source == kmsg.ConfigSourceGroupConfig {
				set = append(set, config.Name+"="+*config.Value)
			}
		}
		slices.Sort(set)
		return equal(strings.Join(set, " "), want)
	})
}
