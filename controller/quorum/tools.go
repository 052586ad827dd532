package quorum

import (
	"bytes"
	"crypto/tls"
	"errors"
	"io"
	"net"
	"slices"
	"syscall"

	"github.com/streambus/streambus/internal/network/socket"
	"github.com/streambus/streambus/security/nodes"
)

// Kafka's tools with --bootstrap-controller (KIP-919) also connect to the cluster listener. The first bytes of a
// connection distinguish them from nodes. tlsRecord is the first byte of a TLS handshake.

const tlsRecord = 0x16

// isTool reports whether a connection comes from a Kafka client. It reads the first bytes, and returns a connection
// that replays them.
//
// A Kafka request begins with its length, and so with a zero byte. Under TLS, a node either names its transport by
// ALPN, or offers only TLS 1.3 and sends no server name. A tool also offers TLS 1.2, or sends a server name.
func isTool(c net.Conn) (net.Conn, bool) {
	var first [1]byte
	if _, err := io.ReadFull(c, first[:]); err != nil {
		return c, false // the next read fails, too
	}
	read, tool := bytes.NewBuffer(first[:]), first[0] == 0
	if first[0] == tlsRecord {
		in := replayConn{c, io.MultiReader(bytes.NewReader([]byte{tlsRecord}), io.TeeReader(c, read))}
		_ = tls.Server(muteConn{in}, &tls.Config{GetConfigForClient: func(h *tls.ClientHelloInfo) (*tls.Config, error) {
			tool = nodes.TransportOf(h) == nodes.SharedSecret && (h.ServerName != "" || slices.Contains(h.SupportedVersions, tls.VersionTLS12))
			return nil, errors.ErrUnsupported // ends the handshake, which only had to parse the ClientHello
		}}).Handshake()
	}
	return replayConn{c, io.MultiReader(read, c)}, tool
}

// replayConn is a connection whose reads come from another reader, which first replays the bytes that were already
// consumed.
type replayConn struct {
	net.Conn
	in io.Reader
}

func (c replayConn) Read(b []byte) (int, error) { return c.in.Read(b) }

// SyscallConn lets a broker send files to the connection without copying them.
func (c replayConn) SyscallConn() (syscall.RawConn, error) { return socket.RawConn(c.Conn) }

// muteConn discards all writes.
type muteConn struct{ net.Conn }

func (muteConn) Write(b []byte) (int, error) { return len(b), nil }

// ServeTools passes the connections of Kafka clients to serve from now on, instead of rejecting them. These connections
// are not authenticated with the cluster's secret. serve must not block, and must close them.
func (q *Quorum) ServeTools(serve func(net.Conn)) { q.stream.serveTool.Store(&serve) }
