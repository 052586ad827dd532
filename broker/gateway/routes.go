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

// route says which nodes answer a kind of request.
type route struct {
	// owner finds the partition whose leader answers for an item; nil if the metadata has none. Without an owner all nodes get the request.
	owner func(*controller.Image, item) *controller.Partition
	// asked and answered are the nested lists that hold the items, in the request and in the answer. Without lists the request is one item.
	asked, answered []string
	// lost is the error of items whose node does not answer.
	lost error
}

var partitionLists = []string{"Topics", "Partitions"}

func toLeaders(lists ...string) *route {
	return &route{partitionOf, lists, lists, kafkaproto.ErrNotLeaderOrFollower}
}

func toGroups(asked, answered string) *route {
	return &route{ofGroup, []string{asked}, []string{answered}, kafkaproto.ErrNotCoordinator}
}

func toTransactions(asked, answered string) *route {
	return &route{ofTransaction, []string{asked}, []string{answered}, kafkaproto.ErrNotCoordinator}
}

var (
	byPartition    = toLeaders(partitionLists...)
	byGroup        = &route{owner: ofGroup, lost: kafkaproto.ErrNotCoordinator}
	byGroups       = toGroups("Groups", "Groups")
	byTransaction  = &route{owner: ofTransaction, lost: kafkaproto.ErrNotCoordinator}
	byTransactions = toTransactions("Transactions", "Transactions")
	byShareState   = &route{ofShareState, partitionLists, partitionLists, kafkaproto.ErrNotCoordinator}
)

// routes has all requests that not every node can answer, but for the Serial ones.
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

	kmsg.ListGroups:       {answered: []string{"Groups"}, lost: kafkaproto.ErrCoordinatorLoadInProgress},
	kmsg.ListTransactions: {answered: []string{"TransactionStates"}, lost: kafkaproto.ErrCoordinatorLoadInProgress},
	kmsg.DescribeLogDirs:  {answered: []string{"Dirs"}, lost: kafkaproto.ErrRequestTimedOut},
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

func partitionOf(image *controller.Image, it item) *controller.Partition {
	t, ok := image.Topic(it.topic)
	if it.topic == "" {
		t, ok = image.TopicByID(it.topicID)
	}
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

// leaderOf returns the node to ask for a partition. Where there is no partition or no leader, this node's broker knows the error.
func (c *Client) leaderOf(p *controller.Partition) int32 {
	if p == nil || p.Leader == controller.NoLeader {
		return c.o.NodeID
	}
	return p.Leader
}

// finder returns a function that finds the nodes for the items of one request. The client may know of a topic from another node, so the first
// unknown item makes this node catch up.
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

// part is what one node is asked, and what became of that.
type part struct {
	node int32
	req  kmsg.Request
	link *link // nil: it is not sent, and has its outcome already
	outcome
}

// toAll adds a part with req for each living node that has none.
func (c *Client) toAll(parts []*part, req kmsg.Request) []*part {
	nodes := []int32{c.o.NodeID}
	for b := range c.o.Image().Brokers() {
		if !b.Fenced {
			nodes = append(nodes, b.ID)
		}
	}
	slices.Sort(nodes)
	for _, node := range nodes {
		if !slices.ContainsFunc(parts, func(p *part) bool { return p.node == node }) {
			parts = append(parts, &part{node: node, req: req})
		}
	}
	return parts
}

// sendAll sends parts, and calls done when all have their outcome.
func sendAll(r Request, parts []*part, done func()) {
	var missing atomic.Int32
	missing.Store(1)
	count := func() {
		if missing.Add(-1) == 0 {
			done()
		}
	}
	for _, p := range parts {
		if p.link != nil {
			missing.Add(1)
			p.link.send(r.Header.ClientID, p.req, func(o outcome) {
				p.outcome = o
				count()
			})
		}
	}
	count()
}

// forwardBy forwards a request of which the gateway remembers nothing.
func (c *Client) forwardBy(by *route, r Request) {
	var d division
	if by.owner == nil {
		d.parts = c.toAll(nil, r.Body)
	} else {
		d = divide(r.Body, by.asked, c.o.NodeID, c.finder(by))
	}
	for _, p := range d.parts {
		p.link = c.link(linkKey{node: p.node})
	}
	stop := func() bool { return false }
	if key := kmsg.Key(r.Body.Key()); key == kmsg.JoinGroup || key == kmsg.SyncGroup { // they may wait for minutes
		stop = context.AfterFunc(c.draining, func() { d.parts[0].link.fail(errClosed) })
	}
	sendAll(r, d.parts, func() {
		stop()
		for _, p := range d.parts {
			if p.err != nil {
				p.resp = c.refuse(p.req, by.lost)
			}
			if dirs, ok := p.resp.(*kmsg.DescribeLogDirsResponse); ok {
				for i := range dirs.Dirs { // nodes have the same paths, and clients keep one directory for each path
					dirs.Dirs[i].Dir = fmt.Sprintf("node-%d:%s", p.node, dirs.Dirs[i].Dir)
				}
			}
		}
		r.Done(Answer{Body: d.join(by.answered)})
	})
}
