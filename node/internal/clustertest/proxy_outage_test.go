package clustertest

import (
	"slices"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/streambus/streambus/controller"
	"github.com/streambus/streambus/internal/network/rawconn"
	"github.com/streambus/streambus/internal/testing/bubble"
	"github.com/streambus/streambus/internal/testing/testwait"
)

func TestReplacedLeaderBehindAProxyAcceptsNoWrites(t *testing.T) {
	t.Parallel()
	bubble.Test(t, func(t *testing.T) {
		nodes, lan := startWithDedicatedController(t)
		produce(t, client(t, nodes[1]), "orders", "before")
		time.Sleep(time.Second)

		lan.Reject(1)
		await(t, "another leader", nodes[2:], func(img *controller.Image) bool { return partitionOf(img, "orders").Leader > 1 })
		if nodes[1].Partitions.LeaseExpired() {
			t.Fatal("the leader was replaced only after its lease")
		}
		expectWriteRejected(t, nodes[1], "orders", 1)

		lan.Heal()
		await(t, "all in sync again", nodes[1:], func(img *controller.Image) bool { return len(partitionOf(img, "orders").ISR) == 3 })
		testwait.Until(t, "broker 1 has a lease again", func() bool { return nodes[1].Quorum().Lease().After(time.Now()) })
	})
}

// The leader cannot know whether the others have stopped or replaced it. Its clients must look for them, and must be
// able to read from it if they find none.
func TestLeaderWhosePeersRejectConnectionsSendsItsClientsAway(t *testing.T) {
	t.Parallel()
	bubble.Test(t, func(t *testing.T) {
		nodes, lan := startWithDedicatedController(t)
		lan.Reject(1)
		testwait.Until(t, "broker 1 is not ready", func() bool { return nodes[1].Ready() != nil })
		time.Sleep(time.Second)
		conn, err := bubble.Dial(t, nodes[1].Addr())
		if err != nil {
			t.Fatal(err)
		}
		defer conn.Close()
		raw := rawconn.New(conn, conn, rawconn.Options{MaxResponseBytes: 1 << 20})
		leads := func() bool {
			t.Helper()
			request, response := kmsg.NewPtrMetadataRequest(), kmsg.NewPtrMetadataResponse()
			request.Version, response.Version = 9, 9
			request.Topics = []kmsg.MetadataRequestTopic{{Topic: kmsg.StringPtr("orders")}}
			if err := raw.RoundTrip(request, response); err != nil {
				t.Fatal(err)
			}
			if !slices.ContainsFunc(response.Brokers, func(b kmsg.MetadataResponseBroker) bool { return b.NodeID == 1 }) {
				t.Error("a client that reaches no other broker could not return")
			}
			return response.Topics[0].Partitions[0].Leader == 1
		}
		if !leads() {
			t.Error("a new client cannot read the committed records")
		}
		fetch := kmsg.NewPtrFetchRequest()
		fetch.Version = 4
		if err := raw.RoundTrip(fetch, fetch.ResponseKind()); err != nil {
			t.Fatal(err)
		}
		if leads() {
			t.Error("the broker keeps a client that has been fetching")
		}
		if _, err := conn.Read(make([]byte, 1)); err == nil {
			t.Error("the connection stays open")
		}
	})
}

// Every broker's lease is suspended when the controller dies.
func TestLeadersKeepServingWhenTheirControllerRejectsConnections(t *testing.T) {
	t.Parallel()
	bubble.Test(t, func(t *testing.T) {
		nodes, lan := startWithDedicatedController(t)
		producer := client(t, nodes[1], kgo.RecordRetries(0), kgo.DisableIdempotentWrite())
		produce(t, producer, "orders", "before")
		time.Sleep(time.Second)
		lan.Reject(dedicatedController)
		testwait.Until(t, "the lease is suspended", nodes[1].Quorum().LeaseSuspended)
		produce(t, producer, "orders", "after")
	})
}
