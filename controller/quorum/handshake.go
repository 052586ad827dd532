package quorum

import (
	"cmp"
	"encoding/binary"
	"errors"
	"fmt"
	"io"
	"strings"

	"github.com/streambus/streambus/security/nodes"
)

// hello is the handshake message that both ends of a connection to a cluster listener send first. It keeps nodes of
// different clusters apart, and detects at once that an address belongs to another node than the caller expects.
// docs/format/hello.md specifies the encoding.
type hello struct {
	Purpose     byte
	ClusterID   string // empty while the cluster has none
	NodeID      int32
	DirectoryID [16]byte
	Wanted      string   // request: the server ID of the intended peer; empty to accept any
	Info        nodeInfo // response: sent in place of Wanted
	Rejection   string   // response: the reason, or empty if accepted; request: voterFence.history
	Member      bool     // response: the caller is in the Raft configuration
	Release     release  // request: the caller's, sent in place of Member
}

// Purposes of a connection, which select the protocol that follows the handshake.
const (
	purposeRaft      byte = 1
	purposeProbe     byte = 2 // the handshake only
	purposeRequest   byte = 3 // requests to the active controller (frame.go)
	purposeHeartbeat byte = 4 // the same for heartbeats and pings; its closing triggers failure detection
	purposeClient    byte = 5 // a client connection that the caller forwards to this node's broker (clients.go)
	purposeFollow    byte = 6 // committed batches for a metadata follower (tree.go)
	purposeCallback  byte = 7 // a broker verifies that this node has opened a Raft connection to it (callback.go)
	purposeSnapshot  byte = 8 // the active controller sends its Raft snapshot to a node that has diverged (reload.go)
)

const (
	helloMagic   = "SBCL\x01"
	maxHelloText = 1024
)

func (h hello) serverID() string { return serverID(h.NodeID, h.DirectoryID) }

func (h hello) write(w io.Writer) error {
	b := append([]byte(helloMagic), h.Purpose)
	b = binary.BigEndian.AppendUint32(b, uint32(h.NodeID))
	b = append(b, h.DirectoryID[:]...)
	for _, s := range []string{h.ClusterID, cmp.Or(h.Wanted, h.Info.encode()), h.Rejection} {
		s = s[:min(len(s), maxHelloText)]
		b = binary.BigEndian.AppendUint16(b, uint16(len(s)))
		b = append(b, s...)
	}
	last := byte(h.Release)
	if h.Member {
		last = 1
	}
	_, err := w.Write(append(b, last))
	return err
}

// errNotCluster is the error for a peer that uses another protocol.
var errNotCluster = errors.New("not a StreamBus node, or an incompatible version")

// wrongProtocolError returns an errNotCluster that names the peer's likely protocol, judging by the first bytes that it
// sent.
func wrongProtocolError(head [len(helloMagic)]byte) error {
	text := string(head[:])
	switch {
	case text[:len(text)-1] == helloMagic[:len(helloMagic)-1]:
		return fmt.Errorf("%w: cluster protocol version %d, expected %d", errNotCluster, text[len(text)-1], helloMagic[len(helloMagic)-1])
	case head[0] == 0 && head[1] == 0 && head[4] == 0: // a Kafka request: length below 64 KiB, API key below 256
		return fmt.Errorf("%w: this looks like a Kafka client, which must use a client listener (listeners, --listen)", errNotCluster)
	case head[0] == 0x16 && head[1] == 3:
		return fmt.Errorf("%w: a TLS handshake", errNotCluster)
	case strings.HasPrefix(text, "GET ") || strings.HasPrefix(text, "POST") || strings.HasPrefix(text, "HEAD") || strings.HasPrefix(text, "PUT "):
		return fmt.Errorf("%w: received HTTP, which belongs on the admin listener", errNotCluster)
	}
	return errNotCluster
}

// readHelloResponse reads the listener's hello, and parses its nodeInfo.
func readHelloResponse(r io.Reader) (hello, error) {
	h, err := readHello(r)
	h.Info = parseNodeInfo(h.Wanted)
	h.Wanted = ""
	h.Member = h.Release != 0
	h.Release = 0
	return h, err
}

// readHello reads a caller's hello.
func readHello(r io.Reader) (hello, error) {
	var h hello
	var magic [len(helloMagic)]byte
	if _, err := io.ReadFull(r, magic[:]); err != nil {
		return h, err
	}
	if string(magic[:]) != helloMagic {
		return h, wrongProtocolError(magic)
	}
	fixed := make([]byte, 1+4+16)
	if _, err := io.ReadFull(r, fixed); err != nil {
		return h, err
	}
	h.Purpose = fixed[0]
	h.NodeID = int32(binary.BigEndian.Uint32(fixed[1:]))
	copy(h.DirectoryID[:], fixed[5:])
	for _, s := range []*string{&h.ClusterID, &h.Wanted, &h.Rejection} {
		var n [2]byte
		if _, err := io.ReadFull(r, n[:]); err != nil {
			return h, err
		}
		size := binary.BigEndian.Uint16(n[:])
		if size > maxHelloText {
			return h, errNotCluster
		}
		text := make([]byte, size)
		if _, err := io.ReadFull(r, text); err != nil {
			return h, err
		}
		*s = string(text)
	}
	var last [1]byte
	_, err := io.ReadFull(r, last[:])
	h.Release = release(last[0])
	return h, err
}

// rejection returns why the node with hello h rejects a caller, or "" if it accepts it.
func (h hello) rejection(caller hello) string {
	switch {
	case caller.ClusterID != "" && h.ClusterID != "" && caller.ClusterID != h.ClusterID:
		return fmt.Sprintf("INCONSISTENT_CLUSTER_ID: this is cluster %s, not %s", h.ClusterID, caller.ClusterID)
	case caller.Wanted != "" && caller.Wanted != h.serverID():
		return fmt.Sprintf("this is %s, not %s", h.serverID(), caller.Wanted)
	case caller.NodeID == h.NodeID && caller.DirectoryID != h.DirectoryID:
		return fmt.Sprintf("node id %d is taken", h.NodeID)
	case caller.Purpose < purposeRaft || caller.Purpose > purposeSnapshot:
		return fmt.Sprintf("unknown purpose %d", caller.Purpose)
	}
	return ""
}

// permits reports whether a peer with this access may open a connection for a purpose.
func permits(access nodes.Access, purpose byte) bool {
	switch purpose {
	case purposeClient:
		return access&nodes.ForwardAccess != 0
	case purposeProbe, purposeRaft:
		return access&(nodes.MetadataAccess|nodes.CallbackAccess) != 0
	}
	return access&nodes.MetadataAccess != 0
}
