package node

import (
	"fmt"
	"net/netip"

	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/streambus/streambus/internal/network/rawconn"
	"github.com/streambus/streambus/security"
)

// Responds is a probe for watchdogs. It sends a request through the same path as a client's, and briefly locks each
// log, so it does not return if the node is deadlocked. An error means that the node can no longer serve any client.
//
// It waits for no other node and writes nothing, because a restart repairs neither the network nor a disk.
func (n *Node) Responds() error {
	if n.server != nil {
		if err := n.requestLocalMetadata(); err != nil {
			return fmt.Errorf("request to the local broker: %w", err)
		}
	}
	if !n.disks.Stalled() { // a stalled write may hold a lock
		n.stats() // locks each log
	}
	return n.checkLiveness()
}

// requestLocalMetadata sends a Metadata request without topics to the local broker, over a new connection.
func (n *Node) requestLocalMetadata() error {
	conn, err := n.dialAdminBroker(n.settings.nodeID, security.Client{Principal: security.Anonymous, Address: netip.AddrFrom4([4]byte{127, 0, 0, 1})})
	if err != nil {
		return err
	}
	defer conn.Close()
	req := kmsg.NewPtrMetadataRequest()
	req.Version, req.Topics = 1, []kmsg.MetadataRequestTopic{}
	raw := rawconn.New(conn, conn, rawconn.Options{ClientID: "watchdog", MaxResponseBytes: 64 << 20})
	return raw.RoundTrip(req, req.ResponseKind())
}
