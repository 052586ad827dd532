package markerchannel

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/streambus/streambus/controller"
	"github.com/streambus/streambus/internal/system/env"
	"github.com/streambus/streambus/internal/testing/testwait"
	"github.com/streambus/streambus/kafkaproto"
	"github.com/streambus/streambus/partition"
)

// coordinatorNode fakes a remote transaction coordinator, and stores its requests.
type coordinatorNode struct {
	mu       sync.Mutex
	requests []string
	codes    map[int32][]int16 // by partition: the error codes of successive responses, then 0
	fails    error
}

func (n *coordinatorNode) Do(_ context.Context, _ int32, _ int, req kmsg.Request) (kmsg.Response, error) {
	n.mu.Lock()
	defer n.mu.Unlock()
	resp := kmsg.NewPtrAddPartitionsToTxnResponse()
	for _, t := range req.(*kmsg.AddPartitionsToTxnRequest).Transactions {
		text := fmt.Sprintf("%s %d/%d only=%v", t.TransactionalID, t.ProducerID, t.ProducerEpoch, t.VerifyOnly)
		out := kmsg.AddPartitionsToTxnResponseTransaction{TransactionalID: t.TransactionalID}
		for _, topic := range t.Topics {
			text += fmt.Sprint(" ", topic.Topic, topic.Partitions)
			rows := kmsg.AddPartitionsToTxnResponseTransactionTopic{Topic: topic.Topic}
			for _, p := range topic.Partitions {
				row := kmsg.AddPartitionsToTxnResponseTransactionTopicPartition{Partition: p}
				if codes := n.codes[p]; len(codes) > 0 {
					row.ErrorCode, n.codes[p] = codes[0], codes[1:]
				}
				rows.Partitions = append(rows.Partitions, row)
			}
			out.Topics = append(out.Topics, rows)
		}
		n.requests, resp.Transactions = append(n.requests, text), append(resp.Transactions, out)
	}
	return resp, n.fails
}

// startVerifier returns a Courier on node 1 whose transactions node 2 coordinates. The partitions to verify are those
// of __transaction_state.
func startVerifier(t *testing.T, n *coordinatorNode) (*Courier, *env.FakeClock) {
	clock := env.NewFakeClock(time.Unix(0, 0))
	return &Courier{
		Clock: clock, NodeID: 1, Image: func() *controller.Image { return imageOf(t, kafkaproto.TransactionsTopic, 2) }, Peers: n,
		Settings: func() Settings {
			return Settings{VerifyClients: true, RetryBackoff: 20 * time.Millisecond, RetryTime: 100 * time.Millisecond, MarkerTimeout: time.Minute}
		},
	}, clock
}

func verifyRequestFor(id string, number int32, gather bool) partition.VerifyRequest {
	return partition.VerifyRequest{
		Partition:       kafkaproto.TopicPartition{Topic: kafkaproto.TopicID{1}, Partition: kafkaproto.PartitionID(number)},
		TransactionalID: id, ProducerID: 7, ProducerEpoch: 3, Add: true, Gather: gather,
	}
}

// Adding 10,000 partitions one by one would write 200 MB, because each record lists all partitions so far.
func TestProduceRequestNeedsOneVerification(t *testing.T) {
	n := &coordinatorNode{codes: map[int32][]int16{1: {kafkaproto.ErrProducerFenced.Num}, 2: {kafkaproto.ErrConcurrentTransactions.Num}}}
	c, clock := startVerifier(t, n)
	errs := make([]chan error, 4)
	for i := range errs {
		errs[i] = make(chan error, 1)
		c.Verify(verifyRequestFor("a", int32(i), true), func(err error) { errs[i] <- err })
	}
	c.Verify(verifyRequestFor("b", 0, true), func(error) { t.Error("nobody has sent it") })
	c.SendGathered("a")
	want := []error{nil, kafkaproto.ErrProducerFenced, nil, nil}
	for _, i := range []int{0, 1, 3} {
		if err := <-errs[i]; !errors.Is(err, want[i]) {
			t.Errorf("partition %d: %v, want %v", i, err, want[i])
		}
	}
	for clock.Pending() == 0 {
		time.Sleep(time.Millisecond)
	}
	clock.Advance(firstBackoff) // only the third partition is retried
	if err := <-errs[2]; err != nil {
		t.Errorf("partition 2: %v", err)
	}
	requests := []string{"a 7/3 only=false __transaction_state[0 1 2 3]", "a 7/3 only=false __transaction_state[2]"}
	if !slices.Equal(n.requests, requests) {
		t.Errorf("asked %q\nwant  %q", n.requests, requests)
	}
}

func TestUngatheredVerificationIsSentImmediately(t *testing.T) {
	n := &coordinatorNode{}
	c, _ := startVerifier(t, n)
	done := make(chan error, 1)
	c.Verify(verifyRequestFor("a", 0, false), func(err error) { done <- err })
	if err := <-done; err != nil || len(n.requests) != 1 {
		t.Errorf("%v, asked %q", err, n.requests)
	}
}

func TestVerificationDoesNotWaitForASilentNodeOnceTheCoordinatorIsOffline(t *testing.T) {
	c, clock := startVerifier(t, nil)
	var leader atomic.Int32
	leader.Store(2)
	n := silent{make(chan struct{})}
	c.Peers = n
	c.Image = func() *controller.Image { return imageOf(t, kafkaproto.TransactionsTopic, leader.Load()) }
	done := make(chan error, 1)
	c.Verify(verifyRequestFor("a", 0, false), func(err error) { done <- err })
	<-n.requests
	leader.Store(controller.NoLeader)
	clock.Advance(watchInterval)
	testwait.Until(t, "the verification fails", func() bool { return len(done) > 0 })
	if err := <-done; err == nil {
		t.Error("the transaction was verified without a coordinator")
	}
}
