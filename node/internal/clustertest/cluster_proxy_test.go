package clustertest

import (
	"fmt"
	"slices"
	"testing"
	"time"

	"github.com/streambus/streambus/controller"
	"github.com/streambus/streambus/internal/testing/bubble"
	"github.com/streambus/streambus/internal/testing/faultynet"
)

// startThreeBehindProxies starts three nodes whose connections a test can break.
func startThreeBehindProxies(t *testing.T, settings ...string) (nodes [4]*Node, lan *faultynet.Network) {
	lan = faultynet.New(t, bubble.Net(t))
	for id := 1; id <= 3; id++ {
		e := bubble.Env(t)
		e.FS, e.Net = diskWith(t, oldSecret), lan.Host(int32(id), e.Net)
		n, err := tryNodeIn(t, e, append(settings, fmt.Sprintf("node.id=%d", id))...)
		if err != nil {
			t.Fatal(err)
		}
		t.Cleanup(func() { stopNode(t, n) })
		nodes[id] = n
		if id == 1 {
			settings = append(settings, "controller.quorum.bootstrap.servers="+clusterAddr(t, n))
		}
	}
	t.Cleanup(lan.Heal)
	time.Sleep(3 * time.Second) // for the promotion of the voters, and their standby connections
	return nodes, lan
}

// clusterTraffic matches a node's connections from and to cluster listeners.
func clusterTraffic(t *testing.T, nodes []*Node, id int32) func(faultynet.Flow) bool {
	var listeners []string
	for _, n := range nodes {
		listeners = append(listeners, clusterAddr(t, n))
	}
	return func(f faultynet.Flow) bool { return faultynet.Touching(id)(f) && slices.Contains(listeners, f.Address) }
}

func TestProxyRestartDoesNotFenceABrokerThatItsFollowersReach(t *testing.T) {
	t.Parallel()
	for name, c := range map[string]struct {
		broker   int32 // 1 is also the active controller
		security string
	}{
		"broker":            {broker: 2},
		"active controller": {broker: 1},
		"TLS":               {broker: 2, security: "ssl.client.auth=none"},
		"mutual TLS":        {broker: 2, security: "ssl.client.auth=required"},
	} {
		bubble.Run(t, name, func(t *testing.T) {
			var settings []string
			if c.security != "" {
				settings = append(withTLS(t), withSecret, "listeners=SSL://127.0.0.1:0", c.security)
			}
			nodes, lan := startThreeBehindProxies(t, settings...)
			lan.Disconnect(faultynet.Rejecting, clusterTraffic(t, nodes[1:], c.broker))
			time.Sleep(2 * time.Second)
			if !nodes[3].Quorum().Image().Active(c.broker) {
				t.Fatal("the broker was fenced before its session has expired")
			}

			lan.Reject(c.broker) // as when it crashes
			time.Sleep(300 * time.Millisecond)
			if nodes[3].Quorum().Image().Active(c.broker) {
				t.Error("the crash is not detected before the session expires")
			}
		})
	}
}

func TestLeaderServesThroughARestartOfItsProxyToADedicatedController(t *testing.T) {
	t.Parallel()
	bubble.Test(t, func(t *testing.T) {
		nodes, lan := startWithDedicatedControllerOn(t, bubble.Env(t).Clock)
		time.Sleep(time.Second)
		before := partitionOf(nodes[2].Quorum().Image(), "orders")
		lan.Disconnect(faultynet.Rejecting, clusterTraffic(t, nodes[1:], before.Leader))
		time.Sleep(time.Second)
		if code := writeErrorCode(t, nodes[before.Leader], "orders", 1); code != 0 {
			t.Errorf("a write fails with the error code %d", code)
		}
		lan.Heal()
		time.Sleep(10 * time.Second)
		await(t, "the same leader epoch", nodes[1:], func(img *controller.Image) bool { return partitionOf(img, "orders").LeaderEpoch == before.LeaderEpoch })
	})
}
