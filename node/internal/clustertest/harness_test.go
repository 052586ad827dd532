package clustertest

import (
	"context"
	"crypto/tls"
	"errors"
	"log/slog"
	"net"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kgo"

	"github.com/streambus/streambus/admin/operations"
	"github.com/streambus/streambus/internal/config"
	"github.com/streambus/streambus/internal/system/env"
	"github.com/streambus/streambus/internal/testing/bubble"
	"github.com/streambus/streambus/internal/testing/testwait"
	"github.com/streambus/streambus/kafkaproto"
	"github.com/streambus/streambus/node"
	"github.com/streambus/streambus/partition"
)

// startNode starts a whole node on fs, with listeners on free ports of the test's network, and stops it with the test.
func startNode(t testing.TB, fs env.FS, settings ...string) *Node {
	t.Helper()
	n, err := tryNode(t, fs, settings...)
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { stopNode(t, n) })
	return n
}

// tryNode is startNode for tests that expect an error or stop the node themselves.
func tryNode(t testing.TB, fs env.FS, settings ...string) (*Node, error) {
	t.Helper()
	e := bubble.Env(t)
	e.FS = fs
	return tryNodeIn(t, e, settings...)
}

// tryNodeIn is tryNode with a whole simulated environment.
func tryNodeIn(t testing.TB, e env.Env, settings ...string) (*Node, error) {
	t.Helper()
	cfg, _, err := config.Load(config.Sources{Set: append([]string{
		"log.dirs=data", "listeners=PLAINTEXT://127.0.0.1:0", "cluster.listener=127.0.0.1:0", "admin.listener=",
	}, settings...)})
	if err != nil {
		return nil, err
	}
	o := node.Options{Config: cfg, Env: e, Logger: slog.New(slog.NewTextHandler(testLog{t}, &slog.HandlerOptions{Level: slog.LevelWarn}))}
	o.NoSocketPairs = bubble.Inside(t)
	if _, slow := slowCatchUps.Load(t); slow {
		o.CatchUpTimeout = 3 * time.Second
	}
	return startWith(t.Context(), o)
}

// slowCatchUps is the set of the tests that have called allowSlowCatchUp.
var slowCatchUps sync.Map

// allowSlowCatchUp keeps a stall of the machine from ending a metadata catch-up of the nodes that the test starts.
func allowSlowCatchUp(t testing.TB) {
	slowCatchUps.Store(t, true)
	t.Cleanup(func() { slowCatchUps.Delete(t) })
}

// testLog shows a node's warnings with the test that they belong to.
type testLog struct{ t testing.TB }

func (l testLog) Write(p []byte) (int, error) {
	if l.t.Context().Err() == nil {
		l.t.Log(strings.TrimSpace(string(p)))
	}
	return len(p), nil
}

func stopNode(t testing.TB, n *Node) {
	t.Helper()
	ctx, cancel := context.WithTimeout(context.Background(), 10*time.Second)
	defer cancel()
	if err := n.Stop(ctx); err != nil && n.Alive() == nil {
		t.Errorf("stopping the node: %v", err)
	}
}

// stopBeforeDeadline fails the test if the stop waits for something that only its deadline ends.
func stopBeforeDeadline(t testing.TB, n *Node) {
	t.Helper()
	ctx, cancel := context.WithTimeout(t.Context(), time.Minute)
	defer cancel()
	if err := errors.Join(n.Stop(ctx), ctx.Err()); err != nil {
		t.Errorf("stopping the node: %v", err)
	}
}

// client is a franz-go client of the node, closed with the test.
func client(t testing.TB, n *Node, opts ...kgo.Opt) *kgo.Client {
	t.Helper()
	c, err := kgo.NewClient(append([]kgo.Opt{dial(t), kgo.SeedBrokers(n.Addr()), kgo.AllowAutoTopicCreation()}, opts...)...)
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(c.Close)
	return c
}

// dial makes a client use the test's network.
func dial(t testing.TB) kgo.Opt { return kgo.Dialer(bubble.Dialer(t)) }

// dialTLS is kgo.DialTLSConfig for the test's network.
func dialTLS(t testing.TB, c *tls.Config) kgo.Opt {
	dial := bubble.Dialer(t)
	return kgo.Dialer(func(ctx context.Context, network, address string) (net.Conn, error) {
		raw, err := dial(ctx, network, address)
		if err != nil {
			return nil, err
		}
		c := c.Clone()
		if c.ServerName == "" {
			c.ServerName, _, _ = net.SplitHostPort(address)
		}
		conn := tls.Client(raw, c)
		if err := conn.HandshakeContext(ctx); err != nil {
			return nil, errors.Join(err, raw.Close())
		}
		return conn, nil
	})
}

// target is the node as the functions of package operations reach it.
func target(t testing.TB, n *Node) operations.Target {
	return operations.Target{Bootstrap: []string{n.Addr()}, Options: []kgo.Opt{dial(t)}}
}

// leader finds a partition that the node leads.
func leader(t testing.TB, n *Node, topic string, id kafkaproto.PartitionID) *partition.Partition {
	t.Helper()
	// A node opens the replicas before it publishes the image.
	testwait.Until(t, "topic "+topic, func() bool { return partitionOf(n.Quorum().Image(), topic) != nil })
	tp, _ := n.Quorum().Image().Topic(topic)
	p, err := n.Partitions.Partition(kafkaproto.TopicPartition{Topic: tp.ID, Partition: id})
	if err != nil {
		t.Fatal(err)
	}
	return p
}

// values reads what a consumer of the partition sees, from the start to the high watermark, as value by offset.
func values(t testing.TB, p *partition.Partition) map[kafkaproto.Offset]string {
	t.Helper()
	out := map[kafkaproto.Offset]string{}
	next := p.Status().Start
	for {
		res := p.Read(partition.ReadRequest{
			Offset: next, MaxBytes: 1 << 20, MinOneBatch: true, ReplicaID: -1,
			CurrentLeaderEpoch: kafkaproto.NoLeaderEpoch, LastFetchedEpoch: kafkaproto.NoLeaderEpoch,
		})
		if res.Err != nil {
			t.Fatalf("reading at %d: %v", next, res.Err)
		}
		if res.Read.Bytes == 0 {
			res.Read.Release()
			return out
		}
		buf, err := res.Read.Append(nil)
		if err != nil {
			t.Fatal(err)
		}
		collect(t, buf, out)
		next = res.Read.Next
		res.Read.Release()
	}
}

func collect(t testing.TB, buf []byte, into map[kafkaproto.Offset]string) {
	t.Helper()
	for len(buf) > 0 {
		b, rest, err := kafkaproto.NextBatch(buf)
		if err == nil {
			err = b.CheckCRC()
		}
		if err == nil {
			err = kafkaproto.Records(b, func(r kafkaproto.Record) error {
				if was, ok := into[r.Offset]; ok {
					t.Errorf("offset %d is there twice: %q and %q", r.Offset, was, r.Value)
				}
				into[r.Offset] = string(r.Value)
				return nil
			})
		}
		if err != nil {
			t.Fatal(err)
		}
		buf = rest
	}
}
