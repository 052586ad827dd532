package cli

import (
	"bytes"
	"errors"
	"strings"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kfake"
	"github.com/twmb/franz-go/pkg/kgo"

	"github.com/streambus/streambus/admin/operations"
)

// fake starts a cluster that lives as long as the test.
func fake(t *testing.T, opts ...kfake.Opt) operations.Target {
	t.Helper()
	c, err := kfake.NewCluster(append([]kfake.Opt{kfake.NumBrokers(1)}, opts...)...)
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(c.Close)
	return operations.Target{Bootstrap: c.ListenAddrs(), Timeout: 10 * time.Second}
}

// produce writes lines and fails the test if one of them fails.
func produce(t *testing.T, target operations.Target, o ProduceOptions, input string) *operations.ProduceSummary {
	t.Helper()
	o.Linger = 0
	s, err := Produce(t.Context(), target, o, strings.NewReader(input))
	if err != nil || s.Failed > 0 {
		t.Fatalf("produce: %v, %+v", err, s)
	}
	return s
}

// consume returns what is printed up to the end.
func consume(t *testing.T, target operations.Target, o ConsumeOptions) string {
	t.Helper()
	var out bytes.Buffer
	o.UntilEnd = true
	if _, err := Consume(t.Context(), target, o, &out); err != nil {
		t.Fatal(err)
	}
	return out.String()
}

func isUsage(err error) bool {
	var u *operations.UsageError
	return errors.As(err, &u)
}

func TestTopicsAreCreatedListedDescribedAndDeleted(t *testing.T) {
	target := fake(t)
	ctx := t.Context()
	_, err := operations.CreateTopic(ctx, target, operations.CreateTopicOptions{
		Name: "orders", Partitions: 3, ReplicationFactor: 1, Configs: []string{"retention.ms=1000"},
	})
	if err != nil {
		t.Fatal(err)
	}
	_, err = operations.CreateTopic(ctx, target, operations.CreateTopicOptions{Name: "orders", Partitions: 3, ReplicationFactor: 1})
	if !errors.Is(err, kerr.TopicAlreadyExists) || !strings.Contains(err.Error(), "create topic orders: TOPIC_ALREADY_EXISTS") {
		t.Errorf("second creation: %v", err)
	}
	created, err := operations.CreateTopic(ctx, target, operations.CreateTopicOptions{Name: "orders", Partitions: 3, ReplicationFactor: 1, IfNotExists: true})
	if err != nil || !created.Existed {
		t.Errorf("creation unless it exists: %+v, %v", created, err)
	}
	list, err := operations.ListTopics(ctx, target, operations.ListTopicsOptions{})
	if err != nil || len(list) != 1 || list[0].Name != "orders" || list[0].Partitions != 3 || list[0].ReplicationFactor != 1 {
		t.Errorf("list: %+v, %v", list, err)
	}
	o := NewProduceOptions("orders")
	o.Partition = 1
	produce(t, target, o, "a\nb\n")
	described, err := operations.DescribeTopics(ctx, target, []string{"orders", "nope"})
	if !errors.Is(err, kerr.UnknownTopicOrPartition) || len(described) != 1 {
		t.Fatalf("describe: %+v, %v", described, err)
	}
	p := described[0].Partitions[1]
	if *p.Start != 0 || *p.End != 2 || p.Leader < 0 || len(p.Replicas) != 1 {
		t.Errorf("partition 1: %+v", p)
	}
	if described[0].Configs["retention.ms"] != "1000" {
		t.Errorf("configs: %v", described[0].Configs)
	}
	deleted, err := operations.DeleteTopics(ctx, target, operations.DeleteTopicsOptions{Names: []string{"orders", "nope"}})
	if !errors.Is(err, kerr.UnknownTopicOrPartition) || len(deleted.Deleted) != 1 {
		t.Errorf("delete: %+v, %v", deleted, err)
	}
	deleted, err = operations.DeleteTopics(ctx, target, operations.DeleteTopicsOptions{Names: []string{"orders"}, IfExists: true})
	if err != nil || len(deleted.Missing) != 1 {
		t.Errorf("delete again: %+v, %v", deleted, err)
	}
}

func TestReadCommittedEndsAfterAbortedTransaction(t *testing.T) {
	target := fake(t, kfake.SeedTopics(1, "a"))
	client, err := kgo.NewClient(kgo.SeedBrokers(target.Bootstrap...), kgo.TransactionalID("x"), kgo.DefaultProduceTopic("a"))
	if err != nil {
		t.Fatal(err)
	}
	defer client.Close()
	transact(t, client, "kept", kgo.TryCommit)
	transact(t, client, "dropped", kgo.TryAbort)
	o := NewConsumeOptions("a")
	o.ReadCommitted = true
	if got := consume(t, target, o); got != "kept\n" {
		t.Errorf("read_committed printed %q", got)
	}
	o.ReadCommitted = false
	if got := consume(t, target, o); got != "kept\ndropped\n" {
		t.Errorf("read_uncommitted printed %q", got)
	}
}

func transact(t *testing.T, client *kgo.Client, value string, end kgo.TransactionEndTry) {
	t.Helper()
	if err := client.BeginTransaction(); err != nil {
		t.Fatal(err)
	}
	if err := client.ProduceSync(t.Context(), kgo.StringRecord(value)).FirstErr(); err != nil {
		t.Fatal(err)
	}
	if err := client.EndTransaction(t.Context(), end); err != nil {
		t.Fatal(err)
	}
}
