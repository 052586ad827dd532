package compat

import (
	"fmt"
	"maps"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"
)

// The broker's properties for transactions do what they do in Kafka.

func TestTransactionStateTopicConfigs(t *testing.T) {
	parallel(t)
	b := startBroker(t, "--set", "transaction.state.log.num.partitions=7", "--set", "transaction.state.log.segment.bytes=1048576",
		"--set", "transaction.state.log.replication.factor=1", "--set", "transaction.state.log.min.isr=1")
	settleTransactions(t, b)
	admin := kadm.NewClient(openClient(t, b))
	topics, err := admin.ListTopicsWithInternal(t.Context())
	if err != nil {
		t.Fatal(err)
	}
	const name = "__transaction_state"
	if n := len(topics[name].Partitions); n != 7 {
		t.Errorf("%d partitions", n)
	}
	described, err := admin.DescribeTopicConfigs(t.Context(), name)
	if err != nil {
		t.Fatal(err)
	}
	got := map[string]string{}
	for _, c := range described[0].Configs {
		if c.Source == kmsg.ConfigSourceDynamicTopicConfig {
			got[c.Key] = c.MaybeValue()
		}
	}
	want := map[string]string{
		"cleanup.policy": "compact", "compression.type": "uncompressed", "min.insync.replicas": "1", "segment.bytes": "1048576",
		"unclean.leader.election.enable": "false",
	}
	if !maps.Equal(got, want) {
		t.Errorf("configs are %v, want %v", got, want)
	}
}

// TestTransactionStateTopicMinISR: transaction.state.log.min.isr applies regardless of the settings of the data topics.
func TestTransactionStateTopicMinISR(t *testing.T) {
	parallel(t)
	c := startThree(t, "--set", "transaction.state.log.min.isr=3", "--set", "transaction.state.log.num.partitions=1")
	find := kmsg.NewPtrFindCoordinatorRequest()
	find.Version, find.CoordinatorType, find.CoordinatorKeys = 4, 1, []string{"a"}
	openWire(t, c.node(1).addr).must(t, find) // which makes the topic
	eventually(t, "a coordinator with three replicas", func() bool { return initProducerAs(t, c, "a") == 0 })
	c.node(3).kill9()
	eventually(t, "a refusal with two replicas", func() bool {
		return initProducerAs(t, c, "a") == kerr.CoordinatorNotAvailable.Code
	})
	c.node(3).start()
	eventually(t, "three replicas again", func() bool { return initProducerAs(t, c, "a") == 0 })
}

// initProducerAs asks a coordinator on any node for a producer, and returns the code.
func initProducerAs(t *testing.T, c *cluster, txn string) int16 {
	t.Helper()
	code := kerr.NotCoordinator.Code
	for _, b := range c.nodes {
		w, err := dialWire(b.addr)
		if err != nil {
			continue
		}
		req := initOf(txn)
		req.Version = 4
		resp, err := w.ask(req)
		w.close()
		if err != nil {
			continue
		}
		if got := resp.(*kmsg.InitProducerIDResponse).ErrorCode; got != kerr.NotCoordinator.Code {
			code = got
		}
	}
	return code
}

// TestPartitionVerificationCanBeDisabled for clients that add partitions themselves, also while the broker runs.
func TestPartitionVerificationCanBeDisabled(t *testing.T) {
	parallel(t)
	b, g := startTransactions(t)
	row := g.topic("t", 1) + ":0"
	admin := kadm.NewClient(openClient(t, b))
	for round, verified := range []bool{true, false, true} {
		value := fmt.Sprint(verified)
		if _, err := admin.AlterBrokerConfigs(t.Context(), []kadm.AlterConfig{{Name: "transaction.partition.verification.enable", Value: &value}}); err != nil {
			t.Fatal(err)
		}
		want := int16(0)
		if verified {
			want = kerr.TransactionAbortable.Code
		}
		attempts := 0
		eventually(t, "a change of the property", func() bool {
			attempts++
			p := g.initialize(fmt.Sprintf("round-%d-%d", round, attempts)) // a transaction that was let in stays
			g.ask("a", 11, produceOf(g, 11, p, row, 0, "a"))
			return codeIn(g.lastLine()) == want
		})
	}
}

// TestProduceWaitsForPreviousTransaction for up to add.partitions.to.txn.retry.backoff.max.ms.
func TestProduceWaitsForPreviousTransaction(t *testing.T) {
	parallel(t)
	const long = 3 * time.Second
	for name, waitTimeout := range map[string]time.Duration{"not at all": 0, "for 3 s": long} {
		t.Run(name, func(t *testing.T) {
			_, g := startTransactions(t, "--set", fmt.Sprint("add.partitions.to.txn.retry.backoff.max.ms=", waitTimeout.Milliseconds()))
			blocked, free := g.topic("blocked", 1)+":0", g.topic("free", 1)+":0"
			p := g.initialize("waits")
			g.ask("a", 1, markerOf(p, false, 9, blocked)) // the partition takes no marker of an older coordinator afterwards
			g.try(3, addOf(3, p, blocked))
			g.ask("a", 5, endOf(p, true))
			p.epoch++
			began := time.Now()
			g.ask("a", 12, produceOf(g, 12, p, free, 0, "early"))
			took := time.Since(began)
			g.mustSay(fmt.Sprintf("ErrorCode:%d", concurrentTransactions))
			if took < waitTimeout-100*time.Millisecond {
				t.Errorf("answered after %v", took)
			}
		})
	}
}
