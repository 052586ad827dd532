package clustertest

import (
	"net/netip"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/streambus/streambus/broker/gateway"
	"github.com/streambus/streambus/internal/testing/bubble"
	"github.com/streambus/streambus/security"
)

func TestLateDeletionFromAGatewayIsDropped(t *testing.T) {
	for name, retried := range map[string]bool{"after its window": false, "after its retry": true} {
		bubble.Run(t, name, func(t *testing.T) {
			g := startGateways(t)
			front := g.dial(1)
			deletion := &kmsg.DeleteRecordsRequest{TimeoutMillis: 1000, Topics: []kmsg.DeleteRecordsRequestTopic{
				{Topic: "orders", Partitions: []kmsg.DeleteRecordsRequestTopicPartition{{Partition: 1, Offset: -1}}},
			}}
			p := leader(t, g.nodes[2], "orders", 1)

			who := security.Client{Principal: security.Anonymous, Address: netip.MustParseAddr("127.0.0.1")}
			nc, err := g.nodes[1].Quorum().CallBroker(2, "gateway "+who.String(), time.Minute)
			if err != nil {
				t.Fatal(err)
			}
			defer nc.Close()
			gatewayConn{nc, t}.roundTrip(kmsg.NewPtrApiVersionsRequest())
			time.Sleep(time.Millisecond)
			if retried {
				g.dial(3).roundTrip(deletion)
			}
			front.roundTrip(oneRecordEach(-1, "kept", 1))
			if !retried {
				time.Sleep(gateway.ArrivalWindow)
			}
			const timed = 1 << 30
			_, _ = nc.Write(kmsg.NewRequestFormatter().AppendRequest(nil, deletion, timed))
			if _, err := nc.Read(make([]byte, 1)); err == nil || p.Status().Start != 0 {
				t.Errorf("the late request was served: %+v", p.Status())
			}

			if resp := front.roundTrip(deletion); p.Status().Start != 1 {
				t.Errorf("a new request failed: %+v", resp)
			}
		})
	}
}

func TestGatewayDelaysOnlyLibrdkafkasFirstTransactionCoordinator(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		g := startGateways(t)
		for software, want := range map[string]time.Duration{"librdkafka": time.Second, "kgo": 0} {
			start := time.Now()
			c := g.dial(1)
			c.roundTrip(&kmsg.ApiVersionsRequest{Version: 3, ClientSoftwareName: software, ClientSoftwareVersion: "2.16.0"})
			for range 2 {
				c.roundTrip(&kmsg.FindCoordinatorRequest{Version: 2, CoordinatorType: 1, CoordinatorKey: "id"})
			}
			if took := time.Since(start); took.Truncate(time.Second) != want {
				t.Errorf("%s waited %v", software, took)
			}
		}
	})
}
