// Package bubble runs a test in a testing/synctest bubble that has its own in-memory network. Only tests import it.
//
// The bubble's clock advances only while all its goroutines wait. Timeouts therefore cost nothing, and a slow machine cannot make one
// expire. Harnesses get their network from this package, so they serve both kinds of test: outside a bubble it is the real one.
//
// A test hangs if the clock cannot advance. The goroutine dump of go test -timeout shows the cause, as a goroutine of the bubble that is
// not marked "durable":
//   - It waits for a sync.Mutex whose holder waits for time to pass. Use a channel as the lock.
//   - It loops without waiting. Requests take no time, so a loop that produces load needs a time.Sleep.
//   - It waits on a real socket. Use Net, or keep the test outside a bubble.
//
// A channel that is made in a bubble must not be used outside it: that ends the process. Tests therefore stay outside if they reach
// process-wide state that makes channels on demand: the pools of zstd codecs, and the slots for parsing schemas. So do tests that compare
// the modification times of real files with the clock.
package bubble

import (
	"context"
	"net"
	"net/http"
	"net/http/httptest"
	"sync"
	"testing"
	"time"

	"github.com/streambus/streambus/internal/system/env"
	"github.com/streambus/streambus/internal/testing/testwait"
)

// drainTime is how long goroutines may outlive a test's cleanup, for example in a backoff or a read with a deadline. One that is left
// afterwards is a leak, and fails the test.
const drainTime = 5 * time.Minute

// network is the network of one bubble.
type network struct {
	*env.MemNet
	client *http.Client
}

// networks has the *network of each running bubble. The key is the test's context, which a harness that embeds the test shares.
var networks sync.Map

// Test runs f in a new bubble, whose clock starts at the real time. f cannot call t.Run or t.Parallel: call those first.
func Test(t *testing.T, f func(*testing.T)) {
	t.Helper()
	testwait.Bubble(t, withClockAndNetwork(f))
}

// Run runs f as a subtest in a new bubble. It is testwait.Run with the clock and the network of Test.
func Run(t *testing.T, name string, f func(*testing.T)) {
	t.Helper()
	testwait.Run(t, name, withClockAndNetwork(f))
}

// withClockAndNetwork returns f preceded by the setup of its bubble. It reads the real time, so it must be called outside the bubble.
func withClockAndNetwork(f func(*testing.T)) func(*testing.T) {
	start := time.Now()
	return func(t *testing.T) {
		time.Sleep(time.Until(start)) // Raft terms, for one, are derived from the date, and synctest starts in 2000
		n := &network{MemNet: env.NewMemNet()}
		networks.Store(t.Context(), n)
		t.Cleanup(func() {
			time.Sleep(drainTime) // the clock stops when the last cleanup returns
			networks.Delete(t.Context())
		})
		n.client = &http.Client{Transport: Transport(t)}
		f(t)
	}
}

// Net returns the network of the test's bubble, or the real one if the test has none.
func Net(t testing.TB) env.Net {
	if n, ok := networks.Load(t.Context()); ok {
		return n.(*network).MemNet
	}
	return env.System().Net
}

// Inside reports whether the test runs in a bubble of this package.
func Inside(t testing.TB) bool {
	_, ok := networks.Load(t.Context())
	return ok
}

// Env returns env.System with the test's network.
func Env(t testing.TB) env.Env {
	e := env.System()
	e.Net = Net(t)
	return e
}

// Listen returns a listener on a free port of 127.0.0.1, which is closed with the test.
func Listen(t testing.TB) net.Listener {
	t.Helper()
	l, err := Net(t).Listen("tcp", "127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { _ = l.Close() })
	return l
}

// Dial connects to an address of the test's network.
func Dial(t testing.TB, address string) (net.Conn, error) { return Net(t).Dial("tcp", address, 0) }

// Dialer returns the dial function of the test's network, for kgo.Dialer and http.Transport.
func Dialer(t testing.TB) func(ctx context.Context, network, address string) (net.Conn, error) {
	n := Net(t)
	return func(ctx context.Context, _, address string) (net.Conn, error) { return env.DialTCP(ctx, n, address, 0) }
}

// Transport returns a new HTTP transport on the test's network. Its idle connections are closed with the test.
func Transport(t testing.TB) *http.Transport {
	transport := &http.Transport{DialContext: Dialer(t)}
	t.Cleanup(transport.CloseIdleConnections)
	return transport
}

// HTTPClient is http.DefaultClient for the test's network.
func HTTPClient(t testing.TB) *http.Client {
	if n, ok := networks.Load(t.Context()); ok {
		return n.(*network).client
	}
	return http.DefaultClient
}

// HTTPServer is httptest.NewUnstartedServer for the test's network. It is closed with the test.
func HTTPServer(t testing.TB, handler http.Handler) *httptest.Server {
	t.Helper()
	server := &httptest.Server{Listener: Listen(t), Config: &http.Server{Handler: handler}}
	t.Cleanup(server.Close)
	return server
}
