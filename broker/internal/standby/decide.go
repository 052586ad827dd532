package standby

import (
	"cmp"
	"time"

	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/streambus/streambus/controller"
)

// Action is what the broker does with a request.
type Action string

// The actions.
const (
	Serve   Action = "serve"   // run the request's handler
	Wait    Action = "wait"    // hold the request, and decide again
	Forward Action = "forward" // pass it to the source of a forwarding link
	Relay   Action = "relay"   // proxy it to the active cluster; reject it if that fails
	Reject  Action = "reject"  // respond with an error, and call Conn.Rejected
)

// Conn is the state of a client connection. The zero value is a new connection.
type Conn struct {
	rejectedAt    time.Time // time of the first rejection in rejectedEpoch
	rejectedEpoch int32     // an epoch of the cluster link
	lookupGroup   string
	lookupAt      time.Time // time of the first in a series of FindCoordinator requests for lookupGroup
}

// AlwaysServed reports whether a request is served in every state of the link.
func AlwaysServed(req kmsg.Request) bool {
	switch kmsg.Key(req.Key()) {
	case kmsg.ApiVersions, kmsg.SASLHandshake, kmsg.SASLAuthenticate, kmsg.DescribeCluster, kmsg.GetTelemetrySubscriptions, kmsg.PushTelemetry:
		return true
	case kmsg.InitProducerID: // ids are unique across both clusters, and Java's producer requests one from its bootstrap broker
		return req.(*kmsg.InitProducerIDRequest).TransactionalID == nil
	}
	return false
}

// Switching reports whether requests are held. l is controller.Image.Standby, which is nil in the active cluster.
func Switching(l *controller.Link) bool { return l != nil && l.State != controller.LinkFollowing }

// Relaying reports whether this cluster handed over recently enough to relay requests.
func Relaying(now time.Time, l *controller.Link) bool {
	return l != nil && l.State == controller.LinkFollowing && now.UnixMilli() < l.Deadline
}

// Paused reports whether a switch keeps a standby from changing its source. l may be nil.
func Paused(now time.Time, l *controller.Link) bool {
	return Switching(l) || l != nil && !l.Paired && now.UnixMilli() < l.Deadline
}

// Situation is what Decide needs to know about a request.
type Situation struct {
	Now        time.Time
	Link       *controller.Link // controller.Image.Standby
	Forwarding bool             // the link forwards its clients' requests
	Local      bool             // the standby serves the request or its sender itself
	Client     Client
	Conn       Conn
	Waited     bool // the request was held during a switch
}

// Decide returns the action for a request.
func Decide(s Situation, req kmsg.Request) Action {
	l, client := s.Link, s.Client
	switch key := kmsg.Key(req.Key()); {
	case l == nil, s.Local, AlwaysServed(req):
		return Serve
	case s.Forwarding && Paused(s.Now, l):
		return Wait
	case s.Forwarding:
		return Forward
	case Switching(l):
		return Wait
	case key == kmsg.Metadata, key == kmsg.FindCoordinator: // their handlers query the active cluster
		return Serve
	case !Relaying(s.Now, l):
		return Reject
	case key == kmsg.Fetch && client.PollsMetadata:
		return Serve
	case key == kmsg.Produce && s.Conn.wasRejected(l): // these records could overtake the rejected ones
		return Reject
	case key == kmsg.Produce && (client.relayWrites || s.Waited), // a retry backoff would add to the wait
		key == kmsg.OffsetCommit && client.relayWrites, // other clients retry, and librdkafka moves soonest after this rejection
		key == kmsg.Heartbeat && client.PollsMetadata,
		key == kmsg.LeaveGroup: // or a restarted application would wait for its old member's session to expire
		return Relay
	}
	return Reject
}

func (c Conn) wasRejected(l *controller.Link) bool {
	return !c.rejectedAt.IsZero() && c.rejectedEpoch == l.Epoch
}

// Rejected records a rejection, and returns whether to close the connection, and after what delay.
func (c *Conn) Rejected(now time.Time, l *controller.Link, client Client) (closeConn bool, delay time.Duration) {
	if c.wasRejected(l) {
		return now.Sub(c.rejectedAt) >= cmp.Or(client.grace, defaultGrace), 0
	}
	c.rejectedAt = now
	c.rejectedEpoch = l.Epoch
	return client.closeAfter > 0, client.closeAfter
}

// A FindCoordinator request that is repeated within this interval shows that the client ignored the response: a member sends one for each
// failed heartbeat. A member that does move repeats it sooner, and an error would make it drop the new coordinator.
const (
	minLookupRepeat = 2 * time.Second
	maxLookupRepeat = time.Minute
)

// FailLookup records a FindCoordinator request in a paired cluster, and reports whether to fail it once. Without that error librdkafka stays
// with the other cluster if both coordinators have the same id, which a switch avoids where it can (migration/link/coordinators.go).
func (c *Conn) FailLookup(now time.Time, client Client, group string) bool {
	switch since := now.Sub(c.lookupAt); {
	case !client.keepsCoordinator:
	case c.lookupGroup != group || since >= maxLookupRepeat:
		c.lookupGroup = group
		c.lookupAt = now
	case since >= minLookupRepeat:
		c.lookupAt = time.Time{}
		return true
	}
	return false
}
