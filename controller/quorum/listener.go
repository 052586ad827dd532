package quorum

import (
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
	"github.com/streambus/streambus/internal/env"
	"github.com/streambus/streambus/security"
	"github.com/streambus/streambus/security/nodes"
)

const (
	helloTimeout = 5 * time.Second
	acceptPause  = 50 * time.Millisecond // after a failed accept, for example for lack of file descriptors
)

// stream is the cluster listener in the form that raft's transport needs. It returns connections on which both nodes have sent their hello.
type stream struct {
	net        env.Net
	gate       nodes.Gate
	image      func() *controller.Image
	callbacks  callbacks
	listener   net.Listener
	advertise  string
	log        *slog.Logger
	repeats    *repeatLimiter
	self       func(caller string) hello      // the hello for a caller with that ServerID
	founding   func() foundingState           // what the answer to a probe says about founding a cluster
	serve      func(net.Conn, hello)          // handles the connections that are not for raft
	serveTool  atomic.Pointer[func(net.Conn)] // nil: tools are refused
	fence      *fence                         // nil on a stream that only dials
	restores   *restoreGuard                  // likewise
	claims     *claims
	addresses  addressBook
	standby    *standby // nil on a stream that only dials
	spares     spares
	roundTrips roundTrips
	session    time.Duration                                   // broker.session.timeout.ms
	onRetry    func(operation string, err error, attrs ...any) // Events.Retrying

	accepted    chan net.Conn
	ctx         context.Context // see lifetime
	cancel      context.CancelCauseFunc
	closing     <-chan struct{} // of ctx
	once        sync.Once
	listenerErr error // result of closing the listener
	running     sync.WaitGroup
	refused     atomic.Pointer[error] // the last refusal that this node got from another
}

// errRefused: the other node refused the connection and said why, or it is not the node that was meant.
var errRefused = errors.New("refused")

func newStream(q *Quorum) *stream {
	o := q.options
	ctx, cancel := context.WithCancelCause(context.Background())
	return &stream{
		standby: &standby{q: q, links: map[raft.ServerID]*link{}, sessions: map[raft.ServerID]time.Duration{}, refused: map[raft.ServerID]bool{}},
		ctx:     ctx, cancel: cancel, session: o.Defaults.Session(),
		net: o.Env.Net, listener: o.Listener, advertise: o.Advertise, log: o.Logger, repeats: &repeatLimiter{now: o.Env.Clock.Now},
		gate: nodes.Gate{Channel: o.Channel, Policy: o.Policy}, image: q.fsm.image.Load, callbacks: callbacks{q: q},
		self: q.hello, founding: q.founding.state, serve: q.serve, fence: &fence{q: q, startedEmpty: !q.member()}, claims: &claims{q: q},
		accepted: make(chan net.Conn), closing: ctx.Done(), onRetry: o.Events.Retrying, restores: &restoreGuard{q: q},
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
			s.retrying("quorum_accept", err)
			<-slots
			if !s.pause(acceptPause) {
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

// pause waits. It returns false if the listener was closed meanwhile.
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

// handshake answers a caller's hello. It then passes the connection on, or closes it.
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
	answer := s.self(caller.serverID())
	answer.Purpose = caller.Purpose
	answer.Refusal = s.fence.refusal(caller)
	if answer.Refusal == "" {
		answer.Refusal = answer.refusal(caller)
		s.claims.check(caller, peer.Authenticated())
	}
	answer.Info = s.info(caller)
	challenge := ""
	if access&nodes.CallbackAccess != 0 && caller.Purpose == purposeRaft {
		challenge = addChallenge(&answer)
	}
	err := answer.write(c)
	if answer.Refusal != "" {
		s.warn(c, "connection rejected", "node", caller.NodeID, "reason", answer.Refusal)
	}
	if err != nil || answer.Refusal != "" || caller.Purpose == purposeProbe {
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

// info returns what this node reports about itself to a caller.
func (s *stream) info(caller hello) nodeInfo {
	n := nodeInfo{features: controller.SupportedFeatures(), restore: s.restores.describe(caller.NodeID)}
	switch caller.Purpose {
	case purposeProbe:
		n.founding = s.founding()
		n.hasFounding = true
	case purposeAlive:
		n.session = s.session
		n.hasSession = true
	}
	return n
}

// authenticate secures an accepted connection and reads its hello. If the peer is not permitted that purpose, it closes the connection and
// returns NoAccess.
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
	// A refusal ends a node's attempt to join. One that has asked a broker in place of a controller must try its next address instead.
	if access&nodes.CallbackAccess == 0 || caller.Purpose != purposeAsk {
		_ = hello{Purpose: caller.Purpose, Refusal: reason}.write(c) // the connection is closed either way
	}
	s.warn(c, "connection rejected", "reason", reason)
	_ = c.Close()
	return nil, caller, peer, nodes.NoAccess
}

// closeWithLog closes a connection after an error and logs the error. It does not log that the caller has closed the connection, as probes
// do.
func (s *stream) closeWithLog(c net.Conn, what string, err error) {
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
	s.warn(c, what, "reason", err)
}

// warn logs a line about a connection. It limits how often the same line is logged for one address, because clients try again without end.
func (s *stream) warn(c net.Conn, what string, args ...any) {
	host, _, _ := net.SplitHostPort(c.RemoteAddr().String())
	skipped, ok := s.repeats.allow(fmt.Sprint(what, host, args))
	if !ok {
		return
	}
	args = append([]any{"remote", c.RemoteAddr().String()}, args...)
	if skipped > 0 {
		args = append(args, "repeated", skipped)
	}
	s.log.Warn("cluster listener: "+what, args...)
}

// connect opens an authenticated connection to a cluster listener. timeout applies to each round trip.
func (s *stream) connect(address, wanted string, purpose byte, timeout time.Duration) (net.Conn, error) {
	to := nodes.Target{Forward: purpose == purposeClient}
	to.Host, _, _ = net.SplitHostPort(address) // Dial reports a malformed address
	to.Node, _ = nodeOf(raft.ServerID(wanted))
	c, err := s.gate.Connect(to, func() (net.Conn, error) { return s.dial(address, timeout) })
	if errors.Is(err, nodes.ErrHandshake) {
		if err = fmt.Errorf("%s: %w", address, err); errors.Is(err, nodes.ErrSecret) {
			err = fmt.Errorf("%w: %w", errRefused, err)
		}
		s.refused.Store(&err)
	}
	return c, err
}

// call connects to a cluster listener and exchanges hellos. If the wanted server was found at another address, it tries that first.
func (s *stream) call(address, wanted string, purpose byte, timeout time.Duration) (net.Conn, hello, error) {
	if found := s.addresses.lookup(wanted); found != "" && found != address {
		if c, answer, err := s.callAt(found, wanted, purpose, timeout); err == nil {
			return c, answer, nil
		}
		s.addresses.forget(wanted)
	}
	return s.callAt(address, wanted, purpose, timeout)
}

func (s *stream) callAt(address, wanted string, purpose byte, timeout time.Duration) (net.Conn, hello, error) {
	c, err := s.connect(address, wanted, purpose, timeout)
	if err != nil {
		return nil, hello{}, err
	}
	me := s.self("")
	me.Purpose, me.Wanted = purpose, wanted
	if s.fence != nil {
		me.Refusal = s.fence.history()
	}
	err = me.write(c)
	var answer hello
	if err == nil {
		answer, err = readHelloResponse(c)
	}
	switch {
	case err != nil:
	case answer.Refusal != "":
		if s.fence != nil {
			s.fence.checkResponse(address, answer)
		}
		err = fmt.Errorf("%w: %s responded: %s", errRefused, address, answer.Refusal)
	case me.ClusterID != "" && answer.ClusterID != "" && me.ClusterID != answer.ClusterID:
		err = fmt.Errorf("%w: INCONSISTENT_CLUSTER_ID: %s belongs to cluster %s, this node to %s", errRefused, address, answer.ClusterID, me.ClusterID)
	case wanted != "" && answer.serverID() != wanted:
		err = fmt.Errorf("%w: %s is %s, not %s", errRefused, address, answer.serverID(), wanted)
	default:
		err = s.restores.checkResponse(address, answer)
	}
	if err != nil {
		if errors.Is(err, errRefused) {
			s.refused.Store(&err)
		}
		return nil, answer, errors.Join(err, c.Close())
	}
	s.callbacks.record(address, answer)
	_ = c.SetDeadline(time.Time{})
	return c, answer, nil
}

// Dial is as raft.StreamLayer says; the address is "ServerID@host:port" (transport.go).
func (s *stream) Dial(address raft.ServerAddress, timeout time.Duration) (net.Conn, error) {
	wanted, hostPort, ok := strings.Cut(string(address), "@")
	if !ok {
		wanted, hostPort = "", string(address)
	}
	if c := s.spares.take(wanted, purposeRaft); c != nil {
		return c, nil
	}
	c, _, err := s.call(hostPort, wanted, purposeRaft, min(timeout, dialTimeout))
	if errors.Is(err, syscall.ECONNREFUSED) {
		s.claims.redial(wanted, hostPort)
	}
	return c, err
}

// Accept is as net.Listener says.
func (s *stream) Accept() (net.Conn, error) {
	select {
	case c := <-s.accepted:
		return c, nil
	case <-s.closing:
		return nil, net.ErrClosed
	}
}

// Close is as net.Listener says.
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

// Addr is the address that other nodes use.
func (s *stream) Addr() net.Addr { return address(s.advertise) }

type address string

func (a address) Network() string { return "tcp" }
func (a address) String() string  { return string(a) }
