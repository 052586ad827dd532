package clustertest

import (
	"context"
	"errors"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kgo"

	"github.com/streambus/streambus/admin/telemetry/lag"
	"github.com/streambus/streambus/internal/system/env"
	"github.com/streambus/streambus/internal/testing/bubble"
)

// lagOf takes samples on all nodes until one of them knows how far a group is behind in the one partition that it reads.
func lagOf(t *testing.T, samplers []*lag.Sampler, group string) lag.Partition {
	t.Helper()
	for end := time.Now().Add(20 * time.Second); time.Now().Before(end); time.Sleep(5 * time.Millisecond) {
		for _, s := range samplers {
			s.Take(t.Context())
			if g := s.Last().Group(group); g != nil && len(g.Topics) == 1 && g.Topics[0].Partitions[0].Known() {
				return g.Topics[0].Partitions[0]
			}
		}
	}
	t.Fatalf("no node tells how far group %s is behind", group)
	return lag.Partition{}
}

// In a cluster of three, most groups have another coordinator than the leader of what they read.
func TestCoordinatorReportsLagOfRemotePartitions(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		nodes, _, _ := startThree(t)
		c := client(t, nodes[2], kgo.SeedBrokers(nodes[1].Addr(), nodes[2].Addr(), nodes[3].Addr()))
		ordersOnThree(t, c, nodes)
		stopped := time.Now().Add(-time.Minute)
		for _, at := range []time.Time{stopped.Add(-time.Hour), stopped, time.Now()} {
			if err := c.ProduceSync(t.Context(), &kgo.Record{Topic: "orders", Value: []byte("v"), Timestamp: at}).FirstErr(); err != nil {
				t.Fatal(err)
			}
		}
		admin := kadm.NewClient(c)
		commitAll(t, admin, 1, "a", "b", "c", "d")
		samplers := []*lag.Sampler{nodes[1].NewLagSampler(), nodes[2].NewLagSampler(), nodes[3].NewLagSampler()}
		for _, group := range []string{"a", "b", "c", "d"} {
			p := lagOf(t, samplers, group)
			if behind := p.Behind(time.Now()); p.Records != 2 || p.End != 3 || behind < 60*time.Second || behind > 90*time.Second {
				t.Errorf("group %s: %+v, behind by %s", group, p, behind)
			}
		}
		commitAll(t, admin, 3, "a", "b", "c", "d")
		for _, group := range []string{"a", "b", "c", "d"} {
			if p := lagOf(t, samplers, group); p.Records != 0 || p.Behind(time.Now()) != 0 {
				t.Errorf("group %s has read all, and is behind: %+v", group, p)
			}
		}
	})
}

func commitAll(t *testing.T, admin *kadm.Client, offset int64, groups ...string) {
	t.Helper()
	ctx, cancel := context.WithTimeout(t.Context(), 20*time.Second)
	defer cancel()
	for _, group := range groups {
		err := commit(ctx, admin, group, offset)
		// The coordinator may not know a new topic yet.
		for (errors.Is(err, kerr.UnknownTopicID) || errors.Is(err, kerr.UnknownTopicOrPartition)) && env.Sleep(ctx, env.System().Clock, 10*time.Millisecond) {
			err = commit(ctx, admin, group, offset)
		}
		if err != nil {
			t.Fatal(err)
		}
	}
}

// A member that commits the offset behind the last record of a transaction has read all: only the marker follows.
func TestLagIsZeroAfterCommittedTransaction(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		n := startNode(t, env.NewMem())
		createOrders(t, n)
		c := client(t, n, kgo.DefaultProduceTopic("orders"), kgo.TransactionalID("tx"))
		transact(t, c, "one")
		transact(t, c, "two")
		admin := adminOf(t, n)
		s := n.NewLagSampler()
		for offset, want := range map[int64]int64{1: 1, 2: 1, 3: 0, 4: 0} {
			commitAll(t, admin, offset, "billing")
			if p := lagOf(t, []*lag.Sampler{s}, "billing"); p.Records != want || (p.Since >= 0) != (want > 0) {
				t.Errorf("at offset %d: %+v, want %d records", offset, p, want)
			}
		}
	})
}
