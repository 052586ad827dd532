package quorum

import (
	"encoding/binary"
	"errors"
	"fmt"
	"io"
	"net"
	"time"

	"github.com/hashicorp/raft"
)

// A node forwards client connections to other brokers through the cluster listener, because brokers accept a forwarded principal only from
// a node. After the handshake, the caller sends the client's identity, and the connection then carries the Kafka protocol. See
// docs/format/hello.md.

// maxClientIdentity is the max length of a forwarded client's identity, in bytes.
const maxClientIdentity = 1<<16 - 1

// CallBroker opens a connection to another node's broker on behalf of a client of this node. client is the client's
// identity, which the other node passes to its Options.ServeClient together with the connection.
func (q *Quorum) CallBroker(node int32, client string, timeout time.Duration) (net.Conn, error) {
	if len(client) > maxClientIdentity {
		return nil, fmt.Errorf("the client's name is longer than %d bytes", maxClientIdentity)
	}
	server, err := q.memberOf(node)
	if err != nil {
		return nil, err
	}
	c, response, err := q.stream.dialPeer(string(server.Address), string(server.ID), purposeClient, timeout)
	if response.DirectoryID != [16]byte{} && response.serverID() != string(server.ID) {
		// Not a rejection (IsRejection), which would count as a sign of life from the member.
		return nil, fmt.Errorf("%s %s", server.Address, describeOtherServer(response, node))
	}
	if err != nil {
		return nil, fmt.Errorf("node %d is unreachable: %w", node, err)
	}
	_ = c.SetWriteDeadline(time.Now().Add(timeout))
	if _, err := c.Write(append(binary.BigEndian.AppendUint16(nil, uint16(len(client))), client...)); err != nil {
		return nil, errors.Join(err, c.Close())
	}
	_ = c.SetWriteDeadline(time.Time{})
	return c, nil
}

// memberOf returns the server ID and address of a node, from the Raft configuration or, for a metadata follower, from
// its broker registration.
func (q *Quorum) memberOf(node int32) (raft.Server, error) {
	for _, s := range q.servers() {
		if id, ok := nodeOf(s.ID); ok && id == node {
			return s, nil
		}
	}
	if b, ok := q.fsm.image.Load().Broker(node); ok && b.Site.Address != "" {
		return serverOf(b), nil
	}
	return raft.Server{}, fmt.Errorf("node %d is not in the cluster", node)
}

// serveClient reads the identity on a forwarded client connection, and passes the connection to this node's broker,
// which closes it.
func (q *Quorum) serveClient(c net.Conn) {
	_ = c.SetReadDeadline(time.Now().Add(helloTimeout))
	var size [2]byte
	_, err := io.ReadFull(c, size[:])
	client := make([]byte, binary.BigEndian.Uint16(size[:]))
	if err == nil {
		_, err = io.ReadFull(c, client)
	}
	if err != nil || q.options.ServeClient == nil {
		_ = c.Close()
		return
	}
	_ = c.SetReadDeadline(time.Time{})
	q.options.ServeClient(c, string(client))
}
