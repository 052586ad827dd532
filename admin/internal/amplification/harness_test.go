package amplification

import (
	"bytes"
	"context"
	"io"
	"log/slog"
	"net/http"
	"os"
	"path/filepath"
	"regexp"
	"runtime"
	"runtime/debug"
	"runtime/metrics"
	"strings"
	"sync"
	"syscall"
	"testing"
	"time"

	"github.com/streambus/streambus/internal/config"
	"github.com/streambus/streambus/internal/system/env"
	"github.com/streambus/streambus/internal/testing/docfigure"
	"github.com/streambus/streambus/node"
)

// server is a node with a memory budget of 256 MiB. The user bob sends the load, and alice is the other client. Both have all rights, so that
// requests get past authorization.
type server struct {
	addresses    sync.Map // by listener name
	http1, http2 *http.Transport
	auditFile    string
}

func check(t *testing.T, err error) {
	t.Helper()
	if err != nil {
		t.Fatal(err)
	}
}

func readFile(t *testing.T, name string) string {
	t.Helper()
	text, err := os.ReadFile(name)
	check(t, err)
	return string(text)
}

func start(t *testing.T) *server {
	s := &server{http1: &http.Transport{MaxIdleConnsPerHost: 64}, http2: &http.Transport{Protocols: new(http.Protocols)}, auditFile: filepath.Join(t.TempDir(), "audit")}
	s.http2.Protocols.SetUnencryptedHTTP2(true)
	cfg, _, err := config.Load(config.Sources{Set: []string{
		"log.dirs=" + t.TempDir(), "log.flush.policy=never", "node.memory.bytes=268435456", "audit.file=" + s.auditFile,
		"iceberg.warehouse.url=file://" + t.TempDir(),
		"listeners=SASL_PLAINTEXT://127.0.0.1:0", "cluster.listener=127.0.0.1:0", "admin.listener=127.0.0.1:0", "rest.listener=127.0.0.1:0",
		"schema.registry.listener=127.0.0.1:0", "auto.create.topics.enable=false", "group.initial.rebalance.delay.ms=0", "broker.session.timeout.ms=600000",
		"authorizer.class.name=org.apache.kafka.metadata.authorizer.StandardAuthorizer", "super.users=User:alice;User:bob", "sasl.enabled.mechanisms=PLAIN",
		`listener.name.sasl_plaintext.plain.sasl.jaas.config=org.apache.kafka.common.security.plain.PlainLoginModule required user_alice="secret" user_bob="secret";`,
	}})
	check(t, err)
	n, err := node.Start(t.Context(), node.Options{Config: cfg, Env: env.System(), Logger: slog.New(slog.NewTextHandler(s, nil))})
	check(t, err)
	t.Cleanup(func() {
		s.http1.CloseIdleConnections()
		s.http2.CloseIdleConnections()
		ctx, cancel := context.WithTimeout(context.Background(), time.Minute)
		defer cancel()
		check(t, n.Stop(ctx))
	})
	for _, topic := range []string{"orders", "sink", "other"} {
		s.must(t, "ADMIN POST /v1/topics", `{"topic":"`+topic+`"}`)
		s.must(t, "ADMIN POST /v1/topics/"+topic+"/records", strings.Repeat("v", 100_000))
	}
	s.must(t, "ADMIN POST /v1/groups/billing/records?topics=orders&untilEnd=true&delivery=at-most-once", "")
	s.must(t, "ADMIN POST /v1/topics", `{"topic":"lake","configs":{"iceberg.mode":"key_value"}}`)
	s.must(t, "REGISTRY POST /subjects/orders-value/versions", `{"schema":"{\"type\":\"record\",\"name\":\"r\",\"fields\":[]}"}`)
	return s
}

var listening = regexp.MustCompile(`msg=listening .*listener=(\w+) .*address=(\S+)`)

// Write receives the node's log, which has the ports.
func (s *server) Write(line []byte) (int, error) {
	if m := listening.FindStringSubmatch(string(line)); m != nil {
		s.addresses.Store(m[1], m[2])
	}
	return len(line), nil
}

type request struct {
	target string // listener, method and path
	body   []byte
	header http.Header
}

func (s *server) newRequest(ctx context.Context, user string, r request) *http.Request {
	parts := strings.SplitN(r.target, " ", 3)
	address, _ := s.addresses.Load(parts[0])
	req, err := http.NewRequestWithContext(ctx, parts[1], "http://"+address.(string)+parts[2], bytes.NewReader(r.body))
	if err != nil {
		panic(err)
	}
	if r.header != nil {
		req.Header = r.header.Clone()
	}
	req.SetBasicAuth(user, "secret")
	return req
}

// send copies the response to out, and returns its status.
func (s *server) send(ctx context.Context, user string, r request, out io.Writer) (int, error) {
	transport := s.http1
	if r.header.Get("Content-Type") == "application/grpc" {
		transport = s.http2
	}
	resp, err := transport.RoundTrip(s.newRequest(ctx, user, r))
	if err != nil {
		return 0, err
	}
	defer resp.Body.Close()
	_, err = io.Copy(out, resp.Body)
	return resp.StatusCode, err
}

func (s *server) call(t *testing.T, user, target, body string) (status int, response string) {
	t.Helper()
	ctx, cancel := context.WithTimeout(t.Context(), 2*time.Minute)
	defer cancel()
	var out strings.Builder
	status, err := s.send(ctx, user, request{target: target, body: []byte(body)}, &out)
	check(t, err)
	return status, out.String()
}

func (s *server) must(t *testing.T, target, body string) string {
	t.Helper()
	status, response := s.call(t, "bob", target, body)
	if status/100 != 2 {
		t.Fatalf("%.200s: %d %.300s", target, status, response)
	}
	return response
}

// checkServed makes a request of another principal that needs a work slot, a stream, and memory for a fetch and a response.
func (s *server) checkServed(t *testing.T) {
	t.Helper()
	if status, response := s.call(t, "alice", "ADMIN GET /v1/topics/other/records", ""); status != http.StatusOK || len(response) < 100_000 {
		t.Errorf("another client got %d %.300s", status, response)
	}
}

func cpuTime() time.Duration {
	var usage syscall.Rusage
	_ = syscall.Getrusage(syscall.RUSAGE_SELF, &usage) // fails only for invalid arguments
	return time.Duration(usage.Utime.Nano())
}

// liveMiB returns the heap that the last collection found in use, and the stacks.
func liveMiB() int {
	samples := []metrics.Sample{{Name: "/gc/heap/live:bytes"}, {Name: "/memory/classes/heap/stacks:bytes"}}
	metrics.Read(samples)
	return int(samples[0].Value.Uint64()+samples[1].Value.Uint64()) >> 20
}

// principalMiB is the memory that the requests of one principal may take.
const principalMiB = 192

func TestManualStatesTheMemoryOfOnePrincipal(t *testing.T) {
	docfigure.Expect(t, "../../../docs/sizing.md", "principal MiB", principalMiB)
}

// watchMemory fails the test if, before its end, memory grows by more than principalMiB. That includes the clients.
func watchMemory(t *testing.T) {
	const limit = principalMiB
	before := liveMiB()
	if before > limit/2 { // probably garbage of the previous test
		runtime.GC()
		runtime.GC()
		before = liveMiB()
	}
	previous := debug.SetMemoryLimit(int64(before+limit*5/4) << 20) // so that a collection measures any peak beyond the limit
	result := make(chan int)
	go func() {
		peak := 0
		for tick := time.Tick(5 * time.Millisecond); ; {
			peak = max(peak, liveMiB()-before)
			select {
			case <-tick:
			case result <- peak:
				return
			}
		}
	}()
	t.Cleanup(func() {
		debug.SetMemoryLimit(previous)
		peak := max(<-result, liveMiB()-before)
		if t.Logf("memory grew by %d MiB", peak); peak > limit {
			t.Errorf("the limit is %d MiB", limit)
		}
	})
}
