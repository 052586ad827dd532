package rpc

import (
	"context"
	"errors"
	"fmt"
	"io"
	"net"
	"net/netip"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kfake"
	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/streambus/streambus/kafkaproto"
	"github.com/streambus/streambus/security"
)

func sprint(v any) string { return fmt.Sprint(v) }

func TestClientsAreNotSharedBetweenUsers(t *testing.T) {
	c := newClients(func(context.Context, security.Client, string) (net.Conn, error) {
		return nil, errors.New("nobody answers")
	}, nil)
	defer c.close()
	user := func(name string, address byte) security.Client {
		return security.Client{Principal: security.User(name), Address: netip.AddrFrom4([4]byte{10, 0, 0, address})}
	}
	first, release, err := c.target(user("alice", 1))
	if err != nil {
		t.Fatal(err)
	}
	again, releaseAgain, _ := c.target(user("alice", 1))
	elsewhere, releaseElsewhere, _ := c.target(user("alice", 2))
	if again.Client != first.Client || elsewhere.Client == first.Client {
		t.Error("the same user at the same address has one client, and at another one another")
	}
	release()
	release() // counts once
	releaseAgain()
	releaseElsewhere()

	var releases []func()
	for i := range maxClients { // idle clients are evicted
		_, release, err := c.target(user(fmt.Sprint("user", i), 3))
		if err != nil {
			t.Fatalf("user %d: %v", i, err)
		}
		releases = append(releases, release)
	}
	if _, _, err := c.target(user("bob", 1)); err == nil || !strings.Contains(err.Error(), "users (128)") {
		t.Errorf("one user too many: %v", err)
	}
	releases[7]()
	if _, _, err := c.target(user("bob", 1)); err != nil || len(c.open) != maxClients {
		t.Errorf("%d clients, %v", len(c.open), err)
	}
	releases[9]()
	c.mu.Lock()
	c.open[user("user9", 3)].lastCall = time.Now().Add(-idleTimeout - time.Second)
	c.mu.Unlock()
	c.closeIdle()
	if len(c.open) != maxClients-1 {
		t.Errorf("%d clients are open after one was idle", len(c.open))
	}
	c.close()
	if _, _, err := c.target(user("alice", 1)); !errors.Is(err, errStopping) {
		t.Errorf("after the end: %v", err)
	}
}

func TestClientWithTooManyCachedNamesIsReplaced(t *testing.T) {
	c := newClients(func(context.Context, security.Client, string) (net.Conn, error) { return nil, net.ErrClosed }, nil)
	defer c.close()
	old, release, _ := c.target(security.Client{})
	_, releaseLast, _ := c.target(security.Client{})
	c.open[security.Client{}].cached.OnBrokerWrite(kgo.BrokerMetadata{}, int16(kmsg.FindCoordinator), maxCachedBytes/coordinatorScale+1, 0, 0, nil)
	release()
	if next, _, _ := c.target(security.Client{}); next.Client == old.Client || old.Client.Context().Err() != nil {
		t.Fatal("the client must be replaced, and stay open for its running call")
	}
	releaseLast()
	<-old.Client.Context().Done()
}

// A broker closes a connection on which a change may have arrived late. That change is the connection's first request if the call that
// opened it was cancelled.
func TestChangeIsResentIfItWasTheFirstRequestOfItsConnection(t *testing.T) {
	cluster, err := kfake.NewCluster(kfake.NumBrokers(1))
	if err != nil {
		t.Fatal(err)
	}
	defer cluster.Close()
	var dropped atomic.Bool
	cluster.ControlKey(kmsg.CreateTopics.Int16(), func(kmsg.Request) (kmsg.Response, error, bool) {
		dropped.Store(true)
		return nil, errors.New("too late"), true
	})
	c := newClients(func(context.Context, security.Client, string) (net.Conn, error) {
		return net.Dial("tcp", cluster.ListenAddrs()[0])
	}, nil)
	defer c.close()
	target, release, _ := c.target(security.Client{})
	defer release()
	req := kmsg.NewPtrCreateTopicsRequest()
	req.Topics = []kmsg.CreateTopicsRequestTopic{{Topic: "orders", NumPartitions: 1, ReplicationFactor: 1}}
	resp, err := req.RequestWith(t.Context(), target.Client)
	if err != nil || resp.Topics[0].ErrorCode != 0 || !dropped.Load() {
		t.Errorf("the response is %+v, %v; the first request was dropped: %v", resp, err, dropped.Load())
	}
}

func TestStoppedNodeBehindAProxyFailsWithoutRetries(t *testing.T) {
	c := newClients(func(context.Context, security.Client, string) (net.Conn, error) {
		return nil, kafkaproto.ErrNetworkException.With("node 2 is unreachable: %w", io.EOF)
	}, nil)
	defer c.close()
	target, release, _ := c.target(security.Client{})
	defer release()
	_, err := target.Client.SeedBrokers()[0].Request(t.Context(), kmsg.NewPtrDescribeClusterRequest())
	if err == nil || kgo.IsRetryableBrokerErr(err) {
		t.Fatalf("want an error that kgo does not retry, got %v", err)
	}
	if kindOf(err) != kafkaproto.ErrNetworkException || !strings.HasSuffix(textOf(err), "node 2 is unreachable: EOF") {
		t.Errorf("it is reported as %v: %s", kindOf(err), textOf(err))
	}
}
