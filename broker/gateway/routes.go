package gateway

import (
	"context"
	"fmt"
	"slices"
	"sync/atomic"

	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/streambus/streambus/controller"
	"github.com/streambus/streambus/kafkaproto"
)

// route describes which nodes serve a kind of request.
type route struct {
	// owner returns the partition whose leader serves an item, or nil if the metadata has none. If owner itself is nil,
	// the request goes to all nodes.
	owner func(*controller.Image, item) *controller.Partition
	// requestLists and responseLists name the nested list fields that hold the items. A request without lists is a
	// single item.
	requestLists, responseLists []string
	// lostErr is the error for the items whose node does not respond.
	lostErr error
}

var partitionLists = []string{"Topics", "Partitions"}

func toLeaders(lists ...string) *route {
	return &route{partitionOf, lists, lists, kafkaproto.ErrNotLeaderOrFollower}
}

func toGroups(requestList, responseList string) *route {
	return &route{ofGroup, []string{requestList}, []string{responseList}, kafkaproto.ErrNotCoordinator}
}

func toTransactions(requestList, responseList string) *route {
	return &route{ofTransaction, []string{requestList}, []string{responseList}, kafkaproto.ErrNotCoordinator}
}

var (
	byPartition          = toLeaders(partitionLists...)
	byGroup              = &route{owner: ofGroup, lostErr: kafkaproto.ErrNotCoordinator}
	byCommittedPartition = &route{ofGroup, partitionLists, partitionLists, kafkaproto.ErrNotCoordinator}
	byGroups             = toGroups("Groups", "Groups")
	byTransaction        = &route{owner: ofTransaction, lostErr: kafkaproto.ErrNotCoordinator}
	byTransactions       = toTransactions("Transactions", "Transactions")
	byShareState         = &route{ofShareState, partitionLists, partitionLists, kafkaproto.ErrNotCoordinator}
)

// routes lists the requests that only particular nodes can serve, except for the Serial ones.
var routes = map[kmsg.Key]*route{
	kmsg.Produce:              byPartition,
	kmsg.ListOffsets:          byPartition,
	kmsg.DeleteRecords:        byPartition,
	kmsg.OffsetForLeaderEpoch: byPartition,
	kmsg.DescribeProducers:    byPartition,
	kmsg.WriteTxnMarkers:      toLeaders("Markers", "Topics", "Partitions"),

	kmsg.OffsetCommit:            byGroup,
	kmsg.OffsetDelete:            byGroup,
	kmsg.TxnOffsetCommit:         byGroup,
	kmsg.JoinGroup:               byGroup,
	kmsg.SyncGroup:               byGroup,
	kmsg.Heartbeat:               byGroup,
	kmsg.LeaveGroup:              byGroup,
	kmsg.ConsumerGroupHeartbeat:  byGroup,
	kmsg.ShareGroupHeartbeat:     byGroup,
	kmsg.StreamsGroupHeartbeat:   byGroup,
	kmsg.AlterShareGroupOffsets:  byGroup,
	kmsg.DeleteShareGroupOffsets: byGroup,

	kmsg.StreamsGroupTopologyDescriptionUpdate: byGroup,

	kmsg.OffsetFetch:               byGroups,
	kmsg.DescribeGroups:            byGroups,
	kmsg.DeleteGroups:              byGroups,
	kmsg.ConsumerGroupDescribe:     byGroups,
	kmsg.StreamsGroupDescribe:      byGroups,
	kmsg.DescribeShareGroupOffsets: byGroups,
	kmsg.ShareGroupDescribe:        toGroups("GroupIDs", "Groups"),

	kmsg.InitProducerID:       byTransaction,
	kmsg.AddOffsetsToTxn:      byTransaction,
	kmsg.EndTxn:               byTransaction,
	kmsg.AddPartitionsToTxn:   byTransactions,
	kmsg.DescribeTransactions: toTransactions("TransactionalIDs", "TransactionStates"),

	kmsg.InitializeShareGroupState:  byShareState,
	kmsg.ReadShareGroupState:        byShareState,
	kmsg.WriteShareGroupState:       byShareState,
	kmsg.DeleteShareGroupState:      byShareState,
	kmsg.ReadShareGroupStateSummary: byShareState,

	kmsg.ListGroups:       {responseLists: []string{"Groups"}, lostErr: kafkaproto.ErrCoordinatorLoadInProgress},
	kmsg.ListTransactions: {responseLists: []string{"TransactionStates"}, lostErr: kafkaproto.ErrCoordinatorLoadInProgress},
	kmsg.DescribeLogDirs:  {responseLists: []string{"Dirs"}, lostErr: kafkaproto.ErrRequestTimedOut},
}

// routeOf returns nil for a request that has no route.
func routeOf(req kmsg.Request) *route {
	switch req := req.(type) {
	case *kmsg.OffsetFetchRequest:
		if req.Version < 8 {
			return byGroup
		}
	case *kmsg.AddPartitionsToTxnRequest:
		if req.Version < 4 {
			return byTransaction
		}
	case *kmsg.InitProducerIDRequest:
		if req.TransactionalID == nil {
			return nil
		}
	}
	return routes[kmsg.Key(req.Key())]
}

func topicOf(image *controller.Image, it item) (*controller.Topic, bool) {
	if it.topic == "" {
		return image.TopicByID(it.topicID)
	}
	return image.Topic(it.topic)
}

func partitionOf(image *controller.Image, it item) *controller.Partition {
	t, ok := topicOf(image, it)
	if !ok || it.partition < 0 || int(it.partition) >= len(t.Partitions) {
		return nil
	}
	return t.Partitions[it.partition]
}

func ofGroup(image *controller.Image, it item) *controller.Partition {
	return ofCoordinator(image, kafkaproto.OffsetsTopic, it.key)
}

func ofTransaction(image *controller.Image, it item) *controller.Partition {
	return ofCoordinator(image, kafkaproto.TransactionsTopic, it.key)
}

func ofShareState(image *controller.Image, it item) *controller.Partition {
	return ofCoordinator(image, kafkaproto.ShareGroupsTopic, kafkaproto.ShareKey(it.key, it.topicID, it.partition))
}

func ofCoordinator(image *controller.Image, topic, key string) *controller.Partition {
	t, ok := image.Topic(topic)
	if !ok {
		return nil
	}
	return t.Partitions[kafkaproto.CoordinatorPartition(key, int32(len(t.Partitions)))]
}

// leaderOf returns the node that serves a partition. If the partition does not exist or has no leader, it returns the
// local node, whose broker produces the right error.
func (c *Client) leaderOf(p *controller.Partition) int32 {
	if p == nil || p.Leader == controller.NoLeader {
		return c.o.NodeID
	}
	return p.Leader
}

// finder returns a function that maps the items of one request to nodes. The client may have learned of a topic from a
// node with newer metadata, so the first unknown item makes this node catch up.
func (c *Client) finder(by *route) func(item) int32 {
	image, current := c.o.Image(), false
	return func(it item) int32 {
		p := by.owner(image, it)
		if p == nil && !current {
			c.o.CatchUp()
			image, current = c.o.Image(), true
			p = by.owner(image, it)
		}
		return c.leaderOf(p)
	}
}

// part is the request for one node, and its outcome.
type part struct {
	node int32
	req  kmsg.Request
	link *link // nil if the part is not sent and already has its outcome
	outcome
}

// toAll adds a part with req for the local node and each unfenced broker, unless it already has one.
func (c *Client) toAll(parts []*part, req kmsg.Request) []*part {
	var nodes []int32
	for b := range c.o.Image().Brokers() {
		if !b.Fenced {
			nodes = append(nodes, b.ID)
		}
	}
	if c.o.NodeID >= 0 || len(nodes) == 0 {
		nodes = append(nodes, c.o.NodeID)
	}
	slices.Sort(nodes)
	for _, node := range nodes {
		if !slices.ContainsFunc(parts, func(p *part) bool { return p.node == node }) {
			parts = append(parts, &part{node: node, req: req})
		}
	}
	return parts
}

// sendAll sends the parts, and calls done when all have an outcome.
func sendAll(r Request, parts []*part, done func()) {
	var pending atomic.Int32
	pending.Store(1)
	count := func() {
		if pending.Add(-1) == 0 {
			done()
		}
	}
	for _, p := range parts {
		if p.link != nil {
			pending.Add(1)
			p.link.send(r.Header.ClientID, p.req, r.Uploaded != nil, func(o outcome) {
				p.outcome = o
				count()
			})
		}
	}
	count()
}

// forwardBy forwards a request for which the gateway keeps no state.
func (c *Client) forwardBy(by *route, r Request) {
	if key := kmsg.Key(r.Body.Key()); r.Reject != nil && (key == kmsg.OffsetCommit || key == kmsg.TxnOffsetCommit) {
		by = byCommittedPartition
	}
	var d splitRequest
	if by.owner == nil {
		d.parts = c.toAll(nil, r.Body)
	} else {
		d = split(r.Body, by.requestLists, c.o.NodeID, r.unlessRejected(c.finder(by)))
	}
	for _, p := range d.parts {
		if code := rejectionCode(p.node); code != 0 {
			p.resp = c.errorResponse(p.req, kafkaproto.ErrorForCode(code))
		} else {
			p.link = c.link(linkKey{node: p.node})
		}
	}
	stop := func() bool { return false }
	if key := kmsg.Key(r.Body.Key()); (key == kmsg.JoinGroup || key == kmsg.SyncGroup) && d.parts[0].link != nil { // they may wait for minutes
		stop = context.AfterFunc(c.draining, func() { d.parts[0].link.fail(errClosed) })
	}
	sendAll(r, d.parts, func() {
		stop()
		for _, p := range d.parts {
			if p.err != nil {
				p.resp = c.errorResponse(p.req, by.lostErr)
			}
			if dirs, ok := p.resp.(*kmsg.DescribeLogDirsResponse); ok {
				for i := range dirs.Dirs { // nodes may use the same paths, and clients key directories by path
					dirs.Dirs[i].Dir = fmt.Sprintf("node-%d:%s", p.node, dirs.Dirs[i].Dir)
				}
			}
		}
		c.afterArrivalWindows(by, d.parts, func() { r.Done(Response{Body: d.merge(by.responseLists)}) })
	})
}
