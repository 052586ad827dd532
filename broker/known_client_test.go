package broker

import (
	"bufio"
	"net"
	"net/netip"
	"testing"

	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/streambus/streambus/internal/testing/bubble"
	"github.com/streambus/streambus/security"
)

// An admin API client is admitted by a full broker, uses no client slot, and gets symbolic broker addresses.
func TestKnownClientsNeedNoPort(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		b := startBroker(t, withConfig("max.connections=1", "max.connections.per.ip=1"))
		full := b.dial()
		req := kmsg.NewPtrMetadataRequest()
		req.Version = 12
		roundTrip[*kmsg.MetadataResponse](full, req)
		replica, there := net.Pipe()
		defer replica.Close()
		b.server.ServeKnown(there, AdminListener, security.Client{Principal: security.User("alice"), Address: netip.MustParseAddr("127.0.0.1")})
		alice := &client{t: t, nc: replica, in: bufio.NewReader(replica), id: "test"}
		brokers := roundTrip[*kmsg.MetadataResponse](alice, req).Brokers
		if len(brokers) != 1 || brokers[0].Host != "node-1" {
			t.Fatalf("told of %+v", brokers)
		}
		if id, ok := ParseNodeAddress("node-1:1"); !ok || id != 1 {
			t.Error("a broker's address does not lead back to it")
		}
		if _, ok := ParseNodeAddress("localhost:9092"); ok {
			t.Error("any address is that of a node")
		}
		if got := roundTrip[*kmsg.MetadataResponse](full, req).Brokers; len(got) != 1 || got[0].Host == "node-1" {
			t.Errorf("other clients are told of %+v", got)
		}
	})
}
