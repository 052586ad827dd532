package broker

import (
	"errors"
	"fmt"
	"net"
	"runtime/debug"
	"slices"
	"time"

	"github.com/streambus/streambus/broker/internal/connlimit"
	"github.com/streambus/streambus/internal/extension/clientlist"
	"github.com/streambus/streambus/internal/system/env"
	"github.com/streambus/streambus/internal/system/monotime"
	"github.com/streambus/streambus/partition"
	"github.com/streambus/streambus/security/certs"
)

// Serve accepts connections, and blocks until l is closed by Drain, Close or the caller. listenerName is the Kafka
// listener name: Metadata responses on these connections advertise each broker's address for that listener.
func (s *Server) Serve(l net.Listener, listenerName string) {
	s.mu.Lock()
	if s.closed || s.draining {
		s.mu.Unlock()
		l.Close()
		return
	}
	s.listeners[l] = struct{}{}
	s.connLimiter.AddListener(listenerName)
	s.running.Add(1)
	s.startSweeperLocked()
	s.mu.Unlock()
	defer s.running.Done()
	s.producerIDs.reserve(s)
	var failures int
	var rate connlimit.Rate
	options := s.listenerOptions[listenerName]
	for {
		if options != nil && options.TLS != nil {
			certs.AwaitTurn()
		}
		nc, err := l.Accept()
		if err == nil {
			failures = 0
			if !s.awaitRate(listenerName, &rate) {
				nc.Close()
				break
			}
			s.accept(nc, listenerName)
			continue
		}
		if errors.Is(err, net.ErrClosed) || s.ctx.Err() != nil {
			break
		}
		// The process has most likely run out of file descriptors. Closing connections free some, so back off and
		// retry.
		failures++
		if failures == 1 {
			s.log.Error("cannot accept a connection", "listener", listenerName, "err", err)
		}
		if !env.Sleep(s.ctx, s.env.Clock, min(time.Duration(failures)*10*time.Millisecond, time.Second)) {
			break
		}
	}
	s.mu.Lock()
	delete(s.listeners, l)
	s.connLimiter.RemoveListener(listenerName)
	s.mu.Unlock()
}

// accept applies the listener's security options to a new connection, and starts serving it.
func (s *Server) accept(nc net.Conn, listenerName string) {
	c := newConn(s, nc, listenerName, peerIP(nc))
	c.secure()
	c.start()
}

// start registers the connection and starts its reader, or closes it if a connection limit has been reached.
func (c *conn) start() {
	s := c.s
	s.mu.Lock()
	rejection, replaced := s.admitLocked(c)
	if rejection == "" {
		s.conns[c] = struct{}{}
		s.running.Add(1)
	}
	s.mu.Unlock()
	if rejection != "" {
		due := s.logLimiter.mayLog(c.ip+" "+rejection, c.opened)
		if due {
			s.log.Warn("connection rejected", "peer", c.remote, "listener", c.listener, "reason", rejection)
		}
		if rejection != shuttingDown {
			c.traceConnection(clientlist.ConnectionRejected, rejection)
		}
		if s.events.ConnectionRefused != nil {
			s.events.ConnectionRefused(c.listener, rejection)
		}
		c.cancel()
		c.nc.Close()
		return
	}
	if replaced != nil {
		go replaced.drain(errEvictedForBroker)
	}
	if s.events.ConnectionOpened != nil {
		s.events.ConnectionOpened(c.listener)
	}
	go c.serve()
}

// removeConn unregisters a connection whose reader has exited.
func (s *Server) removeConn(c *conn) {
	s.mu.Lock()
	delete(s.conns, c)
	s.connLimiter.Release(c.limited())
	if s.draining && len(s.conns) == 0 {
		select {
		case <-s.emptied:
		default:
			close(s.emptied)
		}
	}
	s.mu.Unlock()
	if s.events.ConnectionClosed != nil {
		s.events.ConnectionClosed(c.listener)
	}
	s.running.Done()
}

func peerIP(nc net.Conn) string {
	host, _, err := net.SplitHostPort(nc.RemoteAddr().String())
	if err != nil {
		return nc.RemoteAddr().String()
	}
	return host
}

func (s *Server) logPanic(p any, args ...any) {
	s.log.Error("a handler panicked; this is a bug", append(args, "panic", fmt.Sprint(p), "stack", string(debug.Stack()))...)
}

// The sweeper checks all connections once a second, so that no connection needs a timer or a deadline of its own.
const (
	sweepInterval = time.Second
	// frameStall is how long a frame may make no progress.
	frameStall = 30 * time.Second
	// congestedStall is how long a connection may make no progress while other requests wait for its memory.
	congestedStall = 5 * time.Second
)

var (
	errIdle         = errors.New("idle longer than connections.max.idle.ms")
	errStalled      = fmt.Errorf("request read stalled for %v", frameStall)
	errBlocksOthers = fmt.Errorf("the client stalled for %v while other requests waited for its memory", congestedStall)
	errNotRead      = errors.New("response write timed out after connections.max.idle.ms")
)

func (s *Server) startSweeperLocked() {
	if s.sweeper == nil {
		s.sweeper = s.env.Clock.AfterFunc(sweepInterval, s.sweep)
	}
}

// sweep runs once per sweepInterval. It closes connections that have timed out, that stall while memory is scarce, or
// whose credentials were revoked, and starts the server's other periodic work.
func (s *Server) sweep() {
	now := s.env.Clock.Now()
	type victim struct {
		c   *conn
		err error
	}
	var victims []victim
	var authenticated []*conn
	s.sessions.Expire(now)
	s.memory.sweepAccounts()
	s.producerIDs.reserve(s)
	s.node.eviction.check(s, now)
	pressure := s.memory.responses.takePressure() || s.memory.handlersWait() || s.lowOnSpace()
	handedOver := takeHandover(s.quorum)
	instant := monotime.Of(now)
	s.clients.Sweep(instant)
	s.mu.Lock()
	for c := range s.conns {
		if err := c.overdue(instant, s.limits.idle); err != nil {
			victims = append(victims, victim{c, err})
		} else if since := c.sendingSince.Load(); pressure && since != 0 && instant.Sub(since) > stalledResponseTimeout {
			victims = append(victims, victim{c, errResponseStalled})
		} else if handedOver {
			victims = append(victims, victim{c, errDiskStalled})
		} else if s.memory.blocksOthers(c, instant) {
			victims = append(victims, victim{c, errBlocksOthers})
		} else if c.mayAwaitStaleCoordinator(instant) {
			go c.drain(errRedirected)
		} else if c.credentials.present() {
			authenticated = append(authenticated, c)
		}
	}
	if !s.closed {
		s.sweeper.Reset(sweepInterval)
	}
	s.mu.Unlock()
	for _, c := range authenticated { // outside the lock: a reloaded trust store has every certificate verified again
		if err := c.credentials.revoked(now); err != nil {
			go c.endSession(err)
		}
	}
	for _, v := range victims {
		if v.err == errIdle { // a request may have arrived since the check
			go v.c.drain(v.err)
		} else {
			v.c.close(v.err)
		}
	}
}

// lowOnSpace reports whether a log directory is nearly full. The space of deleted records is not freed while a response refers to their file.
func (s *Server) lowOnSpace() bool {
	return s.partitions != nil && slices.ContainsFunc(s.partitions.Dirs(), func(d *partition.Dir) bool { return d.Engine != nil && d.Engine.Disk().Low })
}

// overdue returns the timeout that the connection has exceeded, or nil. A connection with a delayed request is not
// idle.
func (c *conn) overdue(now monotime.Instant, idle time.Duration) error {
	if until := c.authDeadline.Load(); until != 0 && now > until {
		return errAuthTimeout
	}
	if since := c.readingSince.Load(); since != 0 && now.Sub(since) > frameStall {
		return errStalled
	}
	if idle <= 0 {
		return nil
	}
	if since := c.sendingSince.Load(); since != 0 {
		if now.Sub(since) > idle {
			return errNotRead
		}
		return nil
	}
	if c.idleFor(now, idle) {
		return errIdle
	}
	return nil
}

// idleFor reports whether the connection has had no request in progress for longer than d.
func (c *conn) idleFor(now monotime.Instant, d time.Duration) bool {
	if now.Sub(max(c.lastActive.Load(), c.readingSince.Load())) <= d {
		return false
	}
	c.mu.Lock()
	defer c.mu.Unlock()
	return c.head == nil
}
