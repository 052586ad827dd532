package quorum

import (
	"context"
	"encoding/binary"
	"sync"
	"sync/atomic"
	"time"

	"github.com/streambus/streambus/controller"
	"github.com/streambus/streambus/controller/requester"
	"github.com/streambus/streambus/internal/testing/planted"
)

// Late and duplicate commands
//
// A network or a proxy can deliver a command long after its sender has given up. Most commands name their target loosely: a late
// DeleteTopics would delete a topic that has since been created again. Instead of a condition for each command, one rule covers all:
//
//	A forwarded command enters the controller's queue at most once, and before Submit returns or sends it again.
//
// The queue keeps its order, so a command never follows one that was submitted after it had ended, through whichever node. Commands
// that overlap may run in either order, as they would without any delay. The rule needs no synchronized clocks:
//
//  1. The response to a ping has a reading of the receiver's monotonic clock. The sender adds the time since that response arrived,
//     which gives a time that the receiver's clock has certainly reached (remoteClock.now).
//  2. A command carries two times on that clock: the end of a short arrival window, and the caller's deadline. The receiver rejects it
//     after the first (respExpired), and abandons it at the second, even in the queue.
//  3. A sender that gets no response waits for the end of the window before it reports that or retries (link.command). It need not wait
//     if another node has become the leader, because a command is valid only in the term of the reading.
//  4. A reading is valid only on its connection, where request IDs increase. So the receiver can drop any second copy.
//
// After respExpired, a sender that still waits reads the clock again, and resends the command with twice the window. A slow network or a
// large command thus costs a few attempts. No command depends on other commands, so a busy controller starves none.
//
// For example, the clock reads 5.000 s and the window is 250 ms. A command that is sent 2 s later must arrive by 7.250 s. A proxy
// holds it and closes the connection, and Submit fails 250 ms after sending. Whatever the client does next happens after 7.250 s.
//
// A sender that crashes cannot wait, so its command may still arrive during the rest of the window.
//
// A heartbeat that changes nothing needs only meet its deadline. Rejecting it after a short pause of the controller would endanger
// sessions, and its sender computes the lease from the time of sending anyway.

const (
	// minArrivalWindow is the window on a fast network. It is the longest that a broken connection normally delays Submit.
	minArrivalWindow = 250 * time.Millisecond
	// maxReadingAge is how long a reading is used. Two clocks may differ in rate by one part in clockDrift meanwhile.
	maxReadingAge = 30 * time.Second
	clockDrift    = 1000
)

// clockReading is the payload of the response to reqPing.
type clockReading struct {
	conn    uint64 // inboundClock.conn
	term    uint64
	elapsed time.Duration // since the connection was accepted
}

const clockReadingBytes = 24

func (r clockReading) append(b []byte) []byte {
	b = binary.BigEndian.AppendUint64(b, r.conn)
	b = binary.BigEndian.AppendUint64(b, r.term)
	return binary.BigEndian.AppendUint64(b, uint64(r.elapsed))
}

func parseClockReading(b []byte) clockReading {
	return clockReading{binary.BigEndian.Uint64(b), binary.BigEndian.Uint64(b[8:]), time.Duration(binary.BigEndian.Uint64(b[16:]))}
}

// commandLimits precedes the command in reqTimedCommand.
type commandLimits struct {
	arrival  clockReading // elapsed is the end of the arrival window
	deadline time.Duration
}

const (
	commandLimitsBytes = clockReadingBytes + 8
	maxCommandHeader   = commandLimitsBytes + 2*(2+maxClientText)
)

func (l commandLimits) append(b []byte) []byte {
	return binary.BigEndian.AppendUint64(l.arrival.append(b), uint64(l.deadline))
}

func parseCommandLimits(b []byte) commandLimits {
	return commandLimits{parseClockReading(b), time.Duration(binary.BigEndian.Uint64(b[clockReadingBytes:]))}
}

// splitCommand returns the client and the encoded command of a reqTimedCommand.
func splitCommand(f frame) (client requester.Client, command []byte, ok bool) {
	if len(f.body) < commandLimitsBytes {
		return client, nil, false
	}
	return cutClient(f.body[commandLimitsBytes:])
}

// inboundClock is the receiver's clock for one connection.
type inboundClock struct {
	conn  uint64 // identifies the connection among those of all processes
	start time.Time
}

var inboundCount atomic.Uint64

func newInboundClock(process uint64) inboundClock {
	return inboundClock{conn: process + inboundCount.Add(1), start: time.Now()}
}

func (s *inboundConn) readClock() clockReading {
	_, term, _ := s.q.Leader()
	return clockReading{conn: s.clock.conn, term: uint64(term), elapsed: time.Since(s.clock.start)}
}

// timeLeft returns the time until a command's deadline. It is not positive if the command has arrived too late.
func (s *inboundConn) timeLeft(limits commandLimits, c controller.Command) time.Duration {
	now := s.readClock()
	switch inWindow := now.term == limits.arrival.term && now.elapsed < limits.arrival.elapsed; {
	case planted.Is(planted.LateCommandAccepted):
		return maxForwardTimeout
	case now.conn != limits.arrival.conn, !inWindow && !changesNothing(c, s.q.LatestImage()):
		return 0
	}
	return limits.deadline - now.elapsed
}

// remoteClock is what the sender knows of the receiver's clock.
type remoteClock struct {
	mu        sync.Mutex
	reading   clockReading
	received  time.Time // zero if there is no reading
	roundTrip time.Duration
}

// record stores the reading in the response to a ping.
func (c *remoteClock) record(response frame, sent time.Time) {
	_, payload, _ := response.splitIndex()
	c.mu.Lock()
	defer c.mu.Unlock()
	if response.kind == respValue && len(payload) >= clockReadingBytes {
		c.reading = parseClockReading(payload)
		c.received = time.Now()
		c.roundTrip = c.received.Sub(sent)
	}
}

// usable reports whether a command can be sent without a new ping.
func (c *remoteClock) usable() bool {
	c.mu.Lock()
	defer c.mu.Unlock()
	return !c.received.IsZero() && time.Since(c.received) < maxReadingAge
}

// now returns a time that the receiver's clock has reached, and the window for a first attempt.
func (c *remoteClock) now() (reading clockReading, window time.Duration) {
	c.mu.Lock()
	defer c.mu.Unlock()
	age := time.Since(c.received)
	reading = c.reading
	reading.elapsed += age - age/clockDrift
	return reading, minArrivalWindow + 2*c.roundTrip
}

// command sends an encoded command, and resends it for as long as it arrives too late. Its errors are those of request. With an error,
// the command may still enter the controller's queue until the time that is returned, which is zero if it cannot.
func (l *link) command(ctx context.Context, command []byte, abort <-chan struct{}) (_ frame, mayArriveUntil time.Time, _ error) {
	for attempt := 0; ; attempt++ {
		if attempt > 0 || !l.clock.usable() {
			if _, err := l.request(ctx, reqPing, nil, abort); err != nil || !l.clock.usable() {
				return frame{}, time.Time{}, errNotSent
			}
		}
		now, window := l.clock.now()
		left := timeout(ctx)
		if left <= 0 {
			return frame{}, time.Time{}, errNotSent
		}
		window = min(window<<min(attempt, 8), left)
		limits := commandLimits{arrival: now, deadline: now.elapsed + left}
		limits.arrival.elapsed += window
		mayArriveUntil = time.Now().Add(window)
		f, err := l.request(ctx, reqTimedCommand, append(appendClient(limits.append(nil), requester.From(ctx)), command...), abort)
		switch {
		case err != nil && err != errNotSent:
			return frame{}, mayArriveUntil, err
		case err != nil || f.kind != respExpired:
			return f, time.Time{}, err
		}
	}
}

// awaitArrivalWindow waits until a command that got no response can no longer be executed by the given leader. It ignores the caller's
// context, which may be the reason why there was no response. The window ends by the caller's deadline.
func (via *leaderLink) awaitArrivalWindow(leader leadership, end time.Time) {
	if time.Now().Before(end) {
		ctx, cancel := context.WithDeadline(context.Background(), end)
		via.q.leader.cancelOnNewLeader(ctx, leader, cancel)
	}
}
