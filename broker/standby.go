package broker

// A standby is a cluster that copies all of another one, and sends its clients there (controller.Image.Standby).
//
//   - Metadata and FindCoordinator are answered by the other cluster, with its own broker ids. To a client, the brokers have new addresses.
//   - Other requests are rejected, and their connection is closed unless the client leaves it. Clients keep a connection for each broker id, and
//     those of Java and Python look at the address only when they connect.
//   - No client may learn a leader epoch of the standby. They are higher than those of the other cluster, whose metadata the client would
//     ignore from then on.
//   - While the writes move from one cluster to the other, requests wait. Afterwards some are relayed: see standby_relay.go.

import (
	"errors"
	"slices"
	"time"

	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/streambus/streambus/broker/internal/standby"
	"github.com/streambus/streambus/controller"
	"github.com/streambus/streambus/kafkaproto"
	"github.com/streambus/streambus/partition"
	"github.com/streambus/streambus/security/nodes"
)

// isStandbyLocal reports whether a standby serves the request's client itself.
func isStandbyLocal(r *request) bool {
	return standby.IsLocal(textOf(r.header.ClientID), r.conn.known || r.principal.Type == nodes.PrincipalType)
}

func standbyClient(r *request) standby.Client {
	return standby.Classify(r.conn.software, r.conn.softwareVersion, r.req)
}

// sentOn returns the link by which a request's client is sent to another cluster, or nil.
func sentOn(r *request, image *controller.Image) *controller.Link {
	if l := image.Standby(); l != nil && !isStandbyLocal(r) {
		return l
	}
	return nil
}

// isLinkedWith reports whether clients go between this cluster and that one. They may learn an address of one while they still know the id of the
// other, and must not be told to bootstrap again for that (KIP-1242).
func isLinkedWith(image *controller.Image, cluster string) bool {
	return slices.ContainsFunc(image.Links(), func(l *controller.Link) bool { return l.Standby && l.Peer == cluster })
}

// standbyPause is how often a request that waits looks whether the writes have moved.
const standbyPause = 5 * time.Millisecond

// awaitSwitch blocks a connection's reader while the writes move. It returns the link of a standby, or nil if this cluster takes the writes.
func awaitSwitch(r *request) (l *controller.Link, waited bool) {
	c, s := r.conn, r.conn.s
	c.mu.Lock()
	c.startWriterLocked()
	c.mu.Unlock()
	if s.node.catchUp != nil {
		s.node.catchUp(r.ctx) // the other cluster may know before this node that the writes have moved here
	}
	for l = s.quorum.Image().Standby(); standby.Switching(l) && r.wait(nil); l, waited = s.quorum.Image().Standby(), true {
		<-s.env.Clock.NewTimer(standbyPause).C()
	}
	return l, waited
}

// handledByStandby returns true if it has answered a request that is not in the order of answers yet.
func handledByStandby(r *request) bool {
	c, s := r.conn, r.conn.s
	if standby.AlwaysServed(r.req) || isStandbyLocal(r) {
		return false
	}
	l, waited := awaitSwitch(r)
	var resp kmsg.Response
	var all bool
	switch standby.Decide(s.env.Clock.Now(), l, standbyClient(r), r.req, c.standby, waited) {
	case standby.Serve:
		return false
	case standby.Relay:
		resp, all = relay(r, l)
	case standby.Reject, standby.Wait: // Wait: the connection is closing
	}
	if resp == nil && s.quorum.Image().Standby() == nil { // the writes have come back meanwhile
		return false
	}
	if c.enqueue(r); all {
		r.reply(resp)
		return true
	}
	if resp == nil {
		resp = standbyErrorResponse(r.req)
	}
	if resp == nil {
		r.noReply()
		c.drain()
		return true
	}
	if produced, ok := resp.(*kmsg.ProduceResponse); ok && r.req.GetVersion() >= firstProduceWithLeaders {
		addLeadersOfSource(r, produced)
	}
	r.reply(resp)
	recordRejection(r, l)
	return true
}

// recordRejection closes the connection of a client that does not leave it.
func recordRejection(r *request, l *controller.Link) {
	c := r.conn
	clock := c.s.env.Clock
	switch closeConn, delay := c.standby.Rejected(clock.Now(), l, standbyClient(r)); {
	case closeConn && delay > 0:
		clock.AfterFunc(delay, c.drain)
	case closeConn:
		c.drain()
	}
}

// standbyErrorResponse is the response after which a client looks for the right broker; nil where there is none, and the closed connection must do.
func standbyErrorResponse(req kmsg.Request) kmsg.Response {
	switch kmsg.Key(req.Key()) {
	case kmsg.Produce, kmsg.ListOffsets, kmsg.OffsetForLeaderEpoch, kmsg.DeleteRecords, kmsg.DescribeProducers:
		if produce, ok := req.(*kmsg.ProduceRequest); ok && produce.Acks == 0 {
			return nil
		}
		return errorResponse(req, kafkaproto.ErrNotLeaderOrFollower)
	case kmsg.CreateTopics, kmsg.DeleteTopics, kmsg.CreatePartitions:
		return errorResponse(req, kafkaproto.ErrNotController)
	case kmsg.Fetch:
		resp := errorResponse(req, kafkaproto.ErrNotLeaderOrFollower).(*kmsg.FetchResponse)
		if resp.ErrorCode = 0; req.(*kmsg.FetchRequest).SessionEpoch > 0 {
			resp.ErrorCode, resp.Topics = kafkaproto.ErrFetchSessionIDNotFound.Num, nil
		}
		for _, t := range resp.Topics {
			for i := range t.Partitions {
				t.Partitions[i].HighWatermark, t.Partitions[i].RecordBatches = -1, []byte{}
			}
		}
		return resp
	case kmsg.OffsetCommit, kmsg.OffsetFetch, kmsg.JoinGroup, kmsg.Heartbeat, kmsg.LeaveGroup, kmsg.SyncGroup, kmsg.DescribeGroups,
		kmsg.ConsumerGroupHeartbeat, kmsg.ShareGroupHeartbeat, kmsg.StreamsGroupHeartbeat,
		kmsg.InitProducerID, kmsg.AddPartitionsToTxn, kmsg.AddOffsetsToTxn, kmsg.EndTxn, kmsg.TxnOffsetCommit:
		return errorResponse(req, kafkaproto.ErrNotCoordinator)
	}
	return nil
}

const firstProduceWithLeaders = 10

// addLeadersOfSource names the other cluster's leaders in a rejection (KIP-951). Without them franz-go waits until it may ask for metadata again, which
// it does once in five seconds.
func addLeadersOfSource(r *request, resp *kmsg.ProduceResponse) {
	image := r.conn.s.quorum.Image()
	ask, topics := kmsg.NewPtrMetadataRequest(), map[string]*kmsg.ProduceResponseTopic{}
	for i, t := range resp.Topics {
		if mirror, err := findTopic(image, sessionKey{byID: t.Topic == "", id: t.TopicID, name: t.Topic}); err == nil && topics[mirror.Name] == nil {
			ask.Topics, topics[mirror.Name] = append(ask.Topics, kmsg.MetadataRequestTopic{Topic: &mirror.Name}), &resp.Topics[i]
		}
	}
	if len(topics) == 0 || image.Standby() == nil {
		return
	}
	source := metadataOfSource(r, ask, image)
	if source == nil {
		return
	}
	for _, b := range source.Brokers {
		resp.Brokers = append(resp.Brokers, kmsg.ProduceResponseBroker{NodeID: b.NodeID, Host: b.Host, Port: b.Port, Rack: b.Rack})
	}
	for _, t := range source.Topics {
		leaders := map[int32]kmsg.ProduceResponseTopicPartitionCurrentLeader{}
		for _, p := range t.Partitions {
			leaders[p.Partition] = kmsg.ProduceResponseTopicPartitionCurrentLeader{LeaderID: p.Leader, LeaderEpoch: p.LeaderEpoch}
		}
		refused := topics[textOf(t.Topic)]
		for i := 0; refused != nil && i < len(refused.Partitions); i++ {
			if leader, ok := leaders[refused.Partitions[i].Partition]; ok && leader.LeaderID >= 0 && refused.Partitions[i].ErrorCode != 0 {
				refused.Partitions[i].CurrentLeader = leader
			}
		}
	}
}

// explainMirror replaces the error of a write to a mirror, unless the client will find the leader by trying again.
func explainMirror(r *request, err error) error {
	if !errors.Is(err, partition.ErrMirror) {
		return err
	}
	links := r.conn.s.quorum.Image().Links()
	if len(links) == 1 && links[0].Standby && (links[0].State != controller.LinkFollowing || !isStandbyLocal(r)) {
		return err
	}
	return partition.ErrMirrorExplained
}

// metadataOfSource answers Metadata with what the other cluster says, less what the client may not see here. It creates no topic there. It
// returns nil if the writes have moved to this cluster meanwhile.
func metadataOfSource(r *request, req *kmsg.MetadataRequest, image *controller.Image) *kmsg.MetadataResponse {
	ask := kmsg.NewPtrMetadataRequest()
	if !asksForAll(req) {
		ask.Topics = req.Topics
	}
	answer, err := r.conn.s.links.AskSource(r.ctx, image.Standby().Name, ask)
	resp, ok := answer.(*kmsg.MetadataResponse)
	if err != nil && r.conn.s.quorum.Image().Standby() == nil {
		return nil
	}
	if err != nil || !ok {
		return metadataWithoutLeaders(r, req, image)
	}
	out := kmsg.NewPtrMetadataResponse()
	out.Brokers, out.ClusterID, out.ControllerID = resp.Brokers, resp.ClusterID, resp.ControllerID
	for _, t := range resp.Topics {
		switch {
		case t.Topic == nil || r.may(describeTopic, *t.Topic):
			out.Topics = append(out.Topics, t)
		case slices.ContainsFunc(req.Topics, func(asked kmsg.MetadataRequestTopic) bool { return textOf(asked.Topic) == *t.Topic }):
			out.Topics = append(out.Topics, describer{}.missing(kafkaproto.TopicID{}, t.Topic, kafkaproto.ErrTopicAuthorizationFailed))
		case !asksForAll(req):
			out.Topics = append(out.Topics, describer{}.missing(t.TopicID, nil, kafkaproto.ErrTopicAuthorizationFailed))
		}
	}
	return out
}

// metadataWithoutLeaders has clients ask this cluster again, until the other one responses or this one is promoted.
func metadataWithoutLeaders(r *request, req *kmsg.MetadataRequest, image *controller.Image) *kmsg.MetadataResponse {
	m := describer{topology: r.conn.topology(image)}
	resp := kmsg.NewPtrMetadataResponse()
	resp.Brokers, resp.ClusterID = m.brokers(nil), kmsg.StringPtr(image.ClusterID())
	for _, t := range req.Topics {
		resp.Topics = append(resp.Topics, m.missing(t.TopicID, t.Topic, kafkaproto.ErrLeaderNotAvailable))
	}
	if asksForAll(req) {
		for t := range image.Topics() {
			if r.may(describeTopic, t.Name) {
				resp.Topics = append(resp.Topics, m.missing(t.ID, &t.Name, kafkaproto.ErrLeaderNotAvailable))
			}
		}
	}
	return resp
}
