package interbroker

import (
	"context"
	"errors"
	"math/rand/v2"
	"syscall"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/streambus/streambus/internal/system/env"
)

func TestLostConnectionFailsInFlightRequests(t *testing.T) {
	r := newRig(t, nil, func(n *nodeConn) {
		n.greet()
		a, _ := n.next()
		n.respond(a, echoOf(a))
		n.next() // then the script ends and closes the connection
	}, echo)
	if err := r.query("a"); err != nil {
		t.Fatal(err)
	}
	r.event("connected")
	want(t, r.query("b"), ErrLost, true)
	r.event("lost")
	if err := r.query("c"); err != nil { // the connection had worked, so there is no backoff
		t.Fatal(err)
	}
}

func TestClosedIdleConnectionIsDetected(t *testing.T) {
	end := make(chan struct{})
	r := newRig(t, nil, func(n *nodeConn) {
		n.greet()
		a, _ := n.next()
		n.respond(a, echoOf(a))
		<-end
	}, echo)
	if err := r.query("a"); err != nil {
		t.Fatal(err)
	}
	r.event("connected")
	close(end)
	r.event("lost")
	if err := r.query("b"); err != nil {
		t.Fatal(err)
	}
	r.event("connected")
}

func TestTruncatedResponseIsALostConnection(t *testing.T) {
	for _, keep := range []int{1, 4, 7, 12, -1} {
		r := newRig(t, nil, func(n *nodeConn) {
			n.greet()
			a, _ := n.next()
			resp := echoOf(a)
			resp.SetVersion(a.Version)
			frame := responseFrame(a, resp.AppendTo(nil))
			if keep < 0 {
				keep += len(frame)
			}
			_, _ = n.Write(frame[:keep])
		})
		want(t, r.query("a"), ErrLost, true)
	}
}

func TestGarbageClosesTheConnection(t *testing.T) {
	bad := map[string]func(request) []byte{
		"negative length":      func(request) []byte { return []byte{0xff, 0, 0, 0, 1, 2, 3, 4} },
		"huge length":          func(request) []byte { return []byte{0x7f, 0xff, 0xff, 0xff, 1, 2, 3, 4} },
		"no correlation id":    func(request) []byte { return []byte{0, 0, 0, 2, 1, 2} },
		"foreign id":           func(r request) []byte { r.CorrelationID += 99; return responseFrame(r, nil) },
		"header without tags":  func(r request) []byte { return responseFrame(r, nil)[:8:8] },
		"body that is no body": func(r request) []byte { return responseFrame(r, []byte{1, 2, 3}) },
		"tags that never end":  func(r request) []byte { return append(responseFrame(r, nil)[:8:8], 0xff, 0xff, 0xff, 0xff) },
	}
	for name, make := range bad {
		t.Run(name, func(t *testing.T) {
			r := newRig(t, nil, func(n *nodeConn) {
				n.greet()
				a, _ := n.next()
				frame := make(a)
				if name == "header without tags" || name == "tags that never end" {
					frame[3] = byte(len(frame) - 4)
				}
				_, _ = n.Write(frame)
				n.next()
			})
			err := r.query("a")
			if !errors.Is(err, ErrProtocol) && !errors.Is(err, ErrLost) || notSent(err) {
				t.Fatal(err)
			}
		})
	}
}

func TestUnsolicitedResponseClosesTheConnection(t *testing.T) {
	connected := make(chan struct{}) // an earlier loss could be reported before the connection is
	r := newRig(t, nil, func(n *nodeConn) {
		n.greet()
		a, _ := n.next()
		n.respond(a, echoOf(a))
		<-connected
		n.respond(a, echoOf(a))
		n.next()
	})
	err := r.query("a")
	r.event("connected")
	close(connected)
	if err != nil {
		t.Fatal(err)
	}
	r.event("lost")
}

func TestSlowResponseIsReadAndMissingOneTimesOut(t *testing.T) {
	got := make(chan struct{}, 2)
	r := newRig(t, nil, func(n *nodeConn) {
		n.greet()
		a, _ := n.next()
		resp := echoOf(a)
		resp.SetVersion(a.Version)
		for _, b := range responseFrame(a, resp.AppendTo(nil)) {
			_, _ = n.Write([]byte{b})
		}
		for {
			if _, ok := n.next(); !ok {
				return
			}
			got <- struct{}{}
		}
	})
	if err := r.query("a"); err != nil {
		t.Fatal(err)
	}
	r.event("connected")
	first, second := make(chan error, 1), make(chan error, 1)
	go func() { first <- r.query("b") }()
	<-got
	r.clock.Advance(5 * time.Second)
	go func() { second <- r.query("c") }()
	<-got
	r.clock.Advance(5 * time.Second)
	want(t, <-first, ErrTimeout, true)
	err := <-second
	want(t, err, ErrLost, true)
	r.event("lost")
}

func TestFollowerLanesHaveTheirOwnTimeout(t *testing.T) {
	r := newRig(t, func(o *Options) { o.FollowerTimeout = 2 * time.Second })
	req := kmsg.NewPtrFetchRequest()
	req.MaxWaitMillis = 1000
	for lane, want := range map[int]time.Duration{OffsetsLane: 3 * time.Second, FetchLane + 3: 3 * time.Second, LinksLane: 11 * time.Second} {
		if got := r.timeout(lane, req); got != want {
			t.Errorf("lane %d has a timeout of %v, want %v", lane, got, want)
		}
	}
}

func TestFetchTimeoutIncludesMaxWait(t *testing.T) {
	got, respond := make(chan struct{}), make(chan struct{})
	r := newRig(t, nil, func(n *nodeConn) {
		n.greet()
		a, _ := n.next()
		close(got)
		<-respond
		n.respond(a, echoOf(a))
		n.next()
	})
	req := kmsg.NewPtrFetchRequest()
	req.MaxWaitMillis, req.MaxBytes = 60_000, 10
	done := make(chan error, 1)
	go func() {
		_, frame, err := r.Fetch(context.Background(), 2, 0, req)
		if err == nil {
			frame.Release()
		}
		done <- err
	}()
	<-got
	r.clock.Advance(69 * time.Second)
	close(respond)
	if err := <-done; err != nil {
		t.Fatal(err)
	}
}

func TestQueuedRequestFailsAsNotSent(t *testing.T) {
	stop, stuck := make(chan struct{}), make(chan struct{})
	r := newRig(t, func(o *Options) { o.Timeout = time.Second }, func(n *nodeConn) {
		n.greet()
		buf := make([]byte, 1)
		_, _ = n.r.Read(buf) // one byte of the first request, which leaves the writer blocked
		close(stuck)
		<-stop
	})
	first, second := make(chan error, 1), make(chan error, 1)
	go func() { first <- r.query(string(make([]byte, 30_000))) }() // more than the node's reader buffers
	<-stuck
	r.mu.Lock()
	c := r.links[linkID{2, 0}].conn
	r.mu.Unlock()
	go func() { second <- r.query("b") }()
	for queued := 0; queued == 0; {
		c.mu.Lock()
		queued = len(c.queue)
		c.mu.Unlock()
	}
	ctx, cancel := context.WithTimeout(context.Background(), time.Millisecond)
	defer cancel()
	_, err := r.Do(ctx, 2, 0, metadataFor("c"))
	want(t, err, context.DeadlineExceeded, false)
	r.clock.Advance(time.Second)
	if err := <-first; notSent(err) {
		t.Fatal(err)
	}
	if err := <-second; !notSent(err) {
		t.Fatal(err)
	}
	close(stop)
}

func TestHandshakeTimesOut(t *testing.T) {
	received, stop := make(chan struct{}), make(chan struct{})
	r := newRig(t, nil, func(n *nodeConn) {
		n.next()
		close(received)
		<-stop
	})
	done := make(chan error, 1)
	go func() { done <- r.query("a") }()
	<-received
	r.clock.Advance(DefaultDialTimeout)
	want(t, <-done, ErrUnreachable, false)
	r.event("failed")
	close(stop)
}

func TestDroppedConnectionsCauseBackoff(t *testing.T) {
	connected := make(chan struct{}) // an earlier loss could be reported before the connection is
	r := newRig(t, nil, func(n *nodeConn) {
		n.greet()
		n.next()
		<-connected
	})
	done := make(chan error, 1)
	go func() { done <- r.query("a") }()
	r.event("connected")
	close(connected)
	want(t, <-done, ErrLost, true)
	r.event("lost")
	want(t, r.query("a"), ErrBackoff, false)
}

func TestCloseFailsRequestsWaitingToConnect(t *testing.T) {
	received := make(chan struct{})
	r := newRig(t, nil, func(n *nodeConn) {
		n.next()
		close(received)
		n.next()
	})
	done := make(chan error, 1)
	go func() { done <- r.query("a") }()
	<-received
	r.Close()
	want(t, <-done, ErrClosed, false)
	r.Close()
}

// A node sends arbitrary bytes. No response may cause a panic or reach the wrong call, every call completes, and the
// pool still works with a well-behaved node.
func TestRandomResponsesAreHarmless(t *testing.T) {
	rng := rand.New(rand.NewPCG(1, 2))
	for range 200 {
		seed := rng.Uint64()
		r := newRig(t, func(o *Options) { o.MaxFrameBytes = 1 << 20 }, func(n *nodeConn) { garbled(n, seed) })
		err := r.query("a")
		if err != nil && kindless(err) {
			t.Fatal(err)
		}
		r.net.set(nil, echo)
		r.Forget(2)
		if err := r.query("b"); err != nil {
			t.Fatal(err)
		}
		r.Close()
	}
}

// garbled responds with a valid frame in which some bytes are changed.
func garbled(n *nodeConn, seed uint64) {
	rng := rand.New(rand.NewPCG(seed, 1))
	if rng.IntN(2) == 0 && !n.greet() {
		return
	}
	req, ok := n.next()
	if !ok {
		return
	}
	var resp kmsg.Response = &kmsg.ApiVersionsResponse{ApiKeys: serves}
	if req.Key != 18 {
		resp = echoOf(req)
	}
	resp.SetVersion(req.Version)
	frame := responseFrame(req, resp.AppendTo(nil))
	for range 1 + rng.IntN(3) {
		frame[rng.IntN(len(frame))] = byte(rng.Uint32())
	}
	_, _ = n.Write(frame)
}

func kindless(err error) bool {
	for _, kind := range []error{ErrLost, ErrProtocol, ErrUnreachable, ErrVersion, ErrTimeout} {
		if errors.Is(err, kind) {
			return false
		}
	}
	var e *Error
	return errors.As(err, &e) // a response whose name is corrupt is not the pool's fault
}

func TestConnectionWithAnAbandonedRequestIsReset(t *testing.T) {
	for name, abandon := range map[string]func(*Pool, *env.FakeClock){
		"timeout": func(_ *Pool, clock *env.FakeClock) { clock.Advance(time.Minute) },
		"close":   func(p *Pool, _ *env.FakeClock) { p.Close() },
	} {
		t.Run(name, func(t *testing.T) {
			received, ended := make(chan struct{}), make(chan error, 1)
			network, address := loopback(t, func(n *nodeConn) {
				n.greet()
				n.next()
				close(received)
				_, err := n.r.ReadByte()
				ended <- err
			})
			clock := env.NewFakeClock(time.Unix(0, 0))
			p := NewPool(Options{Net: network, Clock: clock, Timeout: time.Second, Address: func(int32) (string, bool) { return address, true }})
			defer p.Close()
			go query(p, 1, 0, "a")
			<-received
			abandon(p, clock)
			if err := <-ended; !errors.Is(err, syscall.ECONNRESET) {
				t.Errorf("the node read %v", err)
			}
		})
	}
}
