package nodes

import (
	"crypto/ecdsa"
	"crypto/elliptic"
	"crypto/rand"
	"crypto/tls"
	"crypto/x509"
	"errors"
	"fmt"
	"io"
	"math/big"
	"net"
	"syscall"
	"time"

	"github.com/streambus/streambus/internal/network/socket"
)

// Channel makes connections between cluster listeners secret. They are TLS 1.3 with certificates that nobody checks: each end proves instead
// that it knows the secret, bound to the keys of the connection (RFC 9266).
type Channel struct {
	secret *Secret
	node   int32
	// Optional lets nodes in that know no secret, and calls them: for the time in which a cluster gets one node by node.
	optional bool
	config   *tls.Config
}

// NewChannel makes the channel of a node. It can be used for any number of connections.
func NewChannel(secret *Secret, node int32, optional bool) (*Channel, error) {
	key, err := ecdsa.GenerateKey(elliptic.P256(), rand.Reader)
	if err != nil {
		return nil, err
	}
	template := &x509.Certificate{SerialNumber: big.NewInt(1), NotAfter: time.Unix(1<<37, 0)}
	certificate, err := x509.CreateCertificate(rand.Reader, template, template, &key.PublicKey, key)
	if err != nil {
		return nil, err
	}
	return &Channel{secret: secret, node: node, optional: optional, config: &tls.Config{
		MinVersion: tls.VersionTLS13, SessionTicketsDisabled: true,
		Certificates:       []tls.Certificate{{Certificate: [][]byte{certificate}, PrivateKey: key}},
		InsecureSkipVerify: true, //nolint:gosec // the proof of the secret is bound to the connection instead
	}}, nil
}

const (
	bindingLabel = "EXPORTER-Channel-Binding"
	recordByte   = 0x16 // the first byte of a TLS handshake
)

// ErrPlain: the caller has not begun a TLS handshake, so it is no node of this cluster, or one without a secret.
var ErrPlain = errors.New("the peer has no cluster.secret.file, but this node requires one")

// Accept makes a connection that a listener has accepted secret. Deadlines are the caller's. What the other end has sent first decides: without
// a TLS handshake it is let in only while the secret is optional.
func (c *Channel) Accept(conn net.Conn) (net.Conn, error) {
	conn, isTLS, err := peekTLS(conn)
	switch {
	case err != nil:
		return nil, err
	case !isTLS && c.optional:
		return conn, nil
	case !isTLS:
		return conn, ErrPlain
	}
	t := tls.Server(conn, c.config)
	if err := c.verifyCaller(t); err != nil {
		return nil, err
	}
	return t, nil
}

// peekTLS reports whether a connection begins with a TLS handshake. The returned connection still has the first byte.
func peekTLS(conn net.Conn) (net.Conn, bool, error) {
	head := make([]byte, 1)
	if _, err := io.ReadFull(conn, head); err != nil {
		return nil, false, err
	}
	return &peeked{conn, head}, head[0] == recordByte, nil
}

// verifyCaller is the accepting side of the exchange of proofs.
func (c *Channel) verifyCaller(t *tls.Conn) error {
	binding, err := bind(t)
	if err != nil {
		return err
	}
	var message [firstBytes]byte
	if _, err := io.ReadFull(t, message[:]); err != nil {
		return err
	}
	called, err := NewCalled(c.secret, c.node, nonce(), binding, message[:])
	if err != nil {
		return err
	}
	if _, err := t.Write(called.First()); err != nil {
		return err
	}
	proofs, err := readProofs(t)
	if err != nil {
		return err
	}
	_, answer, err := called.Check(proofs)
	if err != nil {
		if !c.optional { // otherwise the caller is to retry without its secret, which it may have derived from a login
			_, _ = t.Write(make([]byte, proofBytes)) // so that the caller's log says why, too
		}
		return err
	}
	_, err = t.Write(answer)
	return err
}

// Call makes a connection to another node's listener secret.
func (c *Channel) Call(conn net.Conn) (net.Conn, error) {
	t := tls.Client(conn, c.config)
	binding, err := bind(t)
	if err != nil {
		return nil, err
	}
	caller := NewCaller(c.secret, c.node, nonce(), binding)
	if _, err := t.Write(caller.First()); err != nil {
		return nil, err
	}
	var message [firstBytes]byte
	if _, err := io.ReadFull(t, message[:]); err != nil {
		return nil, err
	}
	proofs, err := caller.Prove(message[:])
	if err != nil {
		return nil, err
	}
	if _, err := t.Write(append([]byte{byte(len(proofs) / proofBytes)}, proofs...)); err != nil {
		return nil, err
	}
	var answer [proofBytes]byte
	if _, err := io.ReadFull(t, answer[:]); err != nil {
		return nil, err
	}
	_, err = caller.Check(answer[:])
	return t, err
}

// readProofs reads the proofs of a caller, which says before how many there are.
func readProofs(t *tls.Conn) ([]byte, error) {
	var count [1]byte
	if _, err := io.ReadFull(t, count[:]); err != nil {
		return nil, err
	}
	if count[0] == 0 || count[0] > maxSecrets {
		return nil, errMalformed
	}
	proofs := make([]byte, int(count[0])*proofBytes)
	_, err := io.ReadFull(t, proofs)
	return proofs, err
}

// bind does the TLS handshake, and returns what only its two ends know.
func bind(t *tls.Conn) ([]byte, error) {
	if err := t.Handshake(); err != nil {
		return nil, fmt.Errorf("TLS between nodes: %w", err)
	}
	state := t.ConnectionState()
	return state.ExportKeyingMaterial(bindingLabel, nil, 32)
}

func nonce() (n [nonceBytes]byte) {
	_, _ = rand.Read(n[:]) // it never fails
	return n
}

// peeked is a connection of which the first bytes have been read.
type peeked struct {
	net.Conn
	head []byte
}

func (p *peeked) Read(b []byte) (int, error) {
	if len(p.head) == 0 {
		return p.Conn.Read(b)
	}
	n := copy(b, p.head)
	p.head = p.head[n:]
	return n, nil
}

// SyscallConn lets a broker use sendfile on a plaintext connection.
func (p *peeked) SyscallConn() (syscall.RawConn, error) { return socket.RawConn(p.Conn) }
