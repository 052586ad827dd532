package clustertest

import (
	"bytes"
	"crypto/rand"
	"crypto/tls"
	"net"
	"runtime"
	"testing"

	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/streambus/streambus/internal/system/env"
)

// fill writes a record of each length to each partition, and returns connections to the ordinary listeners of their leaders.
func (g *gateways) fill(lengths ...int) (leaders [3]gatewayConn) {
	for p := range leaders {
		nc, err := net.Dial("tcp", g.nodes[p+1].Listeners[0].Addr().String())
		if err != nil {
			g.t.Fatal(err)
		}
		g.t.Cleanup(func() { nc.Close() })
		leaders[p] = gatewayConn{nc, g.t}
		for _, n := range lengths {
			value := make([]byte, n)
			rand.Read(value)
			leaders[p].roundTrip(oneRecordEach(1, string(value), int32(p)))
		}
	}
	return leaders
}

func TestLargeRecordsPassGatewayUnchanged(t *testing.T) {
	for _, protocol := range []string{"PLAINTEXT", "SSL"} {
		t.Run(protocol, func(t *testing.T) {
			g := startGateways(t, append(withTLS(t)[1:], "ssl.client.auth=none", "listener.security.protocol.map=PLAINTEXT:PLAINTEXT,ONE:"+protocol)...)
			leaders, consumer := g.fill(900_000, 900_000, 300_000, 70_000, 5000, 10), g.dial(1)
			if protocol == "SSL" {
				consumer.Conn = tls.Client(consumer.Conn, clientTLS(t))
			}
			for version := range int16(18) {
				at := int64(version)
				req := fetchAt([3]int64{at % 6, (at + 2) % 6, (at + 5) % 6})
				req.Version, req.MaxWaitMillis, req.Topics[0].TopicID = version, 0, g.orders.ID
				for p := range leaders {
					req.Topics[0].Partitions[p].PartitionMaxBytes = 3 << 20
				}
				through := consumer.roundTrip(req).(*kmsg.FetchResponse).Topics[0].Partitions
				for p, leader := range leaders {
					got, want := through[p].RecordBatches, leader.roundTrip(req).(*kmsg.FetchResponse).Topics[0].Partitions[p].RecordBatches
					if len(want) == 0 || !bytes.Equal(got, want) {
						t.Fatalf("version %d, partition %d: %d bytes differ from the leader's %d", version, p, len(got), len(want))
					}
				}
			}
		})
	}
}

func TestStalledGatewayClientDelaysNoOtherAndLosesNothing(t *testing.T) {
	const pipelined = 20 // their responses exceed the socket buffers
	g := startGateways(t)
	g.fill(900_000)
	stalled, other, req := g.dial(1), g.dial(1), fetchAt([3]int64{})
	req.MaxWaitMillis = 0
	want := other.roundTrip(req).(*kmsg.FetchResponse).Topics[0].Partitions
	check := func(resp kmsg.Response) {
		t.Helper()
		for p, got := range resp.(*kmsg.FetchResponse).Topics[0].Partitions {
			if len(got.RecordBatches) < 900_000 || !bytes.Equal(got.RecordBatches, want[p].RecordBatches) {
				t.Fatalf("partition %d: error %d, and %d bytes that differ from the first response", p, got.ErrorCode, len(got.RecordBatches))
			}
		}
	}
	for range pipelined {
		stalled.send(req)
	}
	for range pipelined {
		check(other.roundTrip(req))
	}
	for range pipelined {
		check(stalled.receive(req))
	}
}

func TestGatewayClosesPipesOfUndeliveredRecords(t *testing.T) {
	if runtime.GOOS != "linux" {
		t.Skip("only Linux has such pipes")
	}
	g := startGateways(t)
	g.fill(900_000, 900_000)
	pipes := func(what string, open bool) {
		t.Helper()
		g.await(what, func() bool { return env.OpenPipes() > 0 == open })
	}
	fetchOne := func(c gatewayConn) { // two leaders' records wait for the next fetch then
		t.Helper()
		req := fetchAt([3]int64{})
		req.MaxBytes = 1
		c.roundTrip(req)
		pipes("records wait in pipes", true)
	}
	consumer, atEnd := g.dial(1), fetchAt([3]int64{2, 2, 2})
	atEnd.MaxWaitMillis = 0
	fetchOne(consumer)
	consumer.roundTrip(atEnd)
	pipes("no pipes after a fetch at other offsets", false)

	fetchOne(consumer)
	atEnd.Topics[0].Partitions = atEnd.Topics[0].Partitions[:1]
	consumer.roundTrip(atEnd)
	pipes("no pipes after a fetch of other partitions", false)

	tooFew := fetchAt([3]int64{})
	tooFew.MinBytes, tooFew.MaxWaitMillis = 10<<20, 50
	consumer.roundTrip(tooFew)
	pipes("no pipes after leaders were asked again", false)

	fetchOne(consumer)
	consumer.Close()
	pipes("no pipes after the client has left", false)

	deaf := g.dial(1)
	for range 20 {
		deaf.send(fetchAt([3]int64{}))
	}
	pipes("records wait for a client that doesn't read", true)
	deaf.Close()
	pipes("no pipes after that client has left", false)
}
