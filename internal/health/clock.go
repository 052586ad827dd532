package health

import "time"

// MaxClockSkew is how far the clocks of two nodes may differ. Backups rely on it to keep transactions atomic.
const MaxClockSkew = time.Second

var clockSkew = &Check{"clock_skew", Warning,
	"Node clocks differ, which shifts append times, retention, delayed delivery and the expiry of transactions and tokens, and lets a restore split transactions",
	"Synchronize the clocks of all nodes with NTP; `timedatectl` or `chronyc tracking` shows the state. No restart is needed", "ClockSkew"}

// ClockReading has the times, by a node's own clock, at which it received a request and sent the response.
type ClockReading struct {
	ReceivedAt time.Time `json:"receivedAt"`
	SentAt     time.Time `json:"sentAt"`
}

// ClockOffset bounds how far a node's clock is ahead of the clock of the node that collects the snapshot.
type ClockOffset struct{ Min, Max time.Duration }

// Offset compares the reading with the requester's clock before the request and after the response.
//
// The request arrived after it was sent, and the response was sent before it arrived, so the true offset lies within the bounds. Latency
// and scheduling delays only widen them. The midpoint, as NTP uses it, would mistake a delay in one direction for skew.
//
// ok is false if the node reported no time, or if a clock was set during the request so that the bounds contradict each other.
func (r ClockReading) Offset(before, after time.Time) (o ClockOffset, ok bool) {
	o = ClockOffset{Min: r.SentAt.Round(0).Sub(after), Max: r.ReceivedAt.Round(0).Sub(before)} // Round drops the monotonic clock
	return o, !r.ReceivedAt.IsZero() && !r.SentAt.IsZero() && o.Min <= o.Max
}

// skewFrom returns how far o is certainly ahead of other, or behind it if negative. It is 0 within MaxClockSkew.
func (o ClockOffset) skewFrom(other ClockOffset) time.Duration {
	switch {
	case o.Min > other.Max+MaxClockSkew:
		return o.Min - other.Max
	case other.Min > o.Max+MaxClockSkew:
		return o.Max - other.Min
	}
	return 0
}

// checkClocks names, of two nodes whose clocks differ, the one that differs from more nodes, or both if that is a tie. So it names the
// node with the wrong clock even if that node collects the snapshot.
func (fs *findings) checkClocks(c *Cluster) {
	differing := map[int32]int{}
	for id, o := range c.ClockOffsets {
		for _, other := range c.ClockOffsets {
			if o.skewFrom(other) != 0 {
				differing[id]++
			}
		}
	}
	for i := range c.Nodes {
		n := &c.Nodes[i]
		if differing[n.ID] == 0 {
			continue
		}
		var skew time.Duration
		var reference int32
		for j := range c.Nodes {
			id := c.Nodes[j].ID
			if differing[id] == 0 || differing[id] > differing[n.ID] {
				continue
			}
			if s := c.ClockOffsets[n.ID].skewFrom(c.ClockOffsets[id]); s.Abs() > skew.Abs() {
				skew = s
				reference = id
			}
		}
		if skew == 0 {
			continue
		}
		direction := "ahead of"
		if skew < 0 {
			direction = "behind"
		}
		fs.add(clockSkew, n.object(), "its clock is at least %s %s node %d's, and differs from %d of %d other nodes",
			skew.Abs().Truncate(100*time.Millisecond), direction, reference, differing[n.ID], len(c.ClockOffsets)-1)
	}
}
