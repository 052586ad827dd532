package node

import (
	"fmt"
	"net/netip"

	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/streambus/streambus/internal/rawconn"
	"github.com/streambus/streambus/security"
)

// Responds returns when the node has answered a request as it answers a client's, and when nobody holds the lock of a log for long. It is for
// watchdogs: on a node that hangs it does not return. An error says that no client can be served any more.
//
// It waits for no other node and writes nothing, because a restart mends neither the network nor a disk.
func (n *Node) Responds() error {
	if n.server != nil {
		if err := n.requestLocalMetadata(); err != nil {
			return fmt.Errorf("request to the local broker: %w", err)
		}
	}
	if !n.disks.Stalled() { // a stalled write may hold a lock
		n.stats() // locks each log
	}
	return n.alive()
}

// requestLocalMetadata sends a request for the metadata of no topic over a connection of its own.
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
