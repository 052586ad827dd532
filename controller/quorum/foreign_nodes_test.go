package quorum

import (
	"bytes"
	"context"
	"encoding/binary"
	"errors"
	"io"
	"log/slog"
	"net"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/streambus/streambus/controller"
	"github.com/streambus/streambus/internal/system/env"
	"github.com/streambus/streambus/internal/testing/bubble"
	"github.com/streambus/streambus/kafkaproto"
)

// capturedLog records a node's log lines.
type capturedLog struct {
	mu   sync.Mutex
	text bytes.Buffer
}

func (l *capturedLog) Write(p []byte) (int, error) {
	l.mu.Lock()
	defer l.mu.Unlock()
	return l.text.Write(p)
}

func newHeardLogger(l *capturedLog) *slog.Logger {
	return slog.New(slog.NewTextHandler(l, &slog.HandlerOptions{Level: slog.LevelWarn}))
}

// count returns how many lines contain a text.
func (l *capturedLog) count(text string) (n int) {
	l.mu.Lock()
	defer l.mu.Unlock()
	for line := range strings.Lines(l.text.String()) {
		if strings.Contains(line, text) {
			n++
		}
	}
	return n
}

// openWithCapturedLog opens a quorum of one whose log can be inspected.
func openWithCapturedLog(t *testing.T) (*Quorum, *capturedLog) {
	t.Helper()
	log := &capturedLog{}
	n := newTestNode(t, env.NewMem())
	n.change = func(o *Options) {
		o.Logger = newHeardLogger(log)
	}
	return ready(t, n.open()), log
}

// sendUntilClosed writes to a cluster listener, and returns when the listener has closed the connection.
func sendUntilClosed(t *testing.T, q *Quorum, data []byte) {
	t.Helper()
	c, err := bubble.Dial(t, q.options.Listener.Addr().String())
	if err != nil {
		t.Fatal(err)
	}
	defer c.Close()
	_ = c.SetDeadline(time.Now().Add(10 * time.Second))
	if _, err := c.Write(data); err != nil {
		t.Fatal(err)
	}
	var failed net.Error
	if _, err := io.Copy(io.Discard, c); errors.As(err, &failed) && failed.Timeout() {
		t.Errorf("%q: not hung up on", data[:min(len(data), 20)])
	}
}

// awaitLine waits until a text has been logged the given number of times.
func awaitLine(t *testing.T, log *capturedLog, text string, times int) {
	t.Helper()
	ctx := testContext(t)
	for log.count(text) < times {
		if ctx.Err() != nil {
			t.Fatalf("%q was said %d times, not %d", text, log.count(text), times)
		}
		time.Sleep(time.Millisecond)
	}
}

func TestWrongProtocolIsLoggedWithRateLimit(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		q, log := openWithCapturedLog(t)
		apiVersions := append([]byte{0, 0, 0, 35, 0, 18, 0, 4, 0, 0, 0, 1, 0, 13}, "adminclient-1 and more of it"...)
		for range 20 {
			sendUntilClosed(t, q, apiVersions)
		}
		sendUntilClosed(t, q, []byte("GET /metrics HTTP/1.1\r\nHost: somewhere.example\r\n\r\n"))
		sendUntilClosed(t, q, []byte("\x16\x03\x01\x02\x00\x01\x00\x01\xfc\x03\x03 a hello of TLS"))
		sendUntilClosed(t, q, []byte("SBCL\x07 of a later version, with more behind it"))
		sendUntilClosed(t, q, bytes.Repeat([]byte{0xfe}, 100))
		for _, text := range []string{"looks like a Kafka client", "HTTP, which belongs on the admin", "a TLS handshake", "cluster protocol version 7"} {
			awaitLine(t, log, text, 1)
			if n := log.count(text); n != 1 {
				t.Errorf("%q was said %d times", text, n)
			}
		}
		awaitLine(t, log, "not a StreamBus node", 5)
		mustCreateNothing(t, q)
	})
}

func TestRepeatLimiterAllowsMessageAfterInterval(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		clock := env.NewFakeClock(time.Unix(1000, 0))
		s := &repeatLimiter{now: clock.Now}
		for range 5 {
			s.allow("a")
		}
		if _, ok := s.allow("b"); !ok {
			t.Error("another thing was not said")
		}
		clock.Advance(repeatInterval)
		if skipped, ok := s.allow("a"); !ok || skipped != 4 {
			t.Errorf("said %v after %d that were not", ok, skipped)
		}
		for i := range 2 * maxRepeats {
			s.allow(string(rune(i)) + "c")
		}
		if len(s.messages) > maxRepeats {
			t.Errorf("%d things are remembered", len(s.messages))
		}
	})
}

func TestOversizedFrameClosesConnection(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		q, log := openWithCapturedLog(t)
		var caller bytes.Buffer
		if err := (hello{Purpose: purposeRequest, NodeID: 7}).write(&caller); err != nil {
			t.Fatal(err)
		}
		for _, size := range []uint32{maxFrame + 1, 1<<32 - 1, 0, 8} {
			sendUntilClosed(t, q, append(binary.BigEndian.AppendUint32(bytes.Clone(caller.Bytes()), size), make([]byte, 9)...))
		}
		awaitLine(t, log, "quorum member connection closed", 4)
		mustCreateNothing(t, q)
	})
}

// Complete frames with malformed bodies are rejected, and the connection stays open.
func TestMalformedRequestsAreRejected(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		q, _ := openWithCapturedLog(t)
		c, _, err := q.stream.dialPeer(q.options.Listener.Addr().String(), "", purposeRequest, dialTimeout)
		if err != nil {
			t.Fatal(err)
		}
		l := newLink(c)
		defer l.close()
		for _, req := range []struct {
			kind byte
			body []byte
		}{{1, nil}, {reqTimedCommand, nil}, {reqTimedCommand, append(make([]byte, commandLimitsBytes+4), 0xff, 0xff)}, {reqJoin, nil}, {reqJoin, []byte{1, 200, 'x'}}, {reqJoin, []byte("\x01\x03abc")}, {99, nil}} {
			f, err := l.request(testContext(t), req.kind, req.body, nil)
			if err != nil || f.kind != respFailure {
				t.Errorf("%d %q: %+v, %v", req.kind, req.body, f, err)
			}
		}
		mustCreateNothing(t, q)
	})
}

func TestBootstrapRejectsVoterOfAnotherCluster(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		first := ready(t, newTestNode(t, env.NewMem()).open())
		n := newTestNode(t, env.NewMem())
		n.id = 2
		l := bubble.Listen(t)
		n.voters = []Voter{{1, first.options.Advertise}, {2, l.Addr().String()}}
		n.change = func(o *Options) { o.ClusterID = "AQIDAAAAAAAAAAAAAAAAAA" }
		_, err := Open(context.Background(), n.options(l))
		if !errors.Is(err, errRejected) || !strings.Contains(err.Error(), first.Image().ClusterID()) || !strings.Contains(err.Error(), "AQIDAAAAAAAAAAAAAAAAAA") {
			t.Errorf("%v", err)
		}
		awaitMembers(t, first, 1, 0)
	})
}

// A member stays in its own cluster, so it must not start if it is configured to join another.
func TestMemberConfiguredToJoinAnotherClusterDoesNotStart(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		first := ready(t, newTestNode(t, env.NewMem()).open())
		n := newTestNode(t, env.NewMem())
		n.id = 2
		q := ready(t, n.open())
		own := q.Image().ClusterID()
		if err := q.Close(); err != nil {
			t.Fatal(err)
		}
		n.change = func(o *Options) { o.ClusterID, o.Join = own, []string{first.options.Advertise} }
		l := bubble.Listen(t)
		_, err := Open(context.Background(), n.options(l))
		if !errors.Is(err, errRejected) || !strings.Contains(err.Error(), "this node belongs to cluster "+own) {
			t.Errorf("%v", err)
		}
		n.change = nil
		if back := ready(t, n.open()); back.Image().ClusterID() != own {
			t.Errorf("it belongs to cluster %s now", back.Image().ClusterID())
		}
	})
}

// A node of another cluster responds at a voter's address. There is no majority, and the error includes the rejection.
func TestNoQuorumErrorIncludesLastRejection(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		nodes, quorums := openThreeNodes(t)
		for _, q := range quorums {
			ready(t, q)
		}
		addresses := [2]string{quorums[1].options.Advertise, quorums[2].options.Advertise}
		for _, q := range quorums {
			if err := q.Close(); err != nil {
				t.Fatal(err)
			}
		}
		for i, address := range addresses {
			n := newTestNode(t, env.NewMem())
			n.id = int32(20 + i)
			q, err := Open(context.Background(), n.options(listenAt(t, address)))
			if err != nil {
				t.Fatal(err)
			}
			t.Cleanup(func() { _ = q.Close() })
			ready(t, q)
		}
		back, err := Open(context.Background(), nodes[0].options(listenAt(t, quorums[0].options.Advertise)))
		if err != nil {
			t.Fatal(err)
		}
		t.Cleanup(func() { _ = back.Close() })
		for ctx := testContext(t); back.stream.lastRejection.Load() == nil; time.Sleep(time.Millisecond) {
			if ctx.Err() != nil {
				t.Fatal("no connection was rejected")
			}
		}
		ctx, cancel := context.WithTimeout(t.Context(), time.Second)
		defer cancel()
		err = back.WaitReady(ctx)
		if !errors.Is(err, errRejected) || !strings.Contains(err.Error(), "2@"+addresses[0]) || !strings.Contains(err.Error(), "responded: this is 2") {
			t.Errorf("%v", err)
		}
	})
}

// requestDirectly sends a command to a node as another member does, without checking which node leads.
func requestDirectly(t *testing.T, to *Quorum, c controller.Command) frame {
	t.Helper()
	conn, _, err := to.stream.dialPeer(to.options.Advertise, "", purposeHeartbeat, dialTimeout)
	if err != nil {
		t.Fatal(err)
	}
	l := newLink(conn)
	defer l.close()
	body, err := controller.EncodeCommand(nil, c)
	if err != nil {
		t.Fatal(err)
	}
	f, _, err := l.command(testContext(t), body, nil)
	if err != nil {
		t.Fatal(err)
	}
	return f
}

func TestDeposedControllerGrantsNoLeaseAndExecutesNothing(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		_, quorums := openThreeNodes(t)
		old := leaderOf(t, quorums)
		epoch := register(t, old, 1)
		if err := old.raft.Load().LeadershipTransfer().Error(); err != nil {
			t.Fatal(err)
		}
		awaitDeposed(t, old)
		lease := old.Lease()
		time.Sleep(time.Millisecond) // so that a renewed lease ends later
		heartbeat := controller.BrokerHeartbeat{ID: old.options.NodeID, Epoch: epoch}
		for _, c := range []controller.Command{heartbeat, controller.UnregisterBroker{ID: 9}} {
			if f := requestDirectly(t, old, c); f.kind != respNotLeader {
				t.Errorf("%T: responded %+v", c, f)
			}
		}
		if o := old.executeLocal(testContext(t), newCall(heartbeat)); o.err != errRetry {
			t.Errorf("its own broker: %+v", o)
		}
		if !old.Lease().Equal(lease) {
			t.Error("the lease moved")
		}
		beat(t, old, epoch) // the new leader acknowledges it
		if !old.Lease().After(lease) {
			t.Error("the new controller's response granted no lease")
		}
	})
}

func awaitDeposed(t *testing.T, q *Quorum) {
	t.Helper()
	ctx := testContext(t)
	for q.leader.isActiveController() {
		if !q.stream.pause(time.Millisecond) || ctx.Err() != nil {
			t.Fatal("it leads for ever")
		}
	}
}

func TestStaleBrokerEpochIsRejected(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		_, quorums := openThreeNodes(t)
		for _, q := range quorums {
			old := register(t, q, 1)
			now := register(t, q, 2)
			for _, c := range []controller.Command{
				controller.BrokerHeartbeat{ID: q.options.NodeID, Epoch: old},
				controller.BrokerHeartbeat{ID: q.options.NodeID, Epoch: old, WantShutdown: true},
				controller.UnfenceBroker{ID: q.options.NodeID, Epoch: old},
				controller.FenceBroker{ID: q.options.NodeID, Epoch: old},
				controller.AlterPartition{BrokerID: q.options.NodeID, BrokerEpoch: old},
				controller.AllocateProducerIDs{BrokerID: q.options.NodeID, BrokerEpoch: old},
			} {
				lease := q.Lease()
				if v, err := q.Submit(testContext(t), c); !errors.Is(err, kafkaproto.ErrStaleBrokerEpoch) || !q.Lease().Equal(lease) {
					t.Errorf("%T: %v, %v", c, v, err)
				}
			}
			if b, _ := q.Image().Broker(q.options.NodeID); b.Epoch != now || b.Fenced || b.ShuttingDown {
				t.Errorf("%+v", b)
			}
		}
	})
}

// wrongClock has a constant offset from the real time.
type wrongClock struct {
	env.Clock
	ahead time.Duration
}

func (c wrongClock) Now() time.Time { return c.Clock.Now().Add(c.ahead) }

// A node whose clock is off by a day leads and follows like any other, because the quorum never compares the times of
// two nodes.
func TestQuorumToleratesClockSkewOfOneDay(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		nodes, quorums := openThreeWith(t, func(o *Options) {
			o.Env.Clock = wrongClock{o.Env.Clock, time.Duration(o.NodeID-2) * 24 * time.Hour}
			o.Defaults.SessionTimeout = time.Minute
		})
		epochs := map[*Quorum]int64{}
		for i := range quorums { // each leads in turn
			leader := leaderOf(t, quorums)
			for _, q := range quorums {
				if i == 0 {
					epochs[q] = register(t, q, 1)
				}
				if a := beat(t, q, epochs[q]); a.Fenced {
					t.Errorf("node %d is fenced", q.options.NodeID)
				}
				left := q.Lease().Sub(q.options.Env.Clock.Now())
				if left <= 0 || left > time.Minute {
					t.Errorf("node %d has a lease for %v", q.options.NodeID, left)
				}
			}
			mustCreate(t, leader, "t"+string(rune('0'+i)))
			if err := leader.raft.Load().Snapshot().Error(); err != nil {
				t.Fatal(err)
			}
			if err := leader.raft.Load().LeadershipTransfer().Error(); err != nil {
				t.Fatal(err)
			}
			awaitDeposed(t, leader)
		}
		for _, q := range quorums {
			awaitTopic(t, q, "t2")
		}
		last := quorums[2]
		if err := last.Close(); err != nil {
			t.Fatal(err)
		}
		back, err := Open(context.Background(), nodes[2].options(listenAt(t, last.options.Advertise)))
		if err != nil {
			t.Fatal(err)
		}
		t.Cleanup(func() { _ = back.Close() })
		ready(t, back)
		if n := back.Image().NumTopics(); n != 3 {
			t.Errorf("%d topics after a restart", n)
		}
		for b := range back.Image().Brokers() {
			if b.Fenced && b.ID != 3 {
				t.Errorf("broker %d is fenced", b.ID)
			}
		}
	})
}
