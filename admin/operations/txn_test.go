package operations

import (
	"strings"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kfake"
	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/kmsg"
)

// openTransaction leaves a transaction open that has one record in partition 0 of a topic.
func openTransaction(t *testing.T, target Target, id, topic string) *kgo.Client {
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

func TestAFilterThatABrokerCantApplyIsAnError(t *testing.T) {
	pattern := "a.*"
	for want, c := range map[string]struct {
		req  kmsg.ListTransactionsRequest
		resp kmsg.ListTransactionsResponse
	}{
		"too old to filter transactions by duration": {kmsg.ListTransactionsRequest{DurationFilterMillis: 5}, kmsg.ListTransactionsResponse{}},
		"too old to filter transactions by pattern": {
			kmsg.ListTransactionsRequest{DurationFilterMillis: -1, TransactionalIDPattern: &pattern}, kmsg.ListTransactionsResponse{Version: 1},
		},
		"does not know the state Strange": {kmsg.ListTransactionsRequest{}, kmsg.ListTransactionsResponse{Version: 2, UnknownStateFilters: []string{"Strange"}}},
		"COORDINATOR_LOAD_IN_PROGRESS":    {kmsg.ListTransactionsRequest{}, kmsg.ListTransactionsResponse{Version: 2, ErrorCode: 14}},
	} {
		if err := checkTransactionFilters(&c.req, &c.resp); err == nil || !strings.Contains(err.Error(), want) {
			t.Errorf("got %v, want %q", err, want)
		}
	}
	if err := checkTransactionFilters(&kmsg.ListTransactionsRequest{DurationFilterMillis: -1}, &kmsg.ListTransactionsResponse{}); err != nil {
		t.Errorf("no filter: %v", err)
	}
}

// hangingFake has a partition whose leader reports a transaction that is open since offset 7, and that no coordinator knows. The
// transaction ends after openResponses DescribeProducers responses.
func hangingFake(t *testing.T, openResponses int) (target Target, producerID int64) {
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
	return Target{Bootstrap: c.ListenAddrs(), Timeout: 10 * time.Second}, producerID
}

func TestATransactionThatEndsDuringTheSearchDoesNotHang(t *testing.T) {
	target, _ := hangingFake(t, 1)
	list, err := FindHangingTransactions(t.Context(), target, FindHangingOptions{Broker: -1})
	if err != nil || len(list) != 0 {
		t.Errorf("got %+v, %v", list, err)
	}
}

func TestATransactionThatItsCoordinatorKnowsDoesNotHang(t *testing.T) {
	target := fake(t, kfake.SeedTopics(1, "orders"))
	openTransaction(t, target, "a", "orders")
	if list, err := FindHangingTransactions(t.Context(), target, FindHangingOptions{Broker: -1}); err != nil || len(list) != 0 {
		t.Errorf("got %+v, %v", list, err)
	}
}
