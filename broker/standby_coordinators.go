package broker

// Coordinator lookup for the clients of a standby, or of a cluster that has just become active. See standby.go.

import (
	"errors"
	"slices"

	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/streambus/streambus/controller"
	"github.com/streambus/streambus/kafkaproto"
)

var errNoCoordinators = kafkaproto.ErrPolicyViolation.With("this cluster is a standby, and runs no coordinators: connect to the active cluster")

// coordinatorOfStandby resolves one FindCoordinator key on a standby. ok is false if the caller should return this
// cluster's own coordinator.
func coordinatorOfStandby(r *request, kind int8, topic, key string) (c coordinator, ok bool) {
	s := r.conn.s
	image := s.quorum.Image()
	l := image.Standby()
	c = coordinator{id: controller.NoLeader, at: controller.Listener{Port: -1}, err: kafkaproto.ErrCoordinatorNotAvailable}
	sourceReq := kmsg.NewPtrFindCoordinatorRequest()
	sourceReq.CoordinatorType, sourceReq.CoordinatorKeys = kind, []string{key}
	switch {
	case l == nil, r.source != nil && isMirror(image, topic):
		return c, false
	case r.source != nil: // the source creates the topic on demand. If it fails, the client retries
		_, _ = s.links.AskSource(r.ctx, l.Name, sourceReq)
		r.source.Mirror(topic)
		return c, !isMirror(s.quorum.Image(), topic)
	case isStandbyLocal(r):
		c.err, c.withMessage = errNoCoordinators, true
		return c, l.Paired || s.forwardingSource(image) != nil
	}
	for range switchTries {
		result, err := s.links.AskSource(r.ctx, l.Name, sourceReq)
		resp, ok := result.(*kmsg.FindCoordinatorResponse)
		switch {
		case s.quorum.Image().Standby() == nil:
			return c, false
		case err != nil || !ok || len(resp.Coordinators) != 1:
			return c, true
		}
		found := &resp.Coordinators[0]
		if found.ErrorCode == 0 {
			c = coordinator{id: standbyClient(r).CoordinatorID(found.NodeID), at: controller.Listener{Host: found.Host, Port: found.Port}}
		}
		if found.ErrorCode != kafkaproto.ErrPolicyViolation.Num || !r.beginWait(nil) {
			break
		}
		<-s.env.Clock.NewTimer(standbyPause).C() // during a switchover, both clusters are briefly standbys
	}
	return c, true
}

func isMirror(image *controller.Image, topic string) bool {
	t, ok := image.Topic(topic)
	return ok && t.MirroredBy() != ""
}

// keepsOldCoordinator reports whether to fail a FindCoordinator request: see standby.Conn.FailLookup.
func keepsOldCoordinator(r *request, group string) bool {
	s := r.conn.s
	links := s.quorum.Image().Links()
	return len(links) == 1 && links[0].Paired && r.conn.standby.FailLookup(s.env.Clock.Now(), standbyClient(r), group)
}

// switchTries is the number of attempts for a coordinator request at the end of a switchover, standbyPause apart. The
// broker retries because kafka-go discards its member id after an error, and the group then waits for that member's
// session to time out.
const switchTries = 200

// joinAfterSwitch is submitToGroup for JoinGroup. In a cluster that is paired or was a standby, it retries while the
// local coordinator is still starting.
func (s *Server) joinAfterSwitch(group string, input any, tries int, done func(any, error)) {
	s.submitToGroup(group, input, func(value any, err error) {
		starts := errors.Is(err, kafkaproto.ErrCoordinatorLoadInProgress) || errors.Is(err, kafkaproto.ErrNotCoordinator)
		if !starts || tries == 0 || !s.coordinatesAfterSwitch(group) {
			done(value, err)
			return
		}
		s.env.Clock.AfterFunc(standbyPause, func() { s.joinAfterSwitch(group, input, tries-1, done) })
	})
}

func (s *Server) coordinatesAfterSwitch(group string) bool {
	image := s.quorum.Image()
	topic, ok := image.Topic(kafkaproto.OffsetsTopic)
	return ok && image.Standby() == nil && slices.ContainsFunc(image.Links(), func(l *controller.Link) bool { return l.Standby }) &&
		topic.Partitions[kafkaproto.CoordinatorPartition(group, int32(len(topic.Partitions)))].Leader == s.nodeID
}
