package compat

import (
	"context"
	"crypto/tls"
	"encoding/binary"
	"errors"
	"io"
	"math/rand/v2"
	"net"
	"os"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kmsg"
	"github.com/twmb/franz-go/pkg/sasl"
	"github.com/twmb/franz-go/pkg/sasl/oauth"
	"github.com/twmb/franz-go/pkg/sasl/plain"
	"github.com/twmb/franz-go/pkg/sasl/scram"
)

const (
	unauthenticatedMemory = 500 << 20        // of a node, whatever comes before a login
	welcomeWithin         = time.Second      // for a client that knows its password, meanwhile
	hangUpWithin          = 30 * time.Second // of a node, after a client has
)

// TestBrokerSurvivesMutatedHandshakes randomly mutates the traffic that precedes authentication: TLS, ApiVersions, SaslHandshake and
// SaslAuthenticate for each mechanism. SEED reproduces a run; DURATION sets its length.
func TestBrokerSurvivesMutatedHandshakes(t *testing.T) {
	lasts, fixed := 5*time.Second, uint64(1)
	if full {
		lasts, fixed = 10*time.Minute, rand.Uint64()
	}
	lasts, seed := runTime(t, lasts), runSeed(t, fixed)
	g := startGate(t)
	recorded := g.record()
	welcomed := g.welcome("alice")
	var cases atomic.Uint64
	var running sync.WaitGroup
	end := time.Now().Add(lasts)
	for range 64 {
		running.Go(func() {
			for time.Now().Before(end) && !t.Failed() {
				n := cases.Add(1)
				if err := g.try(rand.New(rand.NewPCG(seed, n)), recorded); err != nil {
					t.Errorf("SEED=%d, case %d: %v", seed, n, err)
				}
			}
		})
	}
	running.Wait()
	logins, longest, most := welcomed()
	t.Logf("SEED=%d: %d cases; meanwhile %d clients have logged in, the slowest within %v", seed, cases.Load(), logins, longest.Round(time.Millisecond))
	reportLatency(t, "slowest authentication", longest, most)
	g.unharmed(lasts)
}

// gate is a node at which clients can log in by everything that there is.
type gate struct {
	*securedNodes
	mechanisms []sasl.Mechanism
}

func startGate(t *testing.T) *gate {
	t.Helper()
	i := startIssuer(t)
	settings := []string{openMetrics, "sasl.enabled.mechanisms=PLAIN,SCRAM-SHA-256,SCRAM-SHA-512,OAUTHBEARER"}
	for _, listener := range []string{"sasl_ssl", "sasl_plaintext"} {
		settings = append(append(settings, i.properties(listener)...),
			"listener.name."+listener+`.plain.sasl.jaas.config=org.apache.kafka.common.security.plain.PlainLoginModule required user_alice="`+passwordOf("alice")+`";`)
	}
	g := &gate{securedNodes: startSecuredNodes(t, 1, settings...)}
	g.addUser("alice")
	alice := scram.Auth{User: "alice", Pass: passwordOf("alice")}
	g.mechanisms = []sasl.Mechanism{
		plain.Auth{User: "alice", Pass: passwordOf("alice")}.AsMechanism(), alice.AsSha256Mechanism(), alice.AsSha512Mechanism(),
		oauth.Auth{Token: i.token(t, map[string]any{"sub": "alice"})}.AsMechanism(), otherNode{},
	}
	return g
}

// otherNode logs in as nodes do to each other, without their secret.
type otherNode struct{}

func (otherNode) Name() string { return "STREAMBUS-NODE" }

func (otherNode) Authenticate(context.Context, string) (sasl.Session, []byte, error) {
	return otherNode{}, make([]byte, 36), nil
}

func (otherNode) Challenge([]byte) (bool, []byte, error) { return false, make([]byte, 32), nil }

// unharmed wants the node to be there, small, and to have logged little and no panic.
func (g *gate) unharmed(lasted time.Duration) {
	g.t.Helper()
	b := g.nodes[0]
	b.alive()
	peak := memory(g.t, b.pid(), "VmHWM")
	log := b.logText()
	lines := strings.Count(log, "\n")
	g.t.Logf("the node had %d MB at most, and has logged %d lines", peak>>20, lines)
	if peak > unauthenticatedMemory {
		g.t.Errorf("the node had %d MB", peak>>20)
	}
	if strings.Contains(log, "panic") {
		g.t.Error("a handler panicked")
	}
	if most := 100 + 10*int(lasted/(10*time.Second)); lines > most {
		g.t.Errorf("%d lines in the log: strangers can fill the disk", lines)
	}
}

// welcome has a user log in again and again until stop is called. That returns how long it took at most, and what is promised on this machine.
func (g *gate) welcome(user string) (stop func() (logins int, longest, most time.Duration)) {
	g.t.Helper()
	machine, began := startPulse(g.t), time.Now()
	over, ended := make(chan struct{}), make(chan struct{})
	logins, longest := 0, time.Duration(0)
	go func() {
		defer close(ended)
		for {
			select {
			case <-over:
				return
			case <-time.After(100 * time.Millisecond):
			}
			from := time.Now()
			w, err := g.logIn(g.encrypted[0], user)
			if err != nil {
				g.t.Errorf("%s can't log in: %v", user, err)
				return
			}
			longest = max(longest, time.Since(from))
			logins++
			w.close()
		}
	}()
	return func() (int, time.Duration, time.Duration) {
		close(over)
		<-ended
		return logins, longest, welcomeWithin + 5*machine.held(began, time.Now())
	}
}

// record logs in by all mechanisms, and returns what was sent in each login, below TLS.
func (g *gate) record() (all [][][]byte) {
	g.t.Helper()
	for _, m := range g.mechanisms {
		for _, addr := range []string{g.open[0], g.encrypted[0]} {
			w, err := dialWire(addr)
			if err != nil {
				g.t.Fatal(err)
			}
			r := &recorder{Conn: w.conn}
			if w.conn = r; addr == g.encrypted[0] {
				w.conn = tls.Client(r, g.clientTLS())
			}
			w.must(g.t, apiVersions(3))
			if err := w.logInBy(m); err != nil && m != (otherNode{}) {
				g.t.Fatalf("%s: %v", m.Name(), err)
			}
			w.close()
			all = append(all, r.sent)
		}
	}
	return append(all, bareLogin())
}

type recorder struct {
	net.Conn
	sent [][]byte
}

func (r *recorder) Write(b []byte) (int, error) {
	r.sent = append(r.sent, slices.Clone(b))
	return r.Conn.Write(b)
}

// bareLogin is one of old clients, whose messages have no request around them.
func bareLogin() [][]byte {
	hello := kmsg.NewPtrSASLHandshakeRequest()
	hello.Mechanism = "PLAIN"
	message := "\x00alice\x00" + passwordOf("alice")
	return [][]byte{kmsg.NewRequestFormatter().AppendRequest(nil, hello, 1), append(binary.BigEndian.AppendUint32(nil, uint32(len(message))), message...)}
}

// try is one connection of a stranger. An error is the node's.
func (g *gate) try(r *rand.Rand, recorded [][][]byte) error {
	encrypted := r.IntN(2) == 0
	addr := g.open[0]
	if encrypted {
		addr = g.encrypted[0]
	}
	nc, err := net.DialTimeout("tcp", addr, hangUpWithin)
	if err != nil {
		return err
	}
	defer nc.Close()
	if r.IntN(2) == 0 {
		g.converse(r, nc, encrypted)
	} else {
		_ = nc.SetDeadline(time.Now().Add(hangUpWithin))
		_, _ = nc.Write(shuffled(r, recorded)) // the node may have closed the connection
	}
	_ = nc.(*net.TCPConn).CloseWrite()
	_ = nc.SetDeadline(time.Now().Add(hangUpWithin))
	if _, err := io.Copy(io.Discard, nc); errors.Is(err, os.ErrDeadlineExceeded) {
		return errors.New("the node does not hang up")
	}
	return nil
}

// converse logs in with a valid client, of which some messages are changed above or below TLS.
func (g *gate) converse(r *rand.Rand, nc net.Conn, encrypted bool) {
	w := &wire{conn: garbler{nc, r}, limit: 500 * time.Millisecond, format: kmsg.NewRequestFormatter()}
	switch {
	case encrypted && r.IntN(4) == 0:
		w.conn = tls.Client(w.conn, g.clientTLS())
	case encrypted:
		w.conn = garbler{tls.Client(nc, g.clientTLS()), r}
	}
	if r.IntN(2) == 0 {
		_, _ = w.ask(apiVersions(int16(r.IntN(5))))
	}
	_ = w.logInBy(g.mechanisms[r.IntN(len(g.mechanisms))])
}

type garbler struct {
	net.Conn
	r *rand.Rand
}

func (g garbler) Write(b []byte) (int, error) {
	if g.r.IntN(3) > 0 {
		return g.Conn.Write(b)
	}
	_, err := g.Conn.Write(garbled(g.r, b))
	return len(b), err
}

// shuffled is a login at once, with messages that are changed, left out, sent twice, or another login's.
func shuffled(r *rand.Rand, recorded [][][]byte) (out []byte) {
	any := func() [][]byte { return recorded[r.IntN(len(recorded))] }
	for _, message := range any() {
		switch r.IntN(10) {
		case 0:
			continue
		case 1:
			out = append(out, message...)
		case 2:
			other := any()
			message = other[r.IntN(len(other))]
		case 3, 4, 5:
			message = garbled(r, message)
		}
		out = append(out, message...)
	}
	return out
}

// falseNumbers are lengths and counts that are negative, too large, or just beyond a limit.
var falseNumbers = []uint32{0, 1, 3, 0x7fff, 0xffff, 512 << 10, 512<<10 + 1, 100 << 20, 0x7fff_ffff, 0x8000_0000, 0xffff_ff0f, 0xffff_ffff}

func garbled(r *rand.Rand, message []byte) []byte {
	b := slices.Clone(message)
	if len(b) < 5 {
		return b
	}
	number := binary.BigEndian.AppendUint32(nil, falseNumbers[r.IntN(len(falseNumbers))])
	at := r.IntN(len(b))
	switch r.IntN(7) {
	case 0:
		b[at] ^= 1 << r.IntN(8)
	case 1:
		return b[:at]
	case 2: // the length of a request, or what TLS begins with
		copy(b, number)
	case 3:
		copy(b[at:], number)
	case 4:
		more := make([]byte, r.IntN(100))
		for i := range more {
			more[i] = byte(r.Uint32())
		}
		return slices.Insert(b, at, more...)
	case 5:
		return slices.Delete(b, at, at+r.IntN(len(b)-at))
	case 6: // a length that is nearly right
		binary.BigEndian.PutUint32(b, binary.BigEndian.Uint32(b)+uint32(r.IntN(9))-4)
	}
	return b
}
