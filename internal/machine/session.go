package machine

import "time"

// Session tracks the deadline for a client's next request. Every request extends it, and few sessions ever expire.
// Extending a session therefore leaves its timer unchanged, and the timer is set again if it fires too early.
type Session struct {
	Key string    // the timer's key; must be set before the first Extend
	End time.Time // the deadline; zero if the session is not running
	// TimerAt is when the timer fires, which is never after End. It is zero if no timer is set.
	TimerAt time.Time

	paused time.Duration // Step.Paused when End was set
}

// Extend sets the deadline to d from now.
func (x *Session) Extend(s *Step, d time.Duration) {
	x.End = s.Now.Add(d)
	x.paused = s.Paused
	if x.TimerAt.IsZero() || x.End.Before(x.TimerAt) {
		x.TimerAt = x.End
		s.Timer(x.Key, x.End)
	}
}

// Stop clears the deadline and cancels the timer.
func (x *Session) Stop(s *Step) {
	if !x.TimerAt.IsZero() {
		s.Timer(x.Key, time.Time{})
	}
	x.End, x.TimerAt = time.Time{}, time.Time{}
}

// HasEnded reports whether the session has expired. The machine calls it when the session's timer fires. If the session
// has been extended, or the process was paused, HasEnded sets the timer again.
func (x *Session) HasEnded(s *Step) bool {
	if x.TimerAt.IsZero() || s.Now.Before(x.TimerAt) {
		return false // the timer was canceled or reset while it fired
	}
	x.TimerAt = time.Time{}
	x.End = x.End.Add(s.Paused - x.paused)
	x.paused = s.Paused
	if s.Now.Before(x.End) {
		x.TimerAt = x.End
		s.Timer(x.Key, x.End)
		return false
	}
	return true
}
