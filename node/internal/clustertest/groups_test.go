package clustertest

import (
	"context"
	"fmt"
	"math/rand/v2"
	"regexp"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/cockroachdb/pebble/v2/vfs"
	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kgo"

	"github.com/streambus/streambus/internal/system/env"
	"github.com/streambus/streambus/internal/testing/bubble"
	"github.com/streambus/streambus/internal/testing/testwait"
)

// quick are settings under which groups form at once.
var quick = []string{"group.initial.rebalance.delay.ms=0", "group.min.session.timeout.ms=100"}

func adminOf(t testing.TB, n *Node) *kadm.Client {
	t.Helper()
	return kadm.NewClient(client(t, n))
}

// commit stores offset as the committed one of partition 0 of orders, at once or not at all.
func commit(ctx context.Context, c *kadm.Client, group string, offset int64) error {
	var os kadm.Offsets
	os.AddOffset("orders", 0, offset, -1)
	res, err := c.CommitOffsets(ctx, group, os)
	if err == nil {
		err = res.Error()
	}
	return err
}

// committed is what commit has stored, -1 for nothing.
func committed(t testing.TB, c *kadm.Client, group string) int64 {
	t.Helper()
	ctx, cancel := context.WithTimeout(t.Context(), 20*time.Second)
	defer cancel()
	res, err := c.FetchOffsets(ctx, group)
	if err != nil {
		t.Fatalf("fetching the offsets of %s: %v", group, err)
	}
	if o, ok := res.Lookup("orders", 0); ok {
		return o.At
	}
	return -1
}

func createOrders(t testing.TB, n *Node) *kadm.Client {
	t.Helper()
	c := adminOf(t, n)
	if _, err := c.CreateTopic(t.Context(), 1, 1, nil, "orders"); err != nil {
		t.Fatal(err)
	}
	return c
}

func TestFirstOffsetCommitSucceedsAndSurvivesRestart(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		fs := env.NewMem()
		n, err := tryNode(t, fs)
		if err != nil {
			t.Fatal(err)
		}
		c := createOrders(t, n)
		if err := commit(t.Context(), c, "g", 7); err != nil {
			t.Fatal(err)
		}
		stopNode(t, n)
		n = startNode(t, fs)
		if got := committed(t, adminOf(t, n), "g"); got != 7 {
			t.Errorf("the committed offset is %d, want 7", got)
		}
	})
}

// Groups commit while the process is killed or power fails. After a restart, each offset is at least the acknowledged
// one.
//
// Not in a bubble: its faults must meet requests in flight, and virtual time passes only between requests.
func TestNoAcknowledgedCommitIsLost(t *testing.T) {
	for _, power := range []bool{false, true} {
		t.Run(fmt.Sprintf("power=%v", power), func(t *testing.T) {
			fs := env.NewMem()
			n := startNode(t, fs, "offsets.topic.num.partitions=5")
			setup := createOrders(t, n)
			const workers = 8
			var mu sync.Mutex
			var acked [workers]int64
			ctx, cancel := context.WithCancel(t.Context())
			var wg sync.WaitGroup
			for w := range workers {
				group := fmt.Sprint("group-", w)
				if err := commit(ctx, setup, group, 0); err != nil {
					t.Fatal(err)
				}
				c := adminOf(t, n)
				wg.Go(func() {
					for offset := int64(1); ctx.Err() == nil; offset++ {
						if err := commit(ctx, c, group, offset); err == nil {
							mu.Lock()
							acked[w] = offset
							mu.Unlock()
						}
					}
				})
			}
			rng := rand.New(rand.NewPCG(7, 7))
			for i := range 4 {
				time.Sleep(time.Duration(rng.IntN(40)) * time.Millisecond)
				mu.Lock()
				minOffsets := acked
				mu.Unlock()
				cfg := vfs.CrashCloneCfg{UnsyncedDataPercent: 100, RNG: rng} // a kill leaves all that was written
				if power {
					cfg.UnsyncedDataPercent = rng.IntN(101)
				}
				checkCommits(t, i, fs.CrashClone(cfg), minOffsets[:])
			}
			cancel()
			wg.Wait()
		})
	}
}

func checkCommits(t *testing.T, i int, fs env.FS, minOffsets []int64) {
	t.Helper()
	n, err := tryNode(t, fs, "offsets.topic.num.partitions=5")
	if err != nil {
		t.Fatalf("crash %d: the node does not start: %v", i, err)
	}
	defer stopNode(t, n)
	c := adminOf(t, n)
	for w, want := range minOffsets {
		if got := committed(t, c, fmt.Sprint("group-", w)); got < want {
			t.Errorf("crash %d: group %d is at %d, but %d was acknowledged", i, w, got, want)
		}
	}
}

func TestConsumerGroupSharesPartitionsAndResumes(t *testing.T) {
	bubble.Run(t, "classic", func(t *testing.T) { shareAndResume(t) })
	bubble.Run(t, "consumer", func(t *testing.T) { shareAndResume(t, kgo.ServerSideBalancer()) })
}

func shareAndResume(t *testing.T, options ...kgo.Opt) {
	fs := env.NewMem()
	n, err := tryNode(t, fs, quick...)
	if err != nil {
		t.Fatal(err)
	}
	c := adminOf(t, n)
	if _, err := c.CreateTopic(t.Context(), 4, 1, nil, "shared"); err != nil {
		t.Fatal(err)
	}
	p := client(t, n, kgo.RecordPartitioner(kgo.RoundRobinPartitioner()))
	send := func(from, to int) {
		t.Helper()
		for i := from; i < to; i++ {
			if err := p.ProduceSync(t.Context(), &kgo.Record{Topic: "shared", Value: fmt.Append(nil, i)}).FirstErr(); err != nil {
				t.Fatal(err)
			}
		}
	}
	send(0, 100)
	member := func(n *Node) *kgo.Client {
		return client(t, n, append([]kgo.Opt{
			kgo.ConsumerGroup("readers"), kgo.ConsumeTopics("shared"), kgo.DisableAutoCommit(), kgo.ConsumeResetOffset(kgo.NewOffset().AtStart()),
		}, options...)...)
	}
	seen := map[string]int{}
	read := func(want int, members ...*kgo.Client) {
		t.Helper()
		ctx, cancel := context.WithTimeout(t.Context(), 20*time.Second)
		defer cancel()
		for len(seen) < want {
			for _, m := range members {
				poll, stop := context.WithTimeout(ctx, 20*time.Millisecond)
				m.PollFetches(poll).EachRecord(func(r *kgo.Record) { seen[string(r.Value)]++ })
				stop()
				if err := m.CommitUncommittedOffsets(ctx); err != nil && kerr.IsRetriable(err) == false && ctx.Err() == nil {
					t.Log("commit:", err) // the group rebalances
				}
			}
			if ctx.Err() != nil {
				t.Fatalf("%d of %d records came", len(seen), want)
			}
		}
	}
	one := member(n)
	read(100, one)
	one.Close()
	p.Close()
	stopNode(t, n)

	n = startNode(t, fs, quick...)
	p = client(t, n, kgo.RecordPartitioner(kgo.RoundRobinPartitioner()))
	send(100, 160)
	two, three := member(n), member(n)
	read(160, two, three)
	for value, times := range seen {
		if times > 1 && len(value) < 3 { // committed before the restart
			t.Errorf("record %s came %d times", value, times)
		}
	}
}

func TestTopicDeletionRemovesCommittedOffsets(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		n := startNode(t, env.NewMem())
		c := createOrders(t, n)
		if err := commit(t.Context(), c, "g", 7); err != nil {
			t.Fatal(err)
		}
		if _, err := c.DeleteTopic(t.Context(), "orders"); err != nil {
			t.Fatal(err)
		}
		testwait.Until(t, "the offset of the deleted topic is gone", func() bool { return committed(t, c, "g") == -1 })
	})
}

func TestUnknownOffsetsCodecFailsStartup(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		if _, err := tryNode(t, env.NewMem(), "offsets.topic.compression.codec=5"); err == nil || !strings.Contains(err.Error(), "offsets.topic.compression.codec") {
			t.Errorf("got %v, want an error that names the property", err)
		}
	})
}

// A JoinGroup request can wait for other members for minutes, and must not delay a shutdown.
func TestShutdownDoesNotWaitForPendingJoins(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		n, err := tryNode(t, env.NewMem(), "group.initial.rebalance.delay.ms=300000")
		if err != nil {
			t.Fatal(err)
		}
		c := createOrders(t, n)
		member := client(t, n, kgo.ConsumerGroup("waiting"), kgo.ConsumeTopics("orders"), kgo.RebalanceTimeout(5*time.Minute))
		ctx, cancel := context.WithCancel(t.Context())
		defer cancel()
		go member.PollFetches(ctx)
		for deadline := time.Now().Add(20 * time.Second); ; time.Sleep(time.Millisecond) {
			groups, err := c.DescribeGroups(t.Context(), "waiting")
			if err == nil && groups["waiting"].State == "PreparingRebalance" {
				break
			}
			if time.Now().After(deadline) {
				t.Fatalf("no member came: %+v, %v", groups, err)
			}
		}
		stopBeforeDeadline(t, n)
	})
}

// groupsByState returns the samples of streambus_groups that are not zero.
func groupsByState(t *testing.T, n *Node) map[string]float64 {
	t.Helper()
	counts := map[string]float64{}
	for _, m := range regexp.MustCompile(`(?m)^(streambus_groups\{state="(\w+)"\}) [^0]`).FindAllStringSubmatch(scrape(n), -1) {
		counts[m[2]] = metricSum(t, []*Node{n}, m[1])
	}
	return counts
}

func TestGroupsAreCountedByState(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		n := startNode(t, env.NewMem(), quick...)
		if got := groupsByState(t, n); len(got) != 0 {
			t.Errorf("without groups: %v", got)
		}
		c := createOrders(t, n)
		for i := range 3 {
			if err := commit(t.Context(), c, fmt.Sprint("g", i), 1); err != nil {
				t.Fatal(err)
			}
		}
		if got := groupsByState(t, n); got["Empty"] != 3 || len(got) != 1 {
			t.Errorf("with three groups without members: %v", got)
		}
	})
}
