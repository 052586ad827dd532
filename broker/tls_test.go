package broker

import (
	"crypto/tls"
	"io"
	"log/slog"
	"strings"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/streambus/streambus/internal/config"
	"github.com/streambus/streambus/internal/system/env"
	"github.com/streambus/streambus/internal/testing/bubble"
	"github.com/streambus/streambus/internal/testing/testwait"
	"github.com/streambus/streambus/kafkaproto"
	"github.com/streambus/streambus/security/certs"
)

// withTLS gives the listener TLS, with a certificate that its clients trust.
func withTLS(settings ...string) brokerOption {
	const stores = "../security/certs/testdata/"
	return func(s *brokerSetup) {
		s.secure = true
		s.settings = append(s.settings, "ssl.keystore.location="+stores+"keytool.jks", "ssl.keystore.password=storepass", "ssl.key.password=keypass1",
			"ssl.truststore.location="+stores+"ca.pem")
		s.settings = append(s.settings, settings...)
	}
}

func withAndWithoutTLS(t *testing.T, test func(t *testing.T, options ...brokerOption)) {
	bubble.Run(t, "plaintext", func(t *testing.T) { test(t) })
	bubble.Run(t, "tls", func(t *testing.T) { test(t, withTLS()) })
}

// listeners returns the options of the listener.
func (b *testBroker) listeners(cfg *config.Config, set *brokerSetup) map[string]*ListenerOptions {
	b.t.Helper()
	o := &ListenerOptions{Login: set.login, Names: set.names}
	if set.secure {
		b.openTLS(cfg)
		o.TLS = b.tls
	}
	return map[string]*ListenerOptions{"PLAINTEXT": o}
}

func (b *testBroker) openTLS(cfg *config.Config) {
	b.t.Helper()
	var err error
	b.tls, err = certs.Open(certs.Options{Listener: "SSL", View: cfg.Listener("SSL"), Env: env.System(), Logger: slog.New(slog.DiscardHandler)})
	must(b.t, err)
	b.t.Cleanup(b.tls.Close)
}

// raw connects without TLS.
func (b *testBroker) raw() *client {
	b.t.Helper()
	plain := &testBroker{t: b.t, addr: b.addr, prompt: b.prompt}
	return plain.dial()
}

func TestNonTLSClientIsClosedSilentlyAndLoggedOnce(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		for _, row := range []struct{ bytes, want string }{
			{string(frameOf(apiVersionsRequest(3), 1)), "a request without TLS"},
			{"GET / HTTP/1.1\r\n\r\n", "an HTTP request"},
			{"hello world", "neither TLS nor the Kafka protocol"},
		} {
			b := startServer(t, nil, withTLS(), withPromptResponses())
			for range 3 {
				c := b.raw()
				c.sendRaw([]byte(row.bytes))
				c.mustBeClosed() // no byte of an alert came
			}
			if lines := b.logged.lines(); len(lines) != 1 || !strings.Contains(lines[0], row.want) {
				t.Errorf("logged %q", lines)
			}
			advance(logInterval)
			c := b.raw()
			c.sendRaw([]byte(row.bytes))
			c.mustBeClosed()
			if lines := b.logged.lines(); len(lines) != 2 {
				t.Errorf("logged %q", lines)
			}
		}
	})
}

func TestTLSOnAPlainListenerIsExplainedOnce(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		b := startServer(t, nil)
		for range 3 {
			nc, err := bubble.Dial(t, b.addr)
			must(t, err)
			if err := tls.Client(nc, &tls.Config{ServerName: "x"}).Handshake(); err == nil {
				t.Error("a plain listener speaks TLS")
			}
			nc.Close()
		}
		if lines := b.logged.lines(); len(lines) != 1 || !strings.Contains(lines[0], "a TLS handshake, but this listener is not encrypted") {
			t.Errorf("logged %q", lines)
		}
	})
}

func TestFailedHandshakeLogsRejectingSide(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		b := startServer(t, nil, withTLS("ssl.client.auth=required"))
		handshake := func(change func(*tls.Config)) {
			nc, err := bubble.Dial(t, b.addr)
			must(t, err)
			defer nc.Close()
			c := b.tls.Client("localhost")
			change(c)
			conn := tls.Client(nc, c)
			if err = conn.Handshake(); err == nil {
				_, err = conn.Read(make([]byte, 1))
			}
			if err == nil {
				t.Error("the handshake did not fail")
			}
		}
		for _, row := range []struct {
			change func(*tls.Config)
			want   string
		}{
			{func(c *tls.Config) { c.Certificates = nil }, "client didn't provide a certificate"},
			{func(c *tls.Config) { c.InsecureSkipVerify, c.RootCAs = false, nil }, "perhaps because it does not trust the listener's certificate"},
		} {
			b.resetLogLimiter()
			handshake(row.change)
			testwait.Idle(t, row.want, func() bool { return strings.Contains(strings.Join(b.logged.lines(), "\n"), row.want) })
			testwait.Idle(t, "it is closed", func() bool { return b.server.Stats().Connections == 0 })
		}
		before := len(b.logged.lines())
		b.raw().nc.Close() // a probe of the port
		testwait.Idle(t, "it is closed", func() bool { return b.server.Stats().Connections == 0 })
		if lines := b.logged.lines(); len(lines) != before {
			t.Errorf("logged %q", lines[before:])
		}
	})
}

func TestAConnectionHasTheCertificateOfItsClient(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		row, held := heldRow(true)
		b := startServer(t, []api{row}, withTLS("ssl.client.auth=requested"))
		c := b.dial()
		c.send(metadataRequest())
		r := <-held
		if got := r.principal.String(); got != "User:CN=server,O=Example" {
			t.Error(got)
		}
		completeHeld(r)
	})
}

func TestTLSHandshakeTimesOut(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		b := startServer(t, nil, withTLS(), withPromptResponses())
		ready, slow := b.dial(), b.raw()
		roundTrip[*kmsg.ApiVersionsResponse](ready, apiVersionsRequest(3))
		slow.sendRaw([]byte{0x16})
		testwait.Idle(t, "both are accepted", func() bool { return b.server.Stats().Connections == 2 })
		advance(authTimeout - time.Second)
		if b.server.Stats().Connections != 2 {
			t.Error("a connection was given up too early")
		}
		advance(3 * sweepInterval)
		slow.mustBeClosed()
		roundTrip[*kmsg.ApiVersionsResponse](ready, apiVersionsRequest(3))
	})
}

// A client that does not read must not block close, even though TLS sends a closing alert.
// Outside a bubble: close waits for a mutex until the writer's deadline, which would stop virtual time.
func TestClosingDoesNotWaitForClientsThatDoNotRead(t *testing.T) {
	row, held := heldRow(true)
	b := startServer(t, []api{row}, withTLS())
	c := b.dial()
	c.send(metadataRequest())
	r := <-held
	r.replyChunks([]kafkaproto.Chunk{{Bytes: make([]byte, 64<<20)}}, 64<<20, nil)
	testwait.Until(t, "the socket is full", func() bool { return r.conn.sendingSince.Load() != 0 })
	time.Sleep(50 * time.Millisecond)
	r.conn.close(errIdle) // returns before the client reads
	if n, _ := io.Copy(io.Discard, c.in); n >= 64<<20 {
		t.Error("the whole response was sent after the connection was closed")
	}
}

// resetLogLimiter allows another log line about the tests' address.
func (b *testBroker) resetLogLimiter() {
	b.server.logLimiter.mu.Lock()
	defer b.server.logLimiter.mu.Unlock()
	b.server.logLimiter.logged = nil
}
