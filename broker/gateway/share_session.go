package gateway

// A share group member has one session with the gateway, which opens a session with each leader on a dedicated connection. These close with
// the member's connection, and the leaders then release its records.
//
// A client may send ShareAcknowledge on a different connection than ShareFetch, and so through another node. Therefore no one place sees
// all epochs of a session: leaders do not check those of forwarded requests, and the gateway rejects only epochs that it knows to be stale.

import (
	"math"

	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/streambus/streambus/kafkaproto"
)

// The epochs that open and close a share session or a fetch session.
const (
	firstEpoch int32 = 0
	lastEpoch  int32 = -1
)

// maxSessions limits the share sessions of one connection. A client normally has one.
const maxSessions = 16

type member struct{ group, id string }

// memberOf treats a null ID as empty. Leaders reject both.
func memberOf(group, id *string) (m member) {
	if group != nil && id != nil {
		m = member{*group, *id}
	}
	return m
}

type shareSession struct {
	epoch        int32 // the epoch of the last request
	partitions   map[item]bool
	leaders      map[int32]leaderSession
	rotation     int // number of fetches, for rotating the record limit
	emptyFetches int // consecutive fetches that returned no records
}

// leaderSession is the part of a session that one leader holds.
type leaderSession struct {
	link       *link
	partitions map[item]bool
}

// advance moves the session to an epoch, or returns false if the epoch is stale. Epochs wrap around to 1.
func (s *shareSession) advance(epoch int32) bool {
	if epoch != lastEpoch && (epoch <= firstEpoch || epoch <= s.epoch && s.epoch-epoch < math.MaxInt32/2) {
		return false
	}
	s.epoch = epoch
	return true
}

func (c *Client) endSession(m member) {
	if s := c.sessions[m]; s != nil {
		for _, l := range s.leaders {
			l.link.fail(errClosed)
		}
		delete(c.sessions, m)
	}
}

// shareAcknowledge sends a member's acknowledgements to the leaders, and a request to close its session to all nodes.
func (c *Client) shareAcknowledge(r Request, req *kmsg.ShareAcknowledgeRequest) {
	m := memberOf(req.GroupID, req.MemberID)
	s := c.sessions[m]
	if s != nil && !s.advance(req.ShareSessionEpoch) {
		r.Done(Response{Body: &kmsg.ShareAcknowledgeResponse{Version: req.Version, ErrorCode: kafkaproto.ErrInvalidShareSessionEpoch.Num}})
		return
	}
	d := split(req, partitionLists, c.o.NodeID, c.finder(byPartition))
	if req.ShareSessionEpoch == lastEpoch || len(req.Topics) == 0 {
		bare := *req
		bare.Topics = nil
		d.parts = c.toAll(d.parts, &bare)
	}
	for _, p := range d.parts {
		p.link = c.link(linkKey{node: p.node})
	}
	sendAll(r, d.parts, func() {
		if req.ShareSessionEpoch == lastEpoch {
			c.endSession(m)
		}
		r.Done(Response{Body: c.mergeAcknowledged(d, s != nil)})
	})
}

// mergeAcknowledged merges the leaders' responses. As long as the session exists anywhere, a node without it fails only
// its own partitions.
func (c *Client) mergeAcknowledged(d splitRequest, exists bool) kmsg.Response {
	var lockMillis int32
	for _, p := range d.parts {
		if resp, ok := p.resp.(*kmsg.ShareAcknowledgeResponse); ok && resp.ErrorCode == 0 {
			exists, lockMillis = true, resp.AcquisitionLockTimeoutMillis
		}
	}
	for _, p := range d.parts {
		resp, ok := p.resp.(*kmsg.ShareAcknowledgeResponse)
		if !ok || exists && resp.ErrorCode == kafkaproto.ErrShareSessionNotFound.Num {
			resp = c.errorResponse(p.req, kafkaproto.ErrNotLeaderOrFollower).(*kmsg.ShareAcknowledgeResponse)
			p.resp, resp.ErrorCode, resp.AcquisitionLockTimeoutMillis = resp, 0, lockMillis
		}
		resp.NodeEndpoints = nil
		for _, t := range resp.Topics {
			for i := range t.Partitions {
				if out := &t.Partitions[i]; out.ErrorCode != 0 {
					out.CurrentLeader.LeaderID, out.CurrentLeader.LeaderEpoch = -1, -1
				}
			}
		}
	}
	return d.merge(partitionLists)
}
