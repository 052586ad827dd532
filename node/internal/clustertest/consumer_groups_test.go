package clustertest

import (
	"context"
	"fmt"
	"sync"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kgo"

	"github.com/streambus/streambus/internal/system/env"
	"github.com/streambus/streambus/internal/testing/bubble"
	"github.com/streambus/streambus/internal/testing/testwait"
)

// reader is a member of a group that reads until it is closed, and remembers what it read.
type reader struct {
	*kgo.Client
	mu   sync.Mutex
	read []string
}

func startReader(t *testing.T, n *Node, options ...kgo.Opt) *reader {
	r := &reader{Client: client(t, n, append([]kgo.Opt{
		kgo.ConsumerGroup("readers"), kgo.HeartbeatInterval(50 * time.Millisecond), kgo.ConsumeResetOffset(kgo.NewOffset().AtStart()),
	}, options...)...)}
	go func() {
		for {
			fetches := r.PollFetches(context.Background())
			if fetches.IsClientClosed() {
				return
			}
			r.mu.Lock()
			fetches.EachRecord(func(record *kgo.Record) { r.read = append(r.read, string(record.Value)) })
			r.mu.Unlock()
		}
	}()
	return r
}

// awaitShares waits until each member of the group has as many partitions as the others.
func awaitShares(t *testing.T, admin *kadm.Client, members, each int) {
	t.Helper()
	testwait.Until(t, fmt.Sprintf("%d members have %d partitions each", members, each), func() bool {
		groups, err := admin.DescribeConsumerGroups(t.Context(), "readers")
		g := groups["readers"]
		if err != nil || g.Err != nil || g.State != "Stable" || len(g.Members) != members {
			return false
		}
		for _, m := range g.Members {
			if len(m.Assignment["shared"]) != each {
				return false
			}
		}
		return true
	})
}

// One member speaks the consumer protocol, one does so with a regular expression, and one speaks the classic protocol.
func TestMembersOfBothProtocolsShareAGroup(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		n := startNode(t, env.NewMem(), "group.consumer.min.heartbeat.interval.ms=1", "group.consumer.heartbeat.interval.ms=50", "group.consumer.assignment.interval.ms=0")
		admin := adminOf(t, n)
		if _, err := admin.CreateTopic(t.Context(), 6, 1, nil, "shared"); err != nil {
			t.Fatal(err)
		}
		readers := []*reader{startReader(t, n, kgo.ConsumeTopics("shared"), kgo.ServerSideBalancer())}
		awaitShares(t, admin, 1, 6)
		readers = append(readers, startReader(t, n, kgo.ConsumeRegex(), kgo.ConsumeTopics("^sha.*$"), kgo.ServerSideBalancer()))
		awaitShares(t, admin, 2, 3)
		readers = append(readers, startReader(t, n, kgo.ConsumeTopics("shared")))
		awaitShares(t, admin, 3, 2)

		producer, want := client(t, n, kgo.RecordPartitioner(kgo.RoundRobinPartitioner())), 0
		send := func() {
			t.Helper()
			for range 60 {
				if err := producer.ProduceSync(t.Context(), &kgo.Record{Topic: "shared", Value: fmt.Append(nil, want)}).FirstErr(); err != nil {
					t.Fatal(err)
				}
				want++
			}
			testwait.Until(t, "every record is read once", func() bool {
				times := map[string]int{}
				for _, r := range readers {
					r.mu.Lock()
					for _, value := range r.read {
						if times[value]++; times[value] > 1 {
							t.Fatalf("%s was read twice", value)
						}
					}
					r.mu.Unlock()
				}
				return len(times) == want
			})
		}
		send()
		for i, r := range readers {
			if r.mu.Lock(); len(r.read) != 20 {
				t.Errorf("reader %d has read %d of 60 records", i, len(r.read))
			}
			r.mu.Unlock()
		}
		readers[0].Close() // which commits and leaves
		awaitShares(t, admin, 2, 3)
		send()
	})
}
