package faultynet

import (
	"errors"
	"io"
	"net"
	"os"
	"syscall"
	"testing"
	"time"

	"github.com/streambus/streambus/internal/system/env"
	"github.com/streambus/streambus/internal/testing/bubble"
)

// pair is node 1 with a connection to node 2.
type pair struct {
	*Network
	t              *testing.T
	first          env.Net
	address        string
	client, server net.Conn
}

func withPair(t *testing.T, test func(p *pair)) {
	bubble.Test(t, func(t *testing.T) {
		p := &pair{Network: New(t, bubble.Net(t)), t: t}
		p.first = p.Host(1, bubble.Net(t))
		l, err := p.Host(2, bubble.Net(t)).Listen("tcp", "127.0.0.1:0")
		if err != nil {
			t.Fatal(err)
		}
		p.address = l.Addr().String()
		p.client, err = p.first.Dial("tcp", p.address, time.Second)
		if err != nil {
			t.Fatal(err)
		}
		p.server, err = l.Accept()
		if err != nil {
			t.Fatal(err)
		}
		test(p)
	})
}

func (p *pair) send(c net.Conn, text string) {
	p.t.Helper()
	_, err := io.WriteString(c, text)
	if err != nil {
		p.t.Fatal(err)
	}
}

// expect reads for a minute, and compares the text and whether the stream has ended.
func (p *pair) expect(c net.Conn, want string, wantEOF bool) {
	p.t.Helper()
	_ = c.SetReadDeadline(time.Now().Add(time.Minute))
	got, err := io.ReadAll(c)
	if string(got) != want || (err == nil) != wantEOF {
		p.t.Fatalf("read %q with error %v, want %q and EOF: %v", got, err, want, wantEOF)
	}
}

func (p *pair) expectDial(want error) {
	p.t.Helper()
	_, err := p.first.Dial("tcp", p.address, time.Second)
	if !errors.Is(err, want) {
		p.t.Fatalf("dial: %v, want %v", err, want)
	}
}

func TestDroppedDataAndCloseArriveAfterTheFault(t *testing.T) {
	withPair(t, func(p *pair) {
		p.Set(Dropping, func(f Flow) bool { return f.From == 2 })
		p.expectDial(os.ErrDeadlineExceeded)
		p.send(p.client, "request")
		p.expect(p.server, "request", false)
		p.send(p.server, "response")
		_ = p.server.Close()
		p.expect(p.client, "", false)
		p.Set(None, Touching(1))
		p.expect(p.client, "response", true)
		p.expectDial(nil)
	})
}

func TestDisconnectLosesTheDataInFlight(t *testing.T) {
	for fault, dialError := range map[Fault]error{None: nil, Dropping: os.ErrDeadlineExceeded, Rejecting: syscall.ECONNREFUSED} {
		withPair(t, func(p *pair) {
			p.SetRoundTrip(time.Second / 2)
			p.send(p.client, "lost")
			p.Disconnect(fault, Touching(2))
			p.expect(p.server, "", true)
			p.expect(p.client, "", true)
			p.expectDial(dialError)
			p.Heal()
			p.expectDial(nil)
		})
	}
}

func TestPeerNoticesAPowerFailureOnlyAtTheRestart(t *testing.T) {
	withPair(t, func(p *pair) {
		p.PowerOff(1)
		p.send(p.client, "lost")
		p.expect(p.server, "", false)
		p.Host(1, bubble.Net(p.t))
		p.expect(p.server, "", true)
		p.expectDial(net.ErrClosed) // the previous run stays off
	})
}

func TestDelayAppliesToSegmentsAndHandshakes(t *testing.T) {
	withPair(t, func(p *pair) {
		p.SetRoundTrip(2 * time.Second)
		began := time.Now()
		p.send(p.client, "x")
		_, err := p.server.Read(make([]byte, 1))
		if took := time.Since(began); err != nil || took != time.Second {
			t.Errorf("the segment took %v, with error %v", took, err)
		}
		p.expectDial(os.ErrDeadlineExceeded)
	})
}

func TestLateRequestsArriveAfterTheirSenderHasGone(t *testing.T) {
	withPair(t, func(p *pair) {
		late := p.BufferRequests(All)
		p.send(p.client, "late;")
		if !late.Await(time.Second, []byte("late")) || late.Await(time.Second, []byte("other")) {
			t.Error("Await does not tell which request was kept")
		}
		late.ResetSenders()
		p.expect(p.client, "", true)
		p.expect(p.server, "", false)
		late.Deliver(true)
		p.expect(p.server, "late;late;", true)
	})
}
