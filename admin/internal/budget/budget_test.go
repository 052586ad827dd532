package budget

import (
	"bufio"
	"errors"
	"fmt"
	"io"
	"net"
	"net/http"
	"net/http/httptest"
	"strings"
	"testing"
	"time"

	"google.golang.org/protobuf/proto"

	v1 "github.com/streambus/streambus/admin/api/streambus/v1"
	"github.com/streambus/streambus/kafkaproto"
	"github.com/streambus/streambus/security"
)

func TestPrincipalGetsHalfOfFreeUnits(t *testing.T) {
	t.Parallel()
	p := NewPool(16)
	for i, want := range []int{8, 4, 2, 1, 1, 0} {
		got := 0
		for p.TryAcquire(security.User(fmt.Sprint(i)), 1) {
			got++
		}
		if got != want {
			t.Errorf("principal %d got %d, want %d", i, got, want)
		}
	}
	go p.Release(security.User("0"), 8)
	if !p.Acquire(t.Context(), security.User("late"), 4) {
		t.Error("released units are not available")
	}
}

func TestElementsAreCounted(t *testing.T) {
	t.Parallel()
	for text, want := range map[string]int{`"a,\",{"`: 0, `{"a":[1,2,3]}`: 4, `{"a":[{"b":[1,2]},{}]}`: 3, `["\\",1]`: 2, `["\`: 1} {
		if got := JSONElements([]byte(text), 2); got != want {
			t.Errorf("%s: %d, want %d", text, got, want)
		}
	}
	m := &v1.ProduceRequest{Records: []*v1.Record{{Value: []byte("\x12\x00\x12\x00"), Headers: []*v1.Header{{}, {}}}, {}}}
	data, _ := proto.Marshal(m)
	if got := ProtoElements(data, m.ProtoReflect().Descriptor(), MaxDepth); got != 5 {
		t.Errorf("%d elements, want 5", got)
	}
}

// testServer admits the user in the query, reads the body, and reports how each request ended.
type testServer struct {
	t       *testing.T
	address string
	limiter *Limiter
	began   chan error
	ended   chan error
}

func startServer(t *testing.T, timeout time.Duration) *testServer {
	s := &testServer{t: t, began: make(chan error, 64), ended: make(chan error, 64), limiter: NewLimiter(Limits{
		Connections: 8, Requests: 4, MemoryBytes: 300, MessageBytes: 100, UnauthenticatedBytes: 10,
		Workers: 2, ResponseBytes: 4 << 20, StallTimeout: 50 * time.Millisecond,
		Timeout: timeout, UnauthenticatedTimeout: timeout, CheckInterval: 10 * time.Millisecond,
	})}
	server := httptest.NewUnstartedServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		request := Of(r.Context())
		var err error
		if r.URL.RawQuery != "" {
			err = request.Admit(security.User(r.URL.RawQuery), nil)
		}
		if r.URL.Path == "/stream" {
			request.NextMessage()
		}
		if err == nil {
			_, err = r.Body.Read(make([]byte, 100))
		}
		s.began <- err
		if err == nil {
			_, err = io.Copy(io.Discard, r.Body)
		}
		for r.URL.Path == "/endless" && err == nil {
			_, err = w.Write(make([]byte, 1<<20))
		}
		s.ended <- errors.Join(request.Failure(), err)
	}))
	s.limiter.Protect(server.Config)
	server.Start()
	t.Cleanup(server.Close)
	s.address = server.Listener.Addr().String()
	return s
}

func (s *testServer) dial() net.Conn {
	c, err := net.Dial("tcp", s.address)
	if err != nil {
		s.t.Fatal(err)
	}
	s.t.Cleanup(func() { c.Close() })
	_ = c.SetDeadline(time.Now().Add(time.Minute))
	return c
}

const lastChunk = "0\r\n\r\n"

// begin sends the first chunk of a body, and waits until the handler has read it or failed with want.
func (s *testServer) begin(target, encoding string, size int, want error) net.Conn {
	s.t.Helper()
	c := s.dial()
	fmt.Fprintf(c, "POST %s HTTP/1.1\r\nHost: localhost\r\nContent-Encoding: %s\r\nTransfer-Encoding: chunked\r\n\r\n%x\r\n%s\r\n", target, encoding, size, strings.Repeat("x", size))
	s.expect(s.began, want)
	if want != nil {
		s.expect(s.ended, want)
	}
	return c
}

func (s *testServer) expect(events chan error, want error) {
	s.t.Helper()
	select {
	case err := <-events:
		if !errors.Is(err, want) {
			s.t.Fatalf("got %v, want %v", err, want)
		}
	case <-time.After(time.Minute):
		s.t.Fatalf("no result, want %v", want)
	}
}

func TestStalledClientsTimeOutButIdleStreamsDoNot(t *testing.T) {
	t.Parallel()
	s := startServer(t, time.Second)
	stream := s.begin("/stream?alice", "", 1, nil)
	s.begin("/", "", 1, nil)
	s.begin("/?bob", "", 1, nil)
	s.expect(s.ended, errBodyTimeout)
	s.expect(s.ended, errBodyTimeout)
	fmt.Fprint(s.begin("/endless?carol", "", 1, nil), lastChunk)
	s.expect(s.ended, kafkaproto.ErrRequestTimedOut)
	fmt.Fprint(stream, lastChunk)
	s.expect(s.ended, nil)
}

func TestBodiesAreChargedToTheirPrincipal(t *testing.T) {
	t.Parallel()
	s := startServer(t, time.Hour)
	s.begin("/", "", 11, kafkaproto.ErrMessageTooLarge)
	first := s.begin("/?bob", "gzip", 1, nil)
	s.begin("/?bob", "", 60, kafkaproto.ErrThrottlingQuotaExceeded)
	s.begin("/?alice", "", 60, nil)
	fmt.Fprint(first, lastChunk)
	if _, err := bufio.NewReader(first).ReadString('\n'); err != nil {
		t.Fatal(err)
	}
	s.begin("/?bob", "", 60, nil)
}

func TestFloodEvictsOnlyUnauthenticatedClients(t *testing.T) {
	t.Parallel()
	s := startServer(t, time.Hour)
	running := s.begin("/?bob", "", 1, nil)
	s.begin("/?bob", "", 1, nil)
	s.begin("/?bob", "", 1, kafkaproto.ErrThrottlingQuotaExceeded)
	oldest := s.dial()
	for range s.limiter.limits.Connections {
		s.dial()
	}
	if _, err := oldest.Read(make([]byte, 1)); !errors.Is(err, io.EOF) {
		t.Errorf("the oldest idle connection was not closed: %v", err)
	}
	for range s.limiter.limits.Requests + 1 {
		s.begin("/", "", 1, nil)
	}
	s.expect(s.ended, errEvicted)
	fmt.Fprint(running, lastChunk)
	s.expect(s.ended, nil)
	s.begin("/?alice", "", 1, nil)
}

func TestPartialBodiesThatFillAShareComplete(t *testing.T) {
	t.Parallel()
	s := startServer(t, time.Hour)
	for range maxOverdrafts + 1 {
		for _, c := range []net.Conn{s.begin("/?bob", "", 75, nil), s.begin("/?bob", "", 75, nil)} {
			fmt.Fprint(c, "4\r\nmore\r\n"+lastChunk)
			s.expect(s.ended, nil)
			if _, err := bufio.NewReader(c).ReadString('\n'); err != nil {
				t.Fatal(err)
			}
		}
	}
}

func TestUnreadResponseIsAbortedForAWaitingOne(t *testing.T) {
	t.Parallel()
	s := startServer(t, time.Hour)
	for range 2 { // each takes the whole share
		fmt.Fprint(s.begin("/endless?bob", "", 1, nil), lastChunk)
	}
	s.expect(s.ended, errWriteTimeout)
	fmt.Fprint(s.begin("/?alice", "", 1, nil), lastChunk)
	s.expect(s.ended, nil)
}
