package quorum

import (
	"bytes"
	"crypto/tls"
	"errors"
	"io"
	"net"
	"slices"
	"syscall"

	"github.com/streambus/streambus/internal/socket"
	"github.com/streambus/streambus/security/nodes"
)

// Kafka's tools with --bootstrap-controller (KIP-919) call the cluster listener, too. The first bytes of a connection distinguish them from
// nodes.

const tlsRecord = 0x16

// isTool reads the beginning of a connection, and returns a connection that has those bytes again. A request of Kafka's begins with its length,
// and so with a zero. Under TLS, a node names its transport by ALPN, or offers only version 1.3 and names no server;
// a tool offers 1.2 too, or names one.
func isTool(c net.Conn) (net.Conn, bool) {
	var first [1]byte
	if _, err := io.ReadFull(c, first[:]); err != nil {
		return c, false // the next read fails, too
	}
	read, tool := bytes.NewBuffer(first[:]), first[0] == 0
	if first[0] == tlsRecord {
		in := rereadConn{c, io.MultiReader(bytes.NewReader([]byte{tlsRecord}), io.TeeReader(c, read))}
		_ = tls.Server(muteConn{in}, &tls.Config{GetConfigForClient: func(h *tls.ClientHelloInfo) (*tls.Config, error) {
			tool = nodes.TransportOf(h) == nodes.SharedSecret && (h.ServerName != "" || slices.Contains(h.SupportedVersions, tls.VersionTLS12))
			return nil, errors.ErrUnsupported // ends the handshake, which only had to parse the hello
		}}).Handshake()
	}
	return rereadConn{c, io.MultiReader(read, c)}, tool
}

// rereadConn is a connection that is read through another reader.
type rereadConn struct {
	net.Conn
	in io.Reader
}

func (c rereadConn) Read(b []byte) (int, error) { return c.in.Read(b) }

// SyscallConn lets a broker send files to the connection without copying them.
func (c rereadConn) SyscallConn() (syscall.RawConn, error) { return socket.RawConn(c.Conn) }

// muteConn sends nothing.
type muteConn struct{ net.Conn }

func (muteConn) Write(b []byte) (int, error) { return len(b), nil }

// ServeTools gives the connections of Kafka's clients to serve from now on, instead of refusing them. They have not proved the cluster's secret.
// serve must not block, and closes them.
func (q *Quorum) ServeTools(serve func(net.Conn)) { q.stream.serveTool.Store(&serve) }
