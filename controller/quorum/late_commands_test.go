package quorum

import (
	"context"
	"encoding/binary"
	"errors"
	"net"
	"slices"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/streambus/streambus/controller"
	"github.com/streambus/streambus/internal/system/env"
	"github.com/streambus/streambus/internal/testing/bubble"
	"github.com/streambus/streambus/kafkaproto"
)

// bufferingProxy is the network of all nodes. It can intercept a command, and deliver it at any time on its connection, which it keeps
// open towards the controller.
type bufferingProxy struct {
	intercept atomic.Pointer[func(c *proxiedConn, request []byte)] // is called for the next command, in place of its delivery
	latency   atomic.Int64                                         // of each command
	commands  atomic.Int64
}

type proxiedConn struct {
	net.Conn
	proxy *bufferingProxy
	kept  atomic.Bool
}

type proxiedNet struct {
	env.Net
	proxy *bufferingProxy
}

func (n proxiedNet) Dial(network, address string, timeout time.Duration) (net.Conn, error) {
	conn, err := n.Net.Dial(network, address, timeout)
	if err != nil {
		return nil, err
	}
	return &proxiedConn{Conn: conn, proxy: n.proxy}, nil
}

func (c *proxiedConn) Write(p []byte) (int, error) {
	if len(p) >= frameHeader && int(binary.BigEndian.Uint32(p)) == len(p)-4 && p[frameHeader-1] == reqTimedCommand {
		c.proxy.commands.Add(1)
		if intercept := c.proxy.intercept.Swap(nil); intercept != nil {
			(*intercept)(c, slices.Clone(p))
			return len(p), nil
		}
		time.Sleep(time.Duration(c.proxy.latency.Load()))
	}
	return c.Conn.Write(p)
}

func (c *proxiedConn) Close() error {
	if c.kept.Load() {
		return nil
	}
	return c.Conn.Close()
}

// hold intercepts the next command. With disconnect, the sender sees its connection end. deliver passes the command on, and gives the
// controller time to execute it.
func (p *bufferingProxy) hold(t *testing.T, disconnect bool) (deliver func()) {
	held := make(chan func(), 1)
	intercept := func(c *proxiedConn, request []byte) {
		if disconnect {
			c.kept.Store(true)
			t.Cleanup(func() { _ = c.Conn.Close() })
			_ = c.SetReadDeadline(time.Now())
		}
		held <- func() {
			_ = c.SetWriteDeadline(time.Time{})
			if _, err := c.Conn.Write(request); err != nil {
				t.Errorf("the held command cannot be delivered: %v", err)
			}
		}
	}
	p.intercept.Store(&intercept)
	return sync.OnceFunc(func() {
		(<-held)()
		time.Sleep(time.Second)
	})
}

// openBehindProxy returns a quorum of three with a broker and the topic "a".
func openBehindProxy(t *testing.T, change ...func(*Options)) (p *bufferingProxy, leader, follower *Quorum) {
	p = &bufferingProxy{}
	_, quorums := openThreeWith(t, func(o *Options) {
		o.Env.Net = proxiedNet{o.Env.Net, p}
		for _, f := range change {
			f(o)
		}
	})
	leader, follower = leaderOf(t, quorums), followerOf(t, quorums)
	register(t, leader, 1)
	mustCreate(t, follower, "a")
	return p, leader, follower
}

var deleteA = controller.DeleteTopics{Topics: []controller.DeleteTopic{{Name: "a"}}}

func TestAbandonedCommandDoesNotFollowLaterOnes(t *testing.T) {
	for name, c := range map[string]struct {
		disconnect      bool
		timeout, cancel time.Duration
	}{
		"timeout":                   {timeout: 5 * time.Second},
		"timeout within the window": {timeout: minArrivalWindow / 5},
		"lost connection":           {timeout: time.Minute, disconnect: true},
		"cancelled":                 {timeout: time.Minute, cancel: time.Millisecond},
	} {
		t.Run(name, func(t *testing.T) {
			bubble.Test(t, func(t *testing.T) {
				proxy, leader, follower := openBehindProxy(t)
				deliver := proxy.hold(t, c.disconnect)
				ctx, cancel := context.WithTimeout(t.Context(), c.timeout)
				defer cancel()
				if c.cancel > 0 {
					time.AfterFunc(c.cancel, cancel)
				}
				if _, err := follower.Submit(ctx, deleteA); !errors.Is(err, kafkaproto.ErrRequestTimedOut) && !errors.Is(err, kafkaproto.ErrNotController) {
					t.Fatalf("the held command returned %v", err)
				}
				submit[any](t, leader, deleteA)
				mustCreate(t, leader, "a")
				deliver()
				if _, ok := leader.Image().Topic("a"); !ok {
					t.Error("the late command has deleted the new topic")
				}
			})
		})
	}
}

func TestRetriedCommandIsNotExecutedAfterItsRetry(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		proxy, leader, follower := openBehindProxy(t)
		id := follower.options.NodeID
		epoch := register(t, follower, 2)
		deliver := proxy.hold(t, true)
		submit[any](t, follower, controller.FenceBroker{ID: id, Epoch: epoch})
		submit[any](t, leader, controller.UnfenceBroker{ID: id, Epoch: epoch})
		deliver()
		if !leader.Image().Active(id) {
			t.Error("the first attempt has fenced the broker again")
		}
	})
}

func TestLateHeartbeatDoesNotUnfenceABroker(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		proxy, leader, follower := openBehindProxy(t)
		id := follower.options.NodeID
		epoch := register(t, follower, 2)
		deliver := proxy.hold(t, false)
		ctx, cancel := context.WithTimeout(t.Context(), time.Minute)
		time.AfterFunc(time.Second, cancel)
		if _, err := follower.Submit(ctx, controller.BrokerHeartbeat{ID: id, Epoch: epoch}); err == nil {
			t.Fatal("the held heartbeat has succeeded")
		}
		submit[any](t, leader, controller.FenceBroker{ID: id, Epoch: epoch})
		deliver()
		if leader.Image().Active(id) {
			t.Error("the late heartbeat has unfenced the broker")
		}
	})
}

func TestSecondCopyOfACommandIsDropped(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		proxy, leader, follower := openBehindProxy(t)
		var again func()
		intercept := func(c *proxiedConn, request []byte) {
			again = func() { _, _ = c.Conn.Write(request) }
			again()
		}
		proxy.intercept.Store(&intercept)
		submit[any](t, follower, deleteA)
		mustCreate(t, leader, "a")
		again() // within the arrival window
		time.Sleep(time.Second)
		if _, ok := leader.Image().Topic("a"); !ok {
			t.Error("the second copy has deleted the new topic")
		}
	})
}

func TestCommandIsValidOnlyOnItsConnectionAndInItsTerm(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		_, leader, _ := openBehindProxy(t)
		s := &inboundConn{q: leader, clock: newInboundClock(1)}
		valid := commandLimits{arrival: s.readClock(), deadline: time.Minute}
		valid.arrival.elapsed += time.Second
		otherConn, otherTerm := valid, valid
		otherConn.arrival.conn = newInboundClock(1).conn
		otherTerm.arrival.term--
		if got := []bool{s.timeLeft(valid, deleteA) > 0, s.timeLeft(otherConn, deleteA) > 0, s.timeLeft(otherTerm, deleteA) > 0}; !slices.Equal(got, []bool{true, false, false}) {
			t.Errorf("accepted as sent, on another connection, in another term: %v", got)
		}
	})
}

func TestSlowCommandSucceedsWithALongerWindow(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		proxy, leader, follower := openBehindProxy(t)
		proxy.latency.Store(int64(3 * minArrivalWindow))
		proxy.commands.Store(0)
		if results := submit[[]controller.DeleteTopicResult](t, follower, deleteA); results[0].Err != nil {
			t.Fatal(results[0].Err)
		}
		if _, ok := leader.Image().Topic("a"); ok || proxy.commands.Load() != 3 {
			t.Errorf("the topic exists: %v, after %d attempts", ok, proxy.commands.Load())
		}
	})
}

func TestQueuedCommandIsNotExecutedAfterItsDeadline(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		_, leader, _ := openBehindProxy(t)
		c := newCall(deleteA)
		ctx, cancel := context.WithCancel(t.Context())
		cancel()
		c.ctx = ctx
		leader.driver.calls <- c
		if o := <-c.done; !errors.Is(o.err, kafkaproto.ErrRequestTimedOut) {
			t.Errorf("the outcome is %+v", o)
		}
	})
}
