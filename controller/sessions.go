package controller

import (
	"slices"
	"time"

	"github.com/streambus/streambus/internal/machine"
)

// sessionKey is the one timer of all sessions: it fires when the first of them would run out.
const sessionKey = "sessions"

// defaultSessionTimeout holds where Defaults has none.
const defaultSessionTimeout = 3 * time.Second

// session is when the active controller last heard from a broker. It is not replicated: a new leader starts all sessions anew.
type session struct {
	epoch int64
	last  time.Time
	seen  bool // this leader has heard from the broker itself
	// wantsFenced is set if the last heartbeat said that the broker does not serve, so no election waits for it.
	wantsFenced bool
	// confirmed is the time of the last message of any kind, or zero if it no longer shows that the broker runs (silent_brokers.go).
	confirmed time.Time
}

// sessionTable has the sessions by broker id.
type sessionTable map[int32]session

func (t sessionTable) noteWantsFenced(id int32) {
	s := t[id]
	s.wantsFenced = true
	t[id] = s
}

func (m *Machine) sessionTimeout() time.Duration { return m.defaults.Session() }

// Session is how long a broker may be silent.
func (d Defaults) Session() time.Duration {
	if d.SessionTimeout > 0 {
		return d.SessionTimeout
	}
	return defaultSessionTimeout
}

// renewSession notes that a broker was heard from.
func (d *decision) renewSession(id int32, epoch int64) {
	d.sessions[id] = session{epoch: epoch, last: d.now, seen: true, confirmed: d.now}
	d.setSessionTimer(d.now.Add(d.sessionTimeout()))
}

// setSessionTimer sets the timer if none is set; one that fires too early is set again then.
func (d *decision) setSessionTimer(at time.Time) {
	if !d.sessionTimerSet {
		d.sessionTimerSet = true
		d.timers = append(d.timers, machine.Timer{Key: sessionKey, At: at})
	}
}

// alive says whether this leader has heard of this registration within its session.
func (d *decision) alive(b *Broker) bool {
	s, ok := d.sessions[b.ID]
	return ok && s.seen && s.epoch == b.Epoch && d.now.Sub(s.last) < d.sessionTimeout()
}

func (d *decision) takeOver() error {
	d.activeSince = d.now
	for b := range d.img.Brokers() {
		if !b.Fenced {
			d.sessions[b.ID] = session{epoch: b.Epoch, last: d.now}
			d.setSessionTimer(d.now.Add(d.sessionTimeout()))
		}
	}
	d.rebalanceLater()
	d.removeTokensLater(d.defaults.TokenCheckInterval)
	return nil
}

// sessionTimer fences the brokers that have been silent for too long. If the timer itself fires late, this process was paused
// or its machine suspended, and heartbeats may lie unread in its sockets. Then brokers get a new session instead of being fenced.
func (d *decision) sessionTimer() error {
	d.sessionTimerSet = false
	d.emit(d.election().settleWitnesses()...)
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
			continue // it is starting, and a comparison of logs may wait for it
		}
		if !ok || b.Epoch != s.epoch || b.Fenced {
			delete(d.sessions, id)
			continue
		}
		silent := d.now.Sub(s.last)
		if silent >= timeout+timeout/2 {
			s.last, silent = d.now, 0
			d.sessions[id] = s
		}
		if silent >= timeout {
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
	d.emit(d.election().leaderless()...) // these have waited for time to pass, or for a heartbeat, which must not produce events
	return nil
}
