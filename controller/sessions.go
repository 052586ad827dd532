package controller

import (
	"slices"
	"time"

	"github.com/streambus/streambus/internal/machine"
	"github.com/streambus/streambus/internal/testing/planted"
)

// sessionKey is the key of the timer that all sessions share. It fires when the earliest session would expire.
const sessionKey = "sessions"

// defaultSessionTimeout applies if Defaults.SessionTimeout is not set.
const defaultSessionTimeout = 3 * time.Second

// session records a broker's last heartbeat, as Kafka's BrokerHeartbeatManager does. It is not replicated: a new active
// controller starts a new session for each unfenced broker.
type session struct {
	epoch int64
	last  time.Time
	seen  bool // the broker has contacted this controller; false for a session that takeOver started
	// wantsFenced is set if the last heartbeat requested fencing. The broker is not serving, so no election waits for
	// it.
	wantsFenced bool
	// confirmed is the time of the last heartbeat or log report. It is zero if that no longer shows that the broker is
	// running (silent_brokers.go).
	confirmed time.Time
}

// sessionTable holds the sessions by broker ID.
type sessionTable map[int32]session

func (t sessionTable) setWantsFenced(id int32) {
	s := t[id]
	s.wantsFenced = true
	t[id] = s
}

func (m *Machine) sessionTimeout() time.Duration { return m.defaults.Session() }

// Session returns the broker session timeout.
func (d Defaults) Session() time.Duration {
	if d.SessionTimeout > 0 {
		return d.SessionTimeout
	}
	return defaultSessionTimeout
}

// renewSession records a heartbeat, or a command that counts as one.
func (d *decision) renewSession(id int32, epoch int64) {
	d.sessions[id] = session{epoch: epoch, last: d.runningTime, seen: true, confirmed: d.runningTime}
	d.setSessionTimer(d.runningTime.Add(d.sessionTimeout()))
}

// RenewedBroker returns the broker whose session a successful command has renewed: by a registration, an unfencing, or
// a heartbeat that leaves it unfenced.
func RenewedBroker(c Command, result any) (id int32, ok bool) {
	switch c := c.(type) {
	case RegisterBroker:
		return c.ID, true
	case UnfenceBroker:
		return c.ID, true
	case BrokerHeartbeat:
		r, ok := result.(BrokerHeartbeatResult)
		return c.ID, ok && !r.Fenced
	}
	return 0, false
}

// setSessionTimer sets the timer to a running time, unless it is already set. If it fires before any session has expired,
// as after a pause, sessionTimer sets it again.
func (d *decision) setSessionTimer(at time.Time) {
	if !d.sessionTimerSet {
		d.sessionTimerSet = true
		d.timers = append(d.timers, machine.Timer{Key: sessionKey, At: d.now.Add(at.Sub(d.runningTime))})
	}
}

// alive reports whether this incarnation of the broker has contacted this controller within the session timeout.
func (d *decision) alive(b *Broker) bool {
	s, ok := d.sessions[b.ID]
	return ok && s.seen && s.epoch == b.Epoch && d.runningTime.Sub(s.last) < d.sessionTimeout()
}

// takeOver gives each unfenced broker a full session in which to find the new controller, and starts the periodic
// timers. The broker of a silent predecessor gets the rest of its session, but at least half of one.
func (d *decision) takeOver(c TakeOver) error {
	d.activeSince = d.runningTime
	if planted.Is(planted.SessionEndsBeforeLease) {
		c.Silence = d.sessionTimeout()
	}
	var earliest time.Time
	for b := range d.img.Brokers() {
		if b.Fenced {
			continue
		}
		s := session{epoch: b.Epoch, last: d.runningTime}
		if b.ID == c.Predecessor {
			s.last = s.last.Add(-min(c.Silence, d.sessionTimeout()/2))
		}
		d.sessions[b.ID] = s
		if earliest.IsZero() || s.last.Before(earliest) {
			earliest = s.last
		}
	}
	if !earliest.IsZero() {
		d.setSessionTimer(earliest.Add(d.sessionTimeout()))
	}
	d.scheduleRebalance()
	if d.defaults.Handovers {
		d.scheduleOwedChanges(owedChangesDelay)
	}
	d.scheduleTokenRemoval(d.defaults.TokenCheckInterval)
	return d.applyMinISRChange()
}

// sessionTimer fences the brokers whose sessions have expired, like Kafka's maybeFenceOneStaleBroker, but all in one
// batch.
func (d *decision) sessionTimer() error {
	d.sessionTimerSet = false
	d.emit(d.election().updateWitnesses()...)
	if err := d.applyEmitted(); err != nil {
		return err
	}
	timeout := d.sessionTimeout()
	ids := make([]int32, 0, len(d.sessions))
	for id := range d.sessions {
		ids = append(ids, id)
	}
	slices.Sort(ids)
	var next time.Time
	for _, id := range ids {
		s := d.sessions[id]
		b, ok := d.img.Broker(id)
		if ok && b.Fenced && d.alive(b) {
			continue // the broker is starting, and a log comparison may be waiting for it
		}
		if !ok || b.Epoch != s.epoch || b.Fenced {
			delete(d.sessions, id)
			continue
		}
		if d.runningTime.Sub(s.last) >= timeout {
			delete(d.sessions, id)
			d.fence(b)
			if err := d.applyEmitted(); err != nil {
				return err
			}
			continue
		}
		if at := s.last.Add(timeout); next.IsZero() || at.Before(next) {
			next = at
		}
	}
	if !next.IsZero() {
		d.setSessionTimer(next)
	}
	// Retry the elections that were waiting for a timeout or for a heartbeat. A routine heartbeat must not produce
	// events itself.
	d.emit(d.election().electLeaderless()...)
	return d.growTopics()
}
