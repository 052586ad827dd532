package compat

import (
	"context"
	"crypto/tls"
	"io"
	"net"
	"sync"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kmsg"
)

const (
	halfOpenMemory = 40 << 10         // of a connection that has not logged in
	loginTime      = 10 * time.Second // after which it is closed
)

// TestHalfOpenConnectionsAreCheapAndExpire opens connections that never authenticate: some send nothing, others stall in the TLS handshake,
// a request or SASL. Clients that do authenticate must be unaffected.
func TestHalfOpenConnectionsAreCheapAndExpire(t *testing.T) {
	count := 2_000
	if full {
		count = 10_000
	}
	g := startGate(t)
	b := g.nodes[0]
	hello := g.record()[1][0]
	machine, welcomed := startPulse(t), g.welcome("alice")
	for range 10 { // so that the baseline includes the memory of logins
		w, err := g.logIn(g.encrypted[0], "alice")
		noError(t, err)
		w.close()
	}
	before, began := memory(t, b.pid(), "VmRSS"), time.Now()
	ways := []func() (net.Conn, error){
		func() (net.Conn, error) { return dialAndSay(g.encrypted[0], nil) },
		func() (net.Conn, error) { return dialAndSay(g.encrypted[0], hello) },
		func() (net.Conn, error) { return dialAndSay(g.open[0], halfAMegabyte) },
		func() (net.Conn, error) { return dialAndSay(g.open[0], halfAMegabyte) }, // twice, as room for requests is what all need
		func() (net.Conn, error) { return g.beginLogin(g.open[0], nil) },
		func() (net.Conn, error) { return g.beginLogin(g.encrypted[0], g.clientTLS()) },
	}
	ended := make(chan time.Duration, count)
	next := make(chan int)
	var opening sync.WaitGroup
	for range 32 {
		opening.Go(func() {
			for i := range next {
				from := time.Now()
				c, err := ways[i%len(ways)]()
				if err != nil {
					t.Errorf("connection %d: %v", i, err)
					ended <- loginTime
					continue
				}
				go func() {
					_, _ = io.Copy(io.Discard, c)
					c.Close()
					ended <- time.Since(from)
				}()
			}
		})
	}
	for i := range count {
		next <- i
	}
	close(next)
	opening.Wait()
	took := time.Since(began)
	open := metric(t, b, `streambus_connections{listener="SASL_SSL"}`) + metric(t, b, `streambus_connections{listener="SASL_PLAINTEXT"}`)
	each := float64(memory(t, b.pid(), "VmRSS")-before) / open
	t.Logf("%d connections were opened within %v; %v are open, and cost %.1f KB each", count, took.Round(time.Millisecond), open, each/1024)
	if each > halfOpenMemory {
		t.Errorf("a connection costs %.1f KB", each/1024)
	}
	if open < float64(count)/2 {
		t.Errorf("only %v connections are open at once", open)
	}
	first, last := time.Hour, time.Duration(0)
	for range count {
		select {
		case d := <-ended:
			first = min(first, d)
			last = max(last, d)
		case <-time.After(loginTime + hangUpWithin):
			t.Fatal("unauthenticated connections stay open")
		}
	}
	logins, longest, most := welcomed()
	t.Logf("they were closed after %v to %v; meanwhile %d clients have logged in, the slowest within %v", first.Round(time.Millisecond), last.Round(time.Millisecond), logins, longest.Round(time.Millisecond))
	if first < loginTime {
		t.Errorf("an unauthenticated connection was closed after %v, before its timeout of %v", first, loginTime)
	}
	reportLatency(t, "last unauthenticated connection closed", last, loginTime+3*time.Second+5*machine.held(began, time.Now()))
	reportLatency(t, "slowest authentication", longest, most)
	g.unharmed(time.Since(began))
}

// halfAMegabyte is the length of a request that never comes.
var halfAMegabyte = []byte{0, 8, 0, 0}

func dialAndSay(addr string, first []byte) (net.Conn, error) {
	c, err := net.Dial("tcp", addr)
	if err == nil && len(first) > 0 {
		_, err = c.Write(first)
	}
	return c, err
}

// beginLogin sends the first message of a login, and no other.
func (g *gate) beginLogin(addr string, encrypted *tls.Config) (net.Conn, error) {
	w, err := dialWire(addr)
	if err != nil {
		return nil, err
	}
	below := w.conn
	if encrypted != nil {
		w.conn = tls.Client(below, encrypted)
	}
	m := g.mechanisms[1]
	hello, login := kmsg.NewPtrSASLHandshakeRequest(), kmsg.NewPtrSASLAuthenticateRequest()
	hello.Version, hello.Mechanism, login.Version = 1, m.Name(), 2
	if _, login.SASLAuthBytes, err = m.Authenticate(context.Background(), ""); err != nil {
		return below, err
	}
	for _, req := range []kmsg.Request{hello, login} {
		if _, err := w.ask(req); err != nil {
			return below, err
		}
	}
	return below, below.SetDeadline(time.Time{})
}
