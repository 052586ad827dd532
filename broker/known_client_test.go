package broker

import (
	"bufio"
	"net"
	"net/netip"
	"testing"

	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/streambus/streambus/security"
)

// Who came by the admin API finds a place on a full broker, takes none of the clients', and is told the brokers by their ids.
func TestKnownClientsNeedNoPort(t *testing.T) {
	b := startBroker(t, withConfig("max.connections=1", "max.connections.per.ip=1"))
	full := b.dial()
	req := kmsg.NewPtrMetadataRequest()
	req.Version = 12
	ask[*kmsg.MetadataResponse](full, req)
	here, there := net.Pipe()
	defer here.Close()
	b.server.ServeKnown(there, AdminListener, security.Client{Principal: security.User("alice"), Address: netip.MustParseAddr("127.0.0.1")})
	alice := &client{t: t, nc: here, in: bufio.NewReader(here), id: "test"}
	brokers := ask[*kmsg.MetadataResponse](alice, req).Brokers
	if len(brokers) != 1 || brokers[0].Host != "node-1" {
		t.Fatalf("told of %+v", brokers)
	}
	if id, ok := ParseNodeAddress("node-1:1"); !ok || id != 1 {
		t.Error("a broker's address does not lead back to it")
	}
	if _, ok := ParseNodeAddress("localhost:9092"); ok {
		t.Error("any address is that of a node")
	}
	if got := ask[*kmsg.MetadataResponse](full, req).Brokers; len(got) != 1 || got[0].Host == "node-1" {
		t.Errorf("other clients are told of %+v", got)
	}
}
