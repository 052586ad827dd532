// Package lease decides until when a broker knows that the controller has not replaced it. It is pure: package quorum
// and the simulator supply the events and the lock. Its times include the pauses of the process.
//
// A controller replaces a broker for one of two reasons, and the lease covers both:
//
//   - Its session expires. The lease counts from when a heartbeat was sent, and the session from when it arrived, so the
//     lease ends first. For example, with a session timeout of 5 s, a heartbeat that is sent at 0 s and arrives at 1 s
//     gives a lease until 5 s and a session until 6 s.
//   - Its connection breaks, and a new one is refused (fast fencing). That takes no time, and a running broker
//     looks the same behind a proxy that restarts. So the lease is suspended as soon as the broker sees the break.
//
// Only a break to a voter that may be the active controller suspends the lease:
//
//	the known leader is   suspended if the connection has broken to
//	another node          that node
//	none                  any voter
//	this node             so many voters that they can elect another
//
// A break is forgotten when the connection is open again and a later heartbeat has been acknowledged. A new leader alone
// ends no suspension, because it may still commit its predecessor's fencing. It has done so by the time it acknowledges a heartbeat.
//
// A suspend of the machine, which is unrelated to a suspension, stops the clock and therefore ends the lease (Status.AfterSuspend).
//
// The table trusts the known leader. If a voter to which the connection has just broken wins an election, it may fence the
// broker before that learns of the election. Until it does, for one fetch timeout at most, it accepts acks=1 writes.
package lease

import (
	"time"

	"github.com/streambus/streambus/internal/testing/planted"
)

// Lease is the lease of one broker process. ID identifies a voter. The zero value has never been renewed.
type Lease[ID comparable] struct {
	start  time.Time // when the attempt that has set end was sent
	end    time.Time
	breaks uint64 // counts the calls of Broken
	// broken holds the voters to which a connection has broken, with the value of breaks after the last time.
	broken map[ID]uint64
	// suspendedAt is the value of breaks when the table last applied, or 0 if a later attempt has succeeded.
	suspendedAt uint64
}

// Attempt describes a command that may renew the lease, as of just before it was sent.
type Attempt[ID comparable] struct {
	sent   time.Time
	breaks uint64
	to     ID
}

// Begin is called before a command is sent to a voter.
func (l *Lease[ID]) Begin(now time.Time, to ID) Attempt[ID] {
	return Attempt[ID]{sent: now, breaks: l.breaks, to: to}
}

// Renew records that an attempt has renewed the broker's session. duration is the shortest session timeout of any voter.
// connected reports whether the connection to a voter is open.
func (l *Lease[ID]) Renew(a Attempt[ID], duration time.Duration, connected func(ID) bool) {
	if end := a.sent.Add(duration); end.After(l.end) {
		l.start = a.sent
		l.end = end
	}
	if l.suspendedAt <= a.breaks {
		l.suspendedAt = 0
	}
	for id, breaks := range l.broken {
		if breaks <= a.breaks && (id == a.to || connected(id)) {
			delete(l.broken, id)
		}
	}
}

// Broken records that the connection to a voter with fast fencing has ended.
func (l *Lease[ID]) Broken(voter ID) {
	if planted.Is(planted.SuspendedLeaseTrusted) {
		return
	}
	if l.broken == nil {
		l.broken = map[ID]uint64{}
	}
	l.breaks++
	l.broken[voter] = l.breaks
}

// View is what a node knows about the quorum.
type View[ID comparable] struct {
	Self   ID
	Leader ID // the zero value if none is known
	Voters []ID
}

// Update must follow every Renew, Broken and change of the view. Its result is valid until the next one.
func (l *Lease[ID]) Update(v View[ID]) Status {
	if l.mayBeFenced(v) {
		l.suspendedAt = l.breaks
	}
	return Status{start: l.start, end: l.end, suspended: l.suspendedAt > 0}
}

// mayBeFenced applies the table of the package comment.
func (l *Lease[ID]) mayBeFenced(v View[ID]) bool {
	broken := 0
	for _, id := range v.Voters {
		if l.broken[id] > 0 {
			broken++
		}
	}
	var none ID
	switch v.Leader {
	case none:
		return broken > 0
	case v.Self:
		return broken > len(v.Voters)/2
	default:
		return l.broken[v.Leader] > 0
	}
}

// Status is an immutable snapshot of a Lease. A nil Status has no lease.
type Status struct {
	start     time.Time
	end       time.Time
	suspended bool
}

// AfterSuspend returns the status given pause.LastSuspend. A lease that began before that has expired at its start, so that only a
// renewal can make its end later.
func (s *Status) AfterSuspend(lastSuspend time.Time) *Status {
	if s == nil || s.start.After(lastSuspend) {
		return s
	}
	return &Status{start: s.start, end: s.start, suspended: s.suspended}
}

// Until returns the end of the lease, or the zero time if there is none or it is suspended.
func (s *Status) Until() time.Time {
	if s == nil || s.suspended {
		return time.Time{}
	}
	return s.end
}

// SuspendedUntil returns the end of a suspended lease, and otherwise the zero time.
func (s *Status) SuspendedUntil() time.Time {
	if s == nil || !s.suspended {
		return time.Time{}
	}
	return s.end
}
