package compat

import (
	"encoding/json"
	"errors"
	"io"
	"net"
	"os"
	"os/exec"
	"slices"
	"strconv"
	"sync"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/kmsg"
)

// benchResult is what `streambus bench` prints as JSON, as far as it is needed here.
type benchResult struct {
	Records, Errors int64
	Latency         struct {
		P99 int64 `json:"p99Micros"`
	}
}

// neighbour is a producer of 5,000 records a second whose latency is measured while others keep the broker busy.
type neighbour struct {
	t      testing.TB
	addr   string
	lasts  time.Duration
	rounds int
}

// compare measures the 99th percentile in turns, alone and beside others, and returns the median of how many times as long it is beside them.
func (n *neighbour) compare(others func(over <-chan struct{})) float64 {
	n.t.Helper()
	var ratios []float64
	for range n.rounds {
		alone := n.p99()
		over := make(chan struct{})
		var busy sync.WaitGroup
		busy.Go(func() { others(over) })
		beside := n.p99()
		close(over)
		busy.Wait()
		n.t.Logf("p99 %v alone, %v beside them", alone, beside)
		ratios = append(ratios, float64(beside)/float64(alone))
	}
	slices.Sort(ratios)
	return ratios[len(ratios)/2]
}

func (n *neighbour) p99() time.Duration {
	n.t.Helper()
	var r benchResult
	out := runClient(n.t, "", program, "bench", "produce", "-b", n.addr, "--topic", "neighbour", "--rate", "5000", "--batch", "5", "--duration", n.lasts.String(), "-q", "-o", "json")
	if err := json.Unmarshal(out, &r); err != nil || r.Latency.P99 == 0 || r.Errors > 0 {
		n.t.Fatalf("%v: %s", err, out)
	}
	return time.Duration(r.Latency.P99) * time.Microsecond
}

// Clients that stop in the middle of the TLS handshake or of SASL hold nothing that a producer or another login needs.
func TestPendingLoginsDoNotBlockOtherClients(t *testing.T) {
	g := startGate(t)
	b := g.nodes[0]
	createTopic(t, b, "witness", 1)
	hello := g.record()[1][0]
	var pending []net.Conn
	for range 20 {
		inTLS, err := dialAndSay(g.encrypted[0], hello)
		if err != nil {
			t.Fatal(err)
		}
		defer inTLS.Close()
		inSASL, err := g.beginLogin(g.encrypted[0], g.clientTLS())
		if err != nil {
			t.Fatal(err)
		}
		defer inSASL.Close()
		pending = append(pending, inTLS, inSASL)
	}
	witness(t, b, 0)
	w, err := g.logIn(g.encrypted[0], "alice")
	if err != nil {
		t.Fatal(err)
	}
	w.close()
	for i, c := range pending {
		c.SetReadDeadline(time.Now().Add(time.Millisecond))
		if _, err := io.Copy(io.Discard, c); !errors.Is(err, os.ErrDeadlineExceeded) {
			t.Fatalf("pending connection %d ended before the other clients were served: %v", i, err)
		}
	}
}

// One client is throttled for hours. Another one writes to the same partition meanwhile, and is not throttled.
func TestThrottlingDoesNotAffectOtherClients(t *testing.T) {
	t.Parallel()
	b := startBroker(t)
	createTopic(t, b, "shared", 1)
	setQuotas(t, b, []string{"client-id=greedy 10"})
	request := produceRequest("shared", 0, recordBatch(make([]byte, 100_000)))
	greedy := openWire(t, b.addr)
	greedy.format = kmsg.NewRequestFormatter(kmsg.FormatterClientID("greedy"))
	if throttle := greedy.must(t, request).(*kmsg.ProduceResponse).ThrottleMillis; throttle < 3_600_000 {
		t.Fatalf("throttled for %d ms, want more than an hour", throttle)
	}
	for range 10 {
		if _, err := greedy.send(produceRequest("shared", 0, recordBatch([]byte("held back")))); err != nil {
			t.Fatal(err)
		}
	}
	other := openWire(t, b.addr)
	for offset := int64(1); offset <= 50; offset++ {
		resp := other.must(t, request).(*kmsg.ProduceResponse)
		// The broker may already have been reading one more request when the throttle began.
		if p := resp.Topics[0].Partitions[0]; p.ErrorCode != 0 || p.BaseOffset > offset+1 || resp.ThrottleMillis != 0 {
			t.Fatalf("the other client: code %d, offset %d (want at most %d), throttled for %d ms", p.ErrorCode, p.BaseOffset, offset+1, resp.ThrottleMillis)
		}
	}
}

// TestClientsThatReconnectTogetherAllAuthenticate has clients connect and log in over TLS all at once, 5,000 in the full size, beside a
// producer. Their mechanism is PLAIN, because SCRAM costs a client, and so this machine, much more than the broker.
func TestClientsThatReconnectTogetherAllAuthenticate(t *testing.T) {
	clients, niceness, n := 20, "0", neighbour{t: t, lasts: time.Second, rounds: 1}
	if full {
		clients, n.lasts, n.rounds = 5000, 10*time.Second, 5
		niceness = "19" // the clients are on machines of their own in truth: here they must not take the processors from the producer
	}
	g := startGate(t)
	n.addr = g.nodes[0].addr
	password := g.path("password")
	if err := os.WriteFile(password, []byte(passwordOf("alice")), 0o600); err != nil {
		t.Fatal(err)
	}
	logins := int64(0)
	logIn := func(<-chan struct{}) {
		cmd := exec.Command("nice", "-n", niceness, program, "bench", "logins", "-b", g.encrypted[0], "--tls-ca", g.path("ca.pem"), "--sasl-mechanism", "PLAIN",
			"--sasl-user", "alice", "--sasl-password-file", password, "--connections", strconv.Itoa(clients), "--duration", n.lasts.String(), "-q", "-o", "json")
		cmd.SysProcAttr = dieWithParent()
		out, err := cmd.Output()
		var r benchResult
		if err == nil {
			err = json.Unmarshal(out, &r)
		}
		if err != nil || r.Errors > 0 {
			t.Errorf("%v: %s", err, out)
		}
		logins += r.Records
	}
	ratio := n.compare(logIn)
	for ; !full && logins == 0 && n.lasts < 10*time.Second; ratio = n.compare(logIn) {
		n.lasts *= 2 // a busy machine may get none done in a second
	}
	reportSpeed(t, ratio <= 2, "%d logins of %d clients at a time; the producer's p99 is %.2f times what it is alone (target 2)", logins, clients, ratio)
	if logins == 0 || full && logins < int64(clients*n.rounds) {
		t.Errorf("%d logins: not every client is back", logins)
	}
}

// BenchmarkProducerBesideAThrottledClient reports a producer's p99 beside a client that writes far beyond its quota, relative to its p99 alone.
func BenchmarkProducerBesideAThrottledClient(t *testing.B) {
	n := neighbour{t: t, lasts: 10 * time.Second, rounds: 5}
	b := startBroker(t)
	n.addr = b.addr
	createTopic(t, b, "throttled", 1)
	setQuotas(t, b, []string{"client-id=greedy 100000"})
	sent := 0
	ratio := n.compare(func(over <-chan struct{}) {
		client := openClient(t, b, kgo.ClientID("greedy"), kgo.DefaultProduceTopic("throttled"), kgo.ProducerBatchCompression(kgo.NoCompression()))
		for {
			select {
			case <-over:
				return
			default:
			}
			if err := client.ProduceSync(t.Context(), &kgo.Record{Value: make([]byte, 10_000)}).FirstErr(); err != nil {
				t.Error(err)
				return
			}
			sent++
		}
	})
	t.ReportMetric(ratio, "p99-ratio")
	reportSpeed(t, ratio <= 1.1, "%d records of 10 kB were sent beside it; the producer's p99 is %.2f times what it is alone (target 1.1)", sent, ratio)
}
