package broker

// How the clients of a standby, and of a cluster that has just been one, find their coordinators. See standby.go.

import (
	"errors"
	"slices"
	"strings"
	"time"

	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/streambus/streambus/controller"
	"github.com/streambus/streambus/kafkaproto"
)

var errNoCoordinators = kafkaproto.ErrPolicyViolation.With("this cluster is a standby, whose coordinators do not run: ask the cluster that it follows")

// unknownBroker is added to the id of a coordinator for clients that ignore its address. They would come back here for as long as none of their
// fetches or writes is refused. An id that they do not know makes them ask for metadata, and then the other cluster for the coordinator.
const unknownBroker = 1_000_000

// ignoresCoordinatorAddress tells franz-go and kafkajs. The latter names no software; of such clients it is the one that asks in version 2.
func ignoresCoordinatorAddress(r *request) bool {
	return r.conn.software == "kgo" || r.conn.software == "" && r.header.Version == 2
}

// coordinatorOfStandby answers FindCoordinator for one key; not ok if this cluster's own coordinator is the answer.
func coordinatorOfStandby(r *request, kind int8, key string) (c coordinator, ok bool) {
	s := r.conn.s
	l := s.quorum.Image().Standby()
	c = coordinator{id: controller.NoLeader, at: controller.Listener{Port: -1}, err: kafkaproto.ErrCoordinatorNotAvailable}
	switch {
	case l == nil:
		return c, false
	case seesStandby(r):
		c.err, c.withMessage = errNoCoordinators, true
		return c, l.Paired
	}
	ask := kmsg.NewPtrFindCoordinatorRequest()
	ask.CoordinatorType, ask.CoordinatorKeys = kind, []string{key}
	for range switchTries {
		answer, err := s.links.AskSource(r.ctx, l.Name, ask)
		resp, ok := answer.(*kmsg.FindCoordinatorResponse)
		switch {
		case s.quorum.Image().Standby() == nil:
			return c, false
		case err != nil || !ok || len(resp.Coordinators) != 1:
			return c, true
		}
		found := &resp.Coordinators[0]
		if found.ErrorCode == 0 {
			c = coordinator{id: found.NodeID, at: controller.Listener{Host: found.Host, Port: found.Port}}
			if ignoresCoordinatorAddress(r) {
				c.id += unknownBroker
			}
		}
		if found.ErrorCode != kafkaproto.ErrPolicyViolation.Num || !r.wait(nil) {
			break
		}
		<-s.env.Clock.NewTimer(standbyPause).C() // in a switch both clusters are standbys for a moment
	}
	return c, true
}

// lookup is the first of a connection's requests for a group's coordinator that follow each other.
type lookup struct {
	group string
	at    time.Time
}

// Between these two times after a request for a coordinator, another one tells that the answer was of no use. A member asks with each heartbeat that
// fails. One that moves asks several times too, but sooner, and an error would take the new coordinator from it again.
const (
	soonestRepeat = 2 * time.Second
	latestRepeat  = time.Minute
)

// keepsOldCoordinator tells whether a member of librdkafka is to hear once that its group has no coordinator. It takes a coordinator's new address only
// with another id, after that error, or after a refused commit. So it would stay with the other cluster of a pair if both have the same id. A
// switch avoids that where it can (link/coordinators.go).
func keepsOldCoordinator(c *conn, group string) bool {
	if links := c.s.quorum.Image().Links(); len(links) != 1 || !links[0].Paired ||
		!strings.Contains(c.software+c.softwareVersion, "rdkafka") && !strings.HasPrefix(c.software, "confluent-kafka") {
		return false
	}
	now := c.s.env.Clock.Now()
	switch since := now.Sub(c.lookup.at); {
	case c.lookup.group != group || since >= latestRepeat:
		c.lookup = lookup{group, now}
	case since >= soonestRepeat:
		c.lookup = lookup{}
		return true
	}
	return false
}

// switchTries is how often a request for a coordinator is tried at the end of a switch, with standbyPause between. After an error kafka-go forgets
// its member id, and its group waits until the session of that id has ended.
const switchTries = 200

// joinAfterSwitch is askGroup for a JoinGroup. In a cluster of a pair it waits for a coordinator of this node that is just starting.
func joinAfterSwitch(s *Server, group string, input any, tries int, done func(any, error)) {
	s.askGroup(group, input, func(value any, err error) {
		starts := errors.Is(err, kafkaproto.ErrCoordinatorLoadInProgress) || errors.Is(err, kafkaproto.ErrNotCoordinator)
		if !starts || tries == 0 || !coordinatesInPair(s, group) {
			done(value, err)
			return
		}
		s.env.Clock.AfterFunc(standbyPause, func() { joinAfterSwitch(s, group, input, tries-1, done) })
	})
}

func coordinatesInPair(s *Server, group string) bool {
	image := s.quorum.Image()
	topic, ok := image.Topic(kafkaproto.OffsetsTopic)
	return ok && image.Standby() == nil && slices.ContainsFunc(image.Links(), func(l *controller.Link) bool { return l.Paired }) &&
		topic.Partitions[kafkaproto.CoordinatorPartition(group, int32(len(topic.Partitions)))].Leader == s.nodeID
}
