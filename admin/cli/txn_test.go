package cli

import (
	"errors"
	"fmt"
	"strings"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kfake"
	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/streambus/streambus/admin/operations"
)

// openTransaction leaves a transaction open that has one record in partition 0 of a topic.
func openTransaction(t *testing.T, target operations.Target, id, topic string) *kgo.Client {
	t.Helper()
	client, err := target.Connect(t.Context(), kgo.TransactionalID(id), kgo.DefaultProduceTopic(topic))
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(client.Close)
	if err := client.BeginTransaction(); err != nil {
		t.Fatal(err)
	}
	if err := client.ProduceSync(t.Context(), kgo.StringRecord("open")).FirstErr(); err != nil {
		t.Fatal(err)
	}
	return client
}

func TestTransactionsAreListedAndDescribed(t *testing.T) {
	target := fake(t, kfake.SeedTopics(1, "orders"))
	openTransaction(t, target, "b", "orders")
	a := openTransaction(t, target, "a", "orders")
	if err := a.EndTransaction(t.Context(), kgo.TryCommit); err != nil {
		t.Fatal(err)
	}
	for want, o := range map[string]operations.ListTransactionsOptions{
		"a Empty, b Ongoing": {}, "b Ongoing": {States: []string{"ongoing"}}, "a Empty": {Pattern: "a"}, "": {ProducerIDs: []int64{1 << 40}},
	} {
		list, err := operations.ListTransactions(t.Context(), target, o)
		var got []string
		for _, s := range list {
			got = append(got, s.TransactionalID+" "+s.State)
		}
		if err != nil || strings.Join(got, ", ") != want {
			t.Errorf("%+v: got %q, %v, want %q", o, got, err, want)
		}
	}
	for _, bad := range []operations.ListTransactionsOptions{{States: []string{"x"}}, {Pattern: "("}, {LongerThan: -1}} {
		if _, err := operations.ListTransactions(t.Context(), target, bad); !isUsage(err) {
			t.Errorf("%+v: %v", bad, err)
		}
	}

	list, err := operations.DescribeTransactions(t.Context(), target, []string{"nope", "b"})
	if !errors.Is(err, kerr.TransactionalIDNotFound) || !strings.Contains(err.Error(), "describe transaction nope") {
		t.Errorf("the one that is not there: %v", err)
	}
	if len(list) != 1 || list[0].Start == nil || *list[0].DurationMs < 0 || fmt.Sprint(list[0].Topics) != "[{orders [0]}]" {
		t.Errorf("got %+v", list)
	}
	if got := table(t, WithTable(list, WriteTransactionDescriptions)); !strings.HasPrefix(got, "TRANSACTIONAL-ID  STATE ") || !strings.Contains(got, " orders:0\n") {
		t.Errorf("got\n%s", got)
	}
	if _, err := operations.DescribeTransactions(t.Context(), target, nil); !isUsage(err) {
		t.Errorf("nothing named: %v", err)
	}
}

// hangingFake has a partition whose leader reports a transaction that is open since offset 7, and that no coordinator knows. The
// transaction ends after openResponses DescribeProducers responses.
func hangingFake(t *testing.T, openResponses int) (target operations.Target, producerID int64) {
	t.Helper()
	c, err := kfake.NewCluster(kfake.NumBrokers(1), kfake.SeedTopics(1, "orders"))
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(c.Close)
	producerID = 900
	c.ControlKey(int16(kmsg.DescribeProducers), func(req kmsg.Request) (kmsg.Response, error, bool) {
		c.KeepControl()
		resp := req.ResponseKind().(*kmsg.DescribeProducersResponse)
		topic := kmsg.NewDescribeProducersResponseTopic()
		topic.Topic = "orders"
		partition := kmsg.NewDescribeProducersResponseTopicPartition()
		if openResponses--; openResponses >= 0 {
			p := kmsg.NewDescribeProducersResponseTopicPartitionActiveProducer()
			p.ProducerID, p.CurrentTxnStartOffset, p.CoordinatorEpoch = producerID, 7, -1
			p.LastTimestamp = time.Now().Add(-time.Hour).UnixMilli()
			partition.ActiveProducers = append(partition.ActiveProducers, p)
		}
		topic.Partitions = append(topic.Partitions, partition)
		resp.Topics = append(resp.Topics, topic)
		return resp, nil, true
	})
	return operations.Target{Bootstrap: c.ListenAddrs(), Timeout: 10 * time.Second}, producerID
}

func TestTransactionsWithoutCoordinatorHang(t *testing.T) {
	target, id := hangingFake(t, 1000)
	o := operations.FindHangingOptions{Broker: -1, MaxTimeout: 15 * time.Minute}
	list, err := operations.FindHangingTransactions(t.Context(), target, o)
	if err != nil || len(list) != 1 || list[0].ProducerID != id || *list[0].TxnStart != 7 || list[0].DurationMs < 3_600_000 {
		t.Fatalf("got %+v, %v", list, err)
	}
	if got := table(t, WithTable(list, WriteHangingTransactions)); !strings.Contains(got, "\norders  0          7 ") {
		t.Errorf("got\n%s", got)
	}
	for name, none := range map[string]operations.FindHangingOptions{
		"younger than the timeout": {Broker: -1, MaxTimeout: 2 * time.Hour}, "on a broker without replicas": {Broker: 5, MaxTimeout: time.Minute},
	} {
		if list, err := operations.FindHangingTransactions(t.Context(), target, none); err != nil || list == nil || len(list) != 0 {
			t.Errorf("%s: %+v, %v", name, list, err)
		}
	}
	o.Partitions = []operations.PartitionSelection{{Topic: "nope"}}
	if _, err := operations.FindHangingTransactions(t.Context(), target, o); !errors.Is(err, kerr.UnknownTopicOrPartition) {
		t.Errorf("a topic that is not there: %v", err)
	}
}

func TestATransactionIsAbortedByItsFirstOffset(t *testing.T) {
	target, id := hangingFake(t, 1000)
	o := operations.AbortTransactionOptions{Partition: operations.PartitionSelection{Topic: "orders", Partitions: []int32{0}}, StartOffset: 7, ProducerID: -1, ProducerEpoch: -1, CoordinatorEpoch: -1}
	aborted, err := operations.AbortTransaction(t.Context(), target, o)
	if err != nil {
		t.Fatal(err)
	}
	golden(t, table(t, WithTable(aborted, WriteAbortedTransaction)), fmt.Sprintf("aborted the transaction of producer %d in orders:0\n", id))
	o.StartOffset = 8
	if _, err := operations.AbortTransaction(t.Context(), target, o); err == nil || err.Error() != "no open transaction in orders:0 starts at offset 8" {
		t.Errorf("no such transaction: %v", err)
	}
	byProducer := operations.AbortTransactionOptions{Partition: o.Partition, StartOffset: -1, ProducerID: 5, CoordinatorEpoch: 2}
	if aborted, err := operations.AbortTransaction(t.Context(), target, byProducer); err != nil || aborted.ProducerID != 5 {
		t.Errorf("by its producer: %+v, %v", aborted, err)
	}
	byProducer.Partition.Partitions = []int32{3}
	if _, err := operations.AbortTransaction(t.Context(), target, byProducer); !errors.Is(err, kerr.UnknownTopicOrPartition) {
		t.Errorf("no such partition: %v", err)
	}
	both, neither, many := o, o, o
	both.ProducerID, both.ProducerEpoch = 1, 1
	neither.StartOffset = -1
	many.Partition.Partitions = nil
	for _, bad := range []operations.AbortTransactionOptions{both, neither, many} {
		if _, err := operations.AbortTransaction(t.Context(), target, bad); !isUsage(err) {
			t.Errorf("%+v: %v", bad, err)
		}
	}
}

func TestTerminateAbortsTransactionAndFencesProducer(t *testing.T) {
	target := fake(t, kfake.SeedTopics(1, "orders"))
	producer := openTransaction(t, target, "dead", "orders")
	list, err := operations.TerminateTransactions(t.Context(), target, []string{"dead", "nope"})
	if !errors.Is(err, kerr.TransactionalIDNotFound) || !strings.Contains(err.Error(), "terminate transaction nope") || len(list) != 1 {
		t.Fatalf("got %+v, %v", list, err)
	}
	golden(t, table(t, WithTable(list, WriteTerminatedTransactions)), fmt.Sprintf("dead: aborted its transaction, and fenced producer %d\n", list[0].ProducerID))
	if producer.EndTransaction(t.Context(), kgo.TryCommit) == nil {
		t.Error("its producer still committed it")
	}
	if list, err = operations.TerminateTransactions(t.Context(), target, []string{"dead"}); err != nil || !strings.Contains(table(t, WithTable(list, WriteTerminatedTransactions)), "had no open transaction") {
		t.Errorf("once more: %+v, %v", list, err)
	}
	if _, err := operations.TerminateTransactions(t.Context(), target, nil); !isUsage(err) {
		t.Errorf("nothing named: %v", err)
	}
}
