package quorum

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"log/slog"
	"net"
	"os"
	"strings"
	"sync"
	"sync/atomic"
	"syscall"
	"time"

	"github.com/hashicorp/raft"

	"github.com/streambus/streambus/controller"
	"github.com/streambus/streambus/internal/system/env"
	"github.com/streambus/streambus/security"
	"github.com/streambus/streambus/security/nodes"
)

const (
	helloTimeout  = 5 * time.Second
	acceptBackoff = 50 * time.Millisecond // after a failed accept, for example for lack of file descriptors
)

// stream is the cluster listener and its dialer. It implements raft.StreamLayer, and passes only connections that have
// completed the hello handshake to Raft.
type stream struct {
	net            env.Net
	gate           nodes.Gate
	image          func() *controller.Image
	callbacks      callbacks
	listener       net.Listener
	advertise      string
	log            *slog.Logger
	repeats        *repeatLimiter
	self           func(caller string) hello      // returns the hello for a caller with that server ID
	bootstrapState func() bootstrapState          // for probe responses
	serve          func(net.Conn, hello)          // handles the connections that are not for Raft
	serveTool      atomic.Pointer[func(net.Conn)] // nil if Kafka's tools are rejected
	fence          *voterFence                    // nil on a stream that only dials
	restores       *restoreGuard                  // nil on a stream that only dials
	splitGuard     *splitGuard
	addresses      addressBook
	oldCallers     oldCallers
	memberOf       func(node int32) (raft.Server, error)
	standby        *standby // nil on a stream that only dials
	spares         spares
	roundTrips     roundTrips
	session        time.Duration // broker.session.timeout.ms
	noFastFencing  bool
	onRetry        func(operation string, err error, attrs ...any) // Events.Retrying

	accepted      chan net.Conn
	ctx           context.Context // see lifetime
	cancel        context.CancelCauseFunc
	closing       <-chan struct{} // of ctx
	once          sync.Once
	listenerErr   error // result of closing the listener
	running       sync.WaitGroup
	lastRejection atomic.Pointer[error] // the last one that this node has received
}

// errRejected means that the other node responded to the handshake with a rejection, or that it is not the intended
// node. Unlike ECONNREFUSED, it shows that a process is listening.
var errRejected = errors.New("rejected")

func newStream(q *Quorum) *stream {
	o := q.options
	ctx, cancel := context.WithCancelCause(context.Background())
	return &stream{
		standby: &standby{
			changed: make(chan struct{}, 1),
			q:       q, links: map[raft.ServerID]*link{}, sessions: map[raft.ServerID]time.Duration{},
			slowFencing: map[raft.ServerID]bool{}, notListening: map[raft.ServerID]bool{}, woken: map[raft.ServerID]chan struct{}{},
		},
		ctx: ctx, cancel: cancel, session: o.Defaults.Session(), noFastFencing: o.NoFastFencing,
		net: o.Env.Net, listener: o.Listener, advertise: o.Advertise, log: o.Logger, repeats: &repeatLimiter{now: o.Env.Clock.Now},
		gate: nodes.Gate{Channel: o.Channel, Policy: o.Policy}, image: q.fsm.image.Load, callbacks: callbacks{q: q},
		self: q.hello, bootstrapState: q.bootstrapper.state, serve: q.serve, fence: &voterFence{q: q, startedEmpty: !q.hasRaftState()}, splitGuard: &splitGuard{q: q},
		accepted: make(chan net.Conn), closing: ctx.Done(), onRetry: o.Events.Retrying, restores: &restoreGuard{q: q}, memberOf: q.memberOf,
	}
}

func (s *stream) listen() {
	slots := make(chan struct{}, maxPending)
	handshakes := newHandshakeSlots()
	for {
		select {
		case slots <- struct{}{}:
		case <-s.closing:
			return
		}
		c, err := s.listener.Accept()
		if errors.Is(err, net.ErrClosed) || s.isClosing() {
			if err == nil {
				_ = c.Close()
			}
			return
		}
		if err != nil {
			s.reportRetry("quorum_accept", err)
			<-slots
			if !s.pause(acceptBackoff) {
				return
			}
			continue
		}
		s.running.Add(1)
		go func() {
			defer s.running.Done()
			defer func() { <-slots }()
			host, _, _ := net.SplitHostPort(c.RemoteAddr().String())
			if release, err := handshakes.Acquire(s.ctx, host); err == nil {
				defer release()
				s.handshake(c)
				return
			}
			if !s.isClosing() {
				s.warn(c, "connection rejected", "reason", "too many pending handshakes from this address")
			}
			_ = c.Close()
		}()
	}
}

func (s *stream) isClosing() bool {
	select {
	case <-s.closing:
		return true
	default:
		return false
	}
}

// pause waits for d. It returns false if the listener was closed meanwhile.
func (s *stream) pause(d time.Duration) bool {
	t := time.NewTimer(d)
	defer t.Stop()
	select {
	case <-t.C:
		return true
	case <-s.closing:
		return false
	}
}

// handshake authenticates an accepted connection and responds to its hello. It then passes the connection to the
// handler for its purpose, or closes it.
func (s *stream) handshake(c net.Conn) {
	_ = c.SetDeadline(time.Now().Add(helloTimeout))
	if serve := s.serveTool.Load(); serve != nil {
		var tool bool
		if c, tool = isTool(c); tool {
			s.warn(c, "this looks like a Kafka client: this listener accepts only tools with --bootstrap-controller")
			_ = c.SetDeadline(time.Time{})
			(*serve)(c)
			return
		}
	}
	c, caller, peer, access := s.authenticate(c)
	if access == nodes.NoAccess {
		return
	}
	resp := s.self(caller.serverID())
	resp.Purpose = caller.Purpose
	resp.Rejection = s.fence.rejection(caller)
	if resp.Rejection == "" {
		resp.Rejection = resp.rejection(caller)
		s.splitGuard.check(caller, peer.Authenticated() || access&nodes.MetadataAccess != 0)
	}
	if resp.Rejection == "" {
		resp.Rejection = s.releaseRejection(caller)
	}
	resp.Info = s.info(caller)
	challenge := ""
	if access&nodes.CallbackAccess != 0 && caller.Purpose == purposeRaft {
		challenge = addChallenge(&resp)
	}
	err := resp.write(c)
	if resp.Rejection != "" {
		s.warn(c, "connection rejected", "node", caller.NodeID, "reason", resp.Rejection)
	}
	if err != nil || resp.Rejection != "" || caller.Purpose == purposeProbe {
		_ = c.Close()
		return
	}
	if caller.Purpose == purposeCallback {
		s.callbacks.serve(s, c)
		return
	}
	if challenge != "" {
		if err := s.callbacks.confirm(s, caller, challenge); err != nil {
			s.closeWithLog(c, "connection rejected", err)
			return
		}
	}
	_ = c.SetDeadline(time.Time{})
	if caller.Purpose != purposeRaft {
		s.running.Go(func() { s.serve(c, caller) })
		return
	}
	select {
	case s.accepted <- c:
	case <-s.closing:
		_ = c.Close()
	}
}

// info returns the nodeInfo for a hello response.
func (s *stream) info(caller hello) nodeInfo {
	n := nodeInfo{features: controller.SupportedFeatures(), release: thisRelease, restore: s.restores.describe(caller.NodeID)}
	switch caller.Purpose {
	case purposeProbe:
		n.bootstrap = s.bootstrapState()
		n.hasBootstrap = true
	case purposeHeartbeat:
		n.session = s.session
		n.hasSession = true
		n.noFastFencing = s.noFastFencing
	}
	return n
}

// authenticate secures an accepted connection and reads its hello. If the peer is not authorized for the hello's
// purpose, it closes the connection and returns NoAccess.
func (s *stream) authenticate(raw net.Conn) (net.Conn, hello, nodes.Peer, nodes.Access) {
	var caller hello
	c, peer, err := s.gate.Accept(raw)
	if err == nil {
		caller, err = readHello(c)
	}
	if err != nil {
		s.closeWithLog(raw, "connection closed", err)
		return nil, caller, peer, nodes.NoAccess
	}
	var rules *security.Rules
	if image := s.image(); image.ClusterID() != "" {
		rules = image.Rules()
	}
	access, reason := s.gate.Authorize(peer, rules)
	if permits(access, caller.Purpose) {
		return c, caller, peer, access
	}
	// A rejection ends a node's attempt to join. A node that has sent its request to a broker instead of a controller
	// must try its next address, so it gets no rejection.
	if access&nodes.CallbackAccess == 0 || caller.Purpose != purposeRequest {
		_ = hello{Purpose: caller.Purpose, Rejection: reason}.write(c) // the connection is closed either way
	}
	s.warn(c, "connection rejected", "reason", reason)
	_ = c.Close()
	return nil, caller, peer, nodes.NoAccess
}

// closeWithLog closes a connection after an error and logs the error. It logs nothing if the caller has closed the
// connection, as probes do.
func (s *stream) closeWithLog(c net.Conn, msg string, err error) {
	_ = c.Close()
	var failed *net.OpError
	switch {
	case errors.Is(err, io.EOF), errors.Is(err, net.ErrClosed), errors.Is(err, syscall.ECONNRESET):
		return
	case errors.Is(err, os.ErrDeadlineExceeded):
		err = fmt.Errorf("handshake timed out after %v", helloTimeout)
	case errors.As(err, &failed):
		err = failed.Err // without the address, whose port differs each time
	}
	s.warn(c, msg, "reason", err)
}

// warn logs a message about a connection. It rate-limits each message per host, because clients retry indefinitely.
func (s *stream) warn(c net.Conn, msg string, args ...any) {
	host, _, _ := net.SplitHostPort(c.RemoteAddr().String())
	skipped, ok := s.repeats.allow(fmt.Sprint(msg, host, args))
	if !ok {
		return
	}
	args = append([]any{"remote", c.RemoteAddr().String()}, args...)
	if skipped > 0 {
		args = append(args, "repeated", skipped)
	}
	s.log.Warn("cluster listener: "+msg, args...)
}

// connect opens an authenticated connection to a cluster listener. timeout applies to each round trip.
func (s *stream) connect(address, wanted string, purpose byte, timeout time.Duration) (net.Conn, error) {
	to := nodes.Target{Forward: purpose == purposeClient}
	to.Host, _, _ = net.SplitHostPort(address) // Dial reports a malformed address
	to.Node, _ = nodeOf(raft.ServerID(wanted))
	c, err := s.gate.Connect(to, func() (net.Conn, error) { return s.dial(address, timeout) })
	if errors.Is(err, nodes.ErrHandshake) {
		if err = fmt.Errorf("%s: %w", address, err); errors.Is(err, nodes.ErrSecret) {
			err = fmt.Errorf("%w: %w", errRejected, err)
		}
		s.lastRejection.Store(&err)
	}
	return c, err
}

// dialPeer connects to a cluster listener and exchanges hellos. wanted is the server ID that must respond, or empty to
// accept any. If that server was discovered at another address, dialPeer tries that address first. After a rejection it
// returns the response along with the error.
func (s *stream) dialPeer(address, wanted string, purpose byte, timeout time.Duration) (net.Conn, hello, error) {
	if found := s.addresses.lookup(wanted); found != "" && found != address {
		if c, resp, err := s.dialPeerAt(found, wanted, purpose, timeout); err == nil {
			return c, resp, nil
		}
		s.addresses.forget(wanted)
	}
	return s.dialPeerAt(address, wanted, purpose, timeout)
}

// dialPeerAt is like dialPeer, but ignores discovered addresses.
func (s *stream) dialPeerAt(address, wanted string, purpose byte, timeout time.Duration) (net.Conn, hello, error) {
	c, err := s.connect(address, wanted, purpose, timeout)
	if err != nil {
		return nil, hello{}, err
	}
	me := s.self("")
	me.Purpose, me.Wanted = purpose, wanted
	me.Release = thisRelease
	if s.fence != nil {
		me.Rejection = s.fence.history()
	}
	err = me.write(c)
	var resp hello
	if err == nil {
		resp, err = readHelloResponse(c)
	}
	switch {
	case err != nil:
	case resp.Rejection != "":
		if s.fence != nil {
			s.fence.checkResponse(address, resp)
		}
		err = fmt.Errorf("%w: %s responded: %s", errRejected, address, resp.Rejection)
	case me.ClusterID != "" && resp.ClusterID != "" && me.ClusterID != resp.ClusterID:
		err = fmt.Errorf("%w: INCONSISTENT_CLUSTER_ID: %s belongs to cluster %s, this node to %s", errRejected, address, resp.ClusterID, me.ClusterID)
	case wanted != "" && resp.serverID() != wanted:
		err = fmt.Errorf("%w: %s is %s, not %s", errRejected, address, resp.serverID(), wanted)
	default:
		err = cmp.Or(checkRelease(address, resp), s.restores.checkResponse(address, resp))
	}
	if err != nil {
		if errors.Is(err, errRejected) {
			s.lastRejection.Store(&err)
		}
		return nil, resp, errors.Join(err, c.Close())
	}
	s.callbacks.record(address, resp)
	_ = c.SetDeadline(time.Time{})
	return c, resp, nil
}

// Dial implements raft.StreamLayer. The address has the form "serverID@host:port" (addressFor). Dial uses a spare
// connection if there is one.
func (s *stream) Dial(address raft.ServerAddress, timeout time.Duration) (net.Conn, error) {
	wanted, hostPort, ok := strings.Cut(string(address), "@")
	if !ok {
		wanted, hostPort = "", string(address)
	}
	if c := s.spares.take(wanted, purposeRaft); c != nil {
		return c, nil
	}
	c, _, err := s.dialPeer(hostPort, wanted, purposeRaft, min(timeout, dialTimeout))
	if errors.Is(err, syscall.ECONNREFUSED) {
		s.splitGuard.redial(wanted, hostPort)
	}
	return c, err
}

// Accept implements net.Listener.
func (s *stream) Accept() (net.Conn, error) {
	select {
	case c := <-s.accepted:
		return c, nil
	case <-s.closing:
		return nil, net.ErrClosed
	}
}

// Close implements net.Listener.
func (s *stream) Close() error {
	err := s.closeListener()
	s.running.Wait()
	return err
}

// closeListener closes the listener, so that further connections are refused.
func (s *stream) closeListener() error {
	s.once.Do(func() {
		s.cancel(net.ErrClosed)
		s.listenerErr = s.listener.Close()
	})
	return s.listenerErr
}

// Addr returns the advertised address.
func (s *stream) Addr() net.Addr { return address(s.advertise) }

type address string

func (a address) Network() string { return "tcp" }
func (a address) String() string  { return string(a) }
