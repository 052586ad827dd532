// Package msktest is a stand-in for an Amazon MSK broker with IAM authentication, and for STS. It terminates TLS, verifies AWS_MSK_IAM
// logins, ends sessions as Kafka does, and passes other requests to a plaintext broker. Everything listens on 127.0.0.1.
package msktest

import (
	"bytes"
	"crypto/tls"
	"encoding/binary"
	"encoding/pem"
	"io"
	"net"
	"net/http"
	"net/http/httptest"
	"net/netip"
	"os"
	"path/filepath"
	"slices"
	"sync"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kmsg"
)

const (
	host            = "127.0.0.1"
	sessionLifetime = 2500 * time.Millisecond
)

// Broker is a running stand-in.
type Broker struct {
	Addr   string
	CAFile string // PEM

	backend  string
	mu       sync.Mutex
	expiries map[string]time.Time // of the keys that STS has issued
	sessions []*Session
}

// Session describes one connection.
type Session struct {
	Keys     []string   // the access key of each successful login
	Requests []kmsg.Key // the APIs that were passed on
}

// Start starts a stand-in for the single broker at backend, and points the process's AWS settings at it. The test must not be parallel.
func Start(t testing.TB, backend string) *Broker {
	b := &Broker{backend: backend, CAFile: filepath.Join(t.TempDir(), "ca.pem"), expiries: map[string]time.Time{}}
	sts := httptest.NewServer(http.HandlerFunc(b.serveSTS))
	t.Cleanup(sts.Close)
	setEnvironment(t, sts.URL)
	certified := httptest.NewTLSServer(nil) // only for its certificate
	certified.Close()
	if err := os.WriteFile(b.CAFile, pem.EncodeToMemory(&pem.Block{Type: "CERTIFICATE", Bytes: certified.Certificate().Raw}), 0o600); err != nil {
		t.Fatal(err)
	}
	listener, err := tls.Listen("tcp", host+":0", &tls.Config{Certificates: certified.TLS.Certificates})
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { _ = listener.Close() })
	b.Addr = listener.Addr().String()
	go func() {
		for {
			client, err := listener.Accept()
			if err != nil {
				return
			}
			go b.serve(client)
		}
	}()
	return b
}

// Saw reports whether any connection so far matches.
func (b *Broker) Saw(matches func(Session) bool) bool {
	b.mu.Lock()
	defer b.mu.Unlock()
	return slices.ContainsFunc(b.sessions, func(s *Session) bool { return matches(*s) })
}

func (b *Broker) record(change func()) {
	b.mu.Lock()
	defer b.mu.Unlock()
	change()
}

func (b *Broker) serve(client net.Conn) {
	defer client.Close()
	backend, err := net.Dial("tcp", b.backend)
	if err != nil {
		return
	}
	defer backend.Close()
	session := &Session{}
	b.record(func() { b.sessions = append(b.sessions, session) })
	var expiry time.Time
	for {
		request, err := readFrame(client)
		if err != nil {
			return
		}
		var response []byte
		switch key := kmsg.Key(binary.BigEndian.Uint16(request)); {
		case key == kmsg.SASLHandshake:
			response = encode(request, &kmsg.SASLHandshakeResponse{SupportedMechanisms: []string{"AWS_MSK_IAM"}})
		case key == kmsg.SASLAuthenticate:
			response, expiry = b.authenticate(request, session)
		case key != kmsg.ApiVersions && time.Now().After(expiry):
			return
		default:
			b.record(func() { session.Requests = append(session.Requests, key) })
			response, err = b.pass(backend, request)
		}
		if err != nil || writeFrame(client, response) != nil {
			return
		}
	}
}

// pass returns the backend's response, with the stand-in's address in place of the backend's.
func (b *Broker) pass(backend net.Conn, request []byte) ([]byte, error) {
	if err := writeFrame(backend, request); err != nil {
		return nil, err
	}
	response, err := readFrame(backend)
	encoded := func(address string) []byte {
		return binary.BigEndian.AppendUint32([]byte(host), uint32(netip.MustParseAddrPort(address).Port()))
	}
	if kmsg.Key(binary.BigEndian.Uint16(request)) == kmsg.ApiVersions && err == nil {
		return offerSASL(request, response)
	}
	return bytes.ReplaceAll(response, encoded(b.backend), encoded(b.Addr)), err
}

// offerSASL adds the SASL APIs to an ApiVersions response that lacks them.
func offerSASL(request, response []byte) ([]byte, error) {
	resp := &kmsg.ApiVersionsResponse{Version: versionOf(request)}
	if binary.BigEndian.Uint16(response[4:]) != 0 { // an error has the format of version 0
		return response, nil
	}
	err := resp.ReadFrom(response[4:])
	for _, key := range []kmsg.Key{kmsg.SASLHandshake, kmsg.SASLAuthenticate} {
		if !slices.ContainsFunc(resp.ApiKeys, func(k kmsg.ApiVersionsResponseApiKey) bool { return k.ApiKey == key.Int16() }) {
			resp.ApiKeys = append(resp.ApiKeys, kmsg.ApiVersionsResponseApiKey{ApiKey: key.Int16(), MaxVersion: 1})
		}
	}
	return resp.AppendTo(response[:4:4]), err
}

// authenticate returns the response, and the end of the session, which is zero after a failure.
func (b *Broker) authenticate(request []byte, session *Session) ([]byte, time.Time) {
	req := &kmsg.SASLAuthenticateRequest{Version: versionOf(request)}
	body := request[10+max(0, int16(binary.BigEndian.Uint16(request[8:]))):] // after the client id
	if req.IsFlexible() {
		body = body[1:]
	}
	_ = req.ReadFrom(body) // verify rejects an empty login
	key, err := b.verify(req.SASLAuthBytes)
	if err != nil {
		const saslAuthenticationFailed = 58
		return encode(request, &kmsg.SASLAuthenticateResponse{ErrorCode: saslAuthenticationFailed, ErrorMessage: kmsg.StringPtr("Access denied: " + err.Error())}), time.Time{}
	}
	b.record(func() { session.Keys = append(session.Keys, key) })
	accepted := &kmsg.SASLAuthenticateResponse{SASLAuthBytes: []byte(`{"version":"2020_10_22","request-id":"1"}`), SessionLifetimeMillis: sessionLifetime.Milliseconds()}
	return encode(request, accepted), time.Now().Add(sessionLifetime)
}

func versionOf(request []byte) int16 { return int16(binary.BigEndian.Uint16(request[2:])) }

func encode(request []byte, resp kmsg.Response) []byte {
	resp.SetVersion(versionOf(request))
	header := slices.Clone(request[4:8]) // the correlation id
	if resp.IsFlexible() {
		header = append(header, 0)
	}
	return resp.AppendTo(header)
}

func readFrame(r io.Reader) ([]byte, error) {
	var size uint32
	if err := binary.Read(r, binary.BigEndian, &size); err != nil {
		return nil, err
	}
	frame := make([]byte, size)
	_, err := io.ReadFull(r, frame)
	return frame, err
}

func writeFrame(w io.Writer, frame []byte) error {
	_, err := w.Write(append(binary.BigEndian.AppendUint32(nil, uint32(len(frame))), frame...))
	return err
}
