package broker

import (
	"bufio"
	"encoding/binary"
	"net"
	"strings"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/streambus/streambus/internal/config"
	"github.com/streambus/streambus/internal/testing/bubble"
	"github.com/streambus/streambus/internal/testing/testwait"
	"github.com/streambus/streambus/security"
)

// An unauthenticated client can cause errors at any rate.
func TestUnauthenticatedErrorsAreRateLimitedInLog(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		b := startServer(t, nil, withLogin(plainLogin(0)))
		for range 5 {
			c := b.dial()
			c.sendRaw(binary.BigEndian.AppendUint32(nil, 1<<31))
			c.mustBeClosed()
		}
		if n := strings.Count(strings.Join(b.logged.lines(), "\n"), "connection closed"); n != 1 {
			t.Errorf("%d lines about five mistakes of one address", n)
		}
	})
}

// Large requests that never finish arriving must block neither new authentications nor authenticated clients.
func TestPartialUnauthenticatedRequestsDoNotBlockOthers(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		b := startServer(t, nil, withLogin(plainLogin(0)), withConfig("queued.max.request.bytes=100000"))
		ready := b.dial()
		ready.authenticatePlain("alice")
		const size = 500_000
		for range 5 + b.server.memory.pools[unauthenticatedFrames].Limit/size {
			c := b.dial()
			go func() { _, _ = c.nc.Write(append(binary.BigEndian.AppendUint32(nil, size), make([]byte, size-1)...)) }()
		}
		testwait.Idle(t, "their memory is used up", func() bool { return b.server.memory.pools[unauthenticatedFrames].Waiters() > 0 })
		roundTrip[*kmsg.ApiVersionsResponse](ready, apiVersionsRequest(3))
		b.dial().authenticatePlain("bob")
		if held := b.server.Stats().HeldBytes; held != 0 {
			t.Errorf("strangers hold %d bytes of all requests'", held)
		}
	})
}

// FuzzBeforeLogin sends arbitrary bytes to a SASL listener. Authentication must not succeed without the password, no
// handler may panic, and the next client must be able to authenticate.
func FuzzBeforeLogin(f *testing.F) {
	const password = "that nobody guesses"
	row, who := whoami()
	b := startServer(f, []api{row}, withLogin(LoginMechanism{Name: "PLAIN", Begin: func() security.Mechanism {
		return &security.Plain{Password: func(string) (config.Secret, bool) { return config.NewSecret(password), true }}
	}}))
	for version := int16(0); version <= 2; version++ {
		hello, login := kmsg.NewPtrSASLHandshakeRequest(), kmsg.NewPtrSASLAuthenticateRequest()
		hello.Version, hello.Mechanism = min(version, 1), "PLAIN"
		login.Version, login.SASLAuthBytes = version, []byte("\x00alice\x00wrong")
		stream := append(frameOf(apiVersionsRequest(version), 1), frameOf(hello, 2)...)
		if version == 0 { // its tokens are raw frames
			stream = append(binary.BigEndian.AppendUint32(stream, uint32(len(login.SASLAuthBytes))), login.SASLAuthBytes...)
		} else {
			stream = append(stream, frameOf(login, 3)...)
		}
		f.Add(append(stream, frameOf(metadataRequest(), 4)...))
	}
	f.Fuzz(func(t *testing.T, stream []byte) {
		b.t = t
		nc, err := net.Dial("tcp", b.addr)
		must(t, err)
		defer nc.Close()
		c := &client{t: t, nc: nc, in: bufio.NewReader(nc)}
		_, _ = nc.Write(stream) // the broker may have closed the connection
		_ = nc.(*net.TCPConn).CloseWrite()
		_ = nc.SetReadDeadline(time.Now().Add(readTimeout))
		_, _ = c.in.WriteTo(discard{})
		select {
		case name := <-who:
			t.Fatalf("%s has asked for metadata without a password", name)
		default:
		}
		next := b.dial()
		next.shake(1, "PLAIN")
		if resp := next.authenticate("\x00alice\x00" + password); resp.ErrorCode != 0 {
			t.Fatalf("%+v", resp)
		}
		next.nc.Close()
		for _, line := range b.logged.lines() {
			if strings.Contains(line, "panic") {
				t.Fatal(line)
			}
		}
	})
}
