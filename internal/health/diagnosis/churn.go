package diagnosis

import (
	"fmt"
	"slices"
	"strings"
	"time"
)

// Cause is why a member has started a rebalance.
type Cause string

// The causes that a coordinator reports.
const (
	Left             Cause = "left"
	Rejoined         Cause = "rejoined" // without leaving
	SessionTimeout   Cause = "session timeout"
	RebalanceTimeout Cause = "rebalance timeout"
)

// The causes that Churn derives from Left.
const (
	pollTimeout Cause = "poll timeout"
	returned    Cause = "returned"
)

func (c Cause) isFailure() bool { return c != Left && c != Rejoined }

const (
	// loopCount is the length from which a Loop is reported.
	loopCount = 3
	// maxCycle is the longest time between two departures of a Loop. It covers the default of max.poll.interval.ms.
	maxCycle = 15 * time.Minute
	// minQuiet is the shortest time without a departure that ends a Loop.
	minQuiet = time.Minute
	// maxSuspects limits the members that are remembered in case they return.
	maxSuspects = 8
)

// Loop is a chain of departures, in which each member had joined after the departure before. A rolling deployment replaces any number of
// members, but their successors stay, so its chain has the length 1.
type Loop struct {
	Count int           `json:"count"`
	Ago   time.Duration `json:"ago"`   // since the last departure
	Cycle time.Duration `json:"cycle"` // between the last two
	Departure
}

// Departure describes a member that has started a rebalance.
type Departure struct {
	Member  Member        `json:"member"`
	Cause   Cause         `json:"cause"`
	Reason  string        `json:"reason,omitempty"` // the client's own (KIP-800)
	MaxPoll time.Duration `json:"maxPoll"`          // the rebalance timeout, which is max.poll.interval.ms
}

// continues reports whether the loop is long enough to report, and its next departure is not overdue.
func (l *Loop) continues() bool {
	return l.Count >= loopCount && l.Ago <= min(max(minQuiet, 2*l.Cycle), maxCycle)
}

func (d *Departure) String() string {
	text := describeClient(d.Member.ClientID, d.Member.Host) + " "
	switch d.Cause {
	case pollTimeout:
		return text + fmt.Sprintf("exceeded max.poll.interval.ms (%s)", span(d.MaxPoll))
	case returned:
		text += fmt.Sprintf("left and came back without a restart, so it probably exceeded max.poll.interval.ms (%s)", span(d.MaxPoll))
	case RebalanceTimeout:
		text += fmt.Sprintf("did not respond to a rebalance within max.poll.interval.ms (%s)", span(d.MaxPoll))
	case SessionTimeout:
		text += "stopped sending heartbeats, as after a crash or a long pause"
	case Rejoined:
		text += "requested a new assignment"
	default:
		text += "left without progress, as when an application fails and restarts"
	}
	if d.Reason != "" {
		text += fmt.Sprintf(", with the reason %q", d.Reason)
	}
	return text
}

// Stay is what a coordinator keeps with each member. The zero value stands for a member that joined long ago.
type Stay struct {
	since              time.Time
	process            string
	failures, restarts int32 // the lengths of the loops when the member joined
	// rejoined and rejoins stand in for since and restarts when the member rejoins.
	rejoined time.Time
	rejoins  int32
}

// Churn finds the loops of one group. Its zero value is ready, and it holds memory only for a while after a departure.
type Churn struct {
	failures, restarts *chain
	// suspects have left without a reason, after a stay longer than max.poll.interval.ms. Only Java's classic consumer says that it has
	// exceeded that limit. Other clients leave as they do when they are closed, but then the same process joins again.
	suspects []suspect
}

type chain struct {
	Loop
	last, grown time.Time
}

type suspect struct {
	Departure
	stay Stay
	at   time.Time
}

// Join registers a new member. process is equal for two members only if the client has not restarted in between, or empty.
func (c *Churn) Join(now time.Time, process string) Stay {
	c.expire(now)
	i := slices.IndexFunc(c.suspects, func(s suspect) bool { return s.stay.process == process })
	if i >= 0 {
		s := c.suspects[i]
		c.suspects = slices.Delete(c.suspects, i, i+1)
		s.Cause = returned
		c.failures = c.failures.extend(now, s.Departure, s.stay.since, s.stay.failures)
	}
	restarts := int32(c.restarts.at(now).Count)
	return Stay{since: now, process: process, failures: int32(c.failures.at(now).Count), restarts: restarts, rejoined: now, rejoins: restarts}
}

// Rejoin registers a member's request for a new assignment, and returns its new Stay. It does not become a new member: with cooperative
// rebalances, the old members of a rolling deployment rejoin after each replacement, before they depart themselves.
func (c *Churn) Rejoin(now time.Time, stay Stay, d Departure) Stay {
	d.Cause = Rejoined
	c.Depart(now, Stay{since: stay.rejoined, restarts: stay.rejoins}, d)
	stay.rejoined = now
	stay.rejoins = int32(c.restarts.Count)
	return stay
}

// Depart registers a departure. It keeps the strings of d.Member.
func (c *Churn) Depart(now time.Time, stay Stay, d Departure) {
	c.expire(now)
	d.Reason = strings.Clone(shorten(d.Reason))
	if d.Cause == Left && strings.Contains(d.Reason, "poll timeout") {
		d.Cause = pollTimeout
	}
	if d.Cause.isFailure() {
		c.failures = c.failures.extend(now, d, stay.since, stay.failures)
		return
	}
	c.restarts = c.restarts.extend(now, d, stay.since, stay.restarts)
	if d.Cause == Left && d.Reason == "" && stay.process != "" && now.Sub(stay.since) >= d.MaxPoll {
		if len(c.suspects) == maxSuspects {
			c.suspects = slices.Delete(c.suspects, 0, 1)
		}
		c.suspects = append(c.suspects, suspect{d, stay, now})
	}
}

// Report sets the loops of m.
func (c *Churn) Report(now time.Time, m *Membership) {
	c.expire(now)
	m.Failures = c.failures.at(now)
	m.Restarts = c.restarts.at(now)
}

func (c *Churn) expire(now time.Time) {
	for _, of := range []**chain{&c.failures, &c.restarts} {
		l := (*of).at(now)
		if l.Ago > maxCycle || (l.Count >= loopCount && !l.continues()) {
			*of = nil
		}
	}
	c.suspects = slices.DeleteFunc(c.suspects, func(s suspect) bool { return now.Sub(s.at) > maxCycle })
	if len(c.suspects) == 0 {
		c.suspects = nil
	}
}

// at returns the zero Loop for a nil chain.
func (c *chain) at(now time.Time) Loop {
	if c == nil {
		return Loop{}
	}
	l := c.Loop
	l.Ago = now.Sub(c.last)
	return l
}

// extend adds the departure of a member that joined when the chain had the given length. c may be nil.
func (c *chain) extend(now time.Time, d Departure, joined time.Time, length int32) *chain {
	if c == nil {
		c = &chain{grown: now}
	}
	count := 1
	if now.Sub(joined) <= maxCycle {
		count += min(int(length), c.Count)
	}
	if count > c.Count {
		c.Count = count
		c.Cycle = now.Sub(c.grown)
		c.grown = now
	}
	if count == c.Count {
		c.Departure = d
		c.last = now
	}
	return c
}
